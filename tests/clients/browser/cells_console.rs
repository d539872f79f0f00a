//! The console of a node in a service with cells.

use std::fs;

use harness::{Browser, Node, Service};

const ANSWER: &str = "document.getElementById('answer').textContent";

#[tokio::test]
async fn console_shows_the_cells_and_their_problems() {
    let mut service = Service::start("demo=0-4095").await;
    service.cell("demo").store_position("film", 70_000).await;
    service.add_cells("a=0-2047 b=2048-4095").await;
    let browser = Browser::start().await;
    browser.open(&format!("http://{}/console", service.cell("a").admin_address)).await;
    wait_for_row(&browser, "b", "2048-4095filling1 of 1").await;
    browser.wait_until(&format!("{ANSWER} === 'All is well'")).await;

    service.cell("a").run_command(&["reshard", "--from", "demo"]).await.expect_success();
    wait_for_row(&browser, "demo", "replaced, but still in cells_file").await;
    service.cell_mut("b").nodes.remove(0).kill().await;
    wait_for_row(&browser, "b", "no response").await;
    browser.wait_until(&format!("{ANSWER} === 'Cell b is not responding'")).await;

    for (width, theme) in [(1280, "light"), (1280, "dark"), (375, "light"), (375, "dark")] {
        browser.resize(width, 900).await;
        browser.evaluate(&format!("document.documentElement.dataset.theme = '{theme}'")).await;
        let overflow = "[document.documentElement, document.getElementById('cells').parentElement]\
            .some((box) => box.scrollWidth > box.clientWidth)";
        assert_eq!(browser.evaluate(overflow).await, false, "{width}");
        let file = format!("{}/cells-{width}-{theme}.png", env!("CARGO_TARGET_TMPDIR"));
        fs::write(file, browser.screenshot().await).unwrap();
    }
    assert_eq!(browser.console_errors().await, Vec::<String>::new());

    let (_home, single) = Node::start_in_temp_dir().await;
    browser.open(&format!("http://{}/console", single.admin_address)).await;
    browser.wait_until(&format!("{ANSWER} === 'All is well'")).await;
    assert_eq!(browser.evaluate(r"/\bcell/i.test(document.body.innerText)").await, false);
}

async fn wait_for_row(browser: &Browser, cell: &str, text: &str) {
    let row = format!("document.querySelector('#cells [data-row={cell}]')");
    browser.wait_until(&format!("{row}?.checkVisibility() && {row}.textContent.includes('{text}')")).await;
}
