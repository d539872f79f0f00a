//! Runs the experiments of `docs/guides/local-cluster.md` in a browser, and takes the screenshots of that page.

use crate::console_test::ConsoleTest;

/// The default topology of `cluster/up`, but with free ports.
pub(crate) fn three_regions() -> String {
    let text = include_str!("../../topologies/three-regions.toml");
    text.lines().filter(|line| !line.starts_with("http_port")).collect::<Vec<_>>().join("\n")
}

impl ConsoleTest {
    /// A script that reads a statistic of the viewers.
    fn stat_script(name: &str) -> String {
        format!(
            "[...document.querySelectorAll('#viewers dl div')].find((it) => it.querySelector('dt').textContent === '{name}')?.querySelector('dd').textContent"
        )
    }

    async fn assert_no_wrong_positions(&self) {
        let output = self.browser.evaluate(&Self::stat_script("wrong resume points")).await;
        assert_eq!(output, "0");
    }

    /// Waits until the replication lag in seconds satisfies `condition`.
    async fn wait_for_lag(&self, condition: &str) {
        let seconds = "(([value, unit]) => Number(value) * ({ ms: 0.001, s: 1, min: 60 })[unit])(document.querySelector('#lag').textContent.split(' '))";
        self.browser.wait_until(&format!("{seconds} {condition}")).await;
    }

    async fn wait_for_node_state(&self, name: &str, state: &str) {
        let row = format!("document.querySelector('#nodes [data-row=\"{name}\"]')?.children[2].textContent");
        self.browser.wait_until(&format!("{row} === '{state}'")).await;
    }
}

#[tokio::test]
async fn the_experiments_of_the_tour_behave_as_documented() {
    let test = ConsoleTest::start(("three-regions", &three_regions()), &["--viewers", "60"]).await;
    test.browser.set_viewport(1_366, 768).await;
    test.browser.wait_until(&format!("Number({}) > 5", ConsoleTest::stat_script("resumes"))).await;

    change_the_device(&test).await;
    partition_the_regions(&test).await;
    block_the_players(&test).await;
    test.browser.evaluate("void document.querySelector('#traffic').scrollIntoView()").await;
    assert_eq!(test.browser.console_errors().await, Vec::<String>::new());

    kill_a_region(&test).await;
    wipe_a_disk(&test).await;
    skew_a_clock(&test).await;
    // These three stop nodes. The page may still poll one of them, and the browser logs that failed request.
    let mut errors = test.browser.console_errors().await;
    errors.retain(|error| !(error.contains("/resume-points/") && error.contains("Failed to load resource")));
    assert_eq!(errors, Vec::<String>::new());
    test.tool.stop().await;
}

async fn change_the_device(test: &ConsoleTest) {
    test.click("[data-device=phone] .play").await;
    test.wait_for_position("phone", 10.0).await;
    let television = test.resume("television").await;
    // Only now has the phone paused. On a busy machine, it plays on for seconds before the click.
    let phone = test.playback_position("phone").await;
    assert!((phone - television).abs() <= 2.5, "phone at {phone}, television resumes at {television}");
    test.wait_for_position("television", television + 1.0).await;
    test.save_tour_screenshot("1-resumed").await;
}

async fn partition_the_regions(test: &ConsoleTest) {
    test.click("#link").await;
    test.wait_for_link_state("eu us", "partitioned").await;
    test.wait_for_link_state("eu ap", "partitioned").await;
    test.wait_for_lag("> 10").await;
    test.wait_for_text("#question", "All three make a fallback read").await;
    let phone = test.resume("phone").await;
    let television = test.playback_position("television").await;
    assert!((television - phone).abs() <= 2.5, "television at {television}, phone resumes at {phone}");
    test.wait_for_notice("phone", "Moved from").await;
    test.wait_for_position("phone", phone + 0.5).await;
    test.save_tour_screenshot("2-fallback-read").await;
    test.browser
        .wait_until(&format!("Number({}) > 0", ConsoleTest::stat_script("positions found by fallback reads")))
        .await;

    test.wait_for_position("phone", phone + 5.0).await;
    let television = test.resume("television").await;
    test.wait_for_notice("television", "Moved from").await;
    test.wait_for_position("television", television + 10.0).await;
    test.click("[data-device=television] .play").await;
}

async fn block_the_players(test: &ConsoleTest) {
    test.click("#players").await;
    test.wait_for_text("#answer", "Players cannot reach eu").await;
    let television = test.playback_position("television").await;
    let phone = test.glance("phone").await;
    assert!(television - phone > 5.0, "television at {television}, phone resumes at {phone}");
    test.wait_for_notice("phone", "Cannot reach Frankfurt").await;
    test.wait_for_text("[data-rule=playmark] .verdict", "with warning").await;
    test.save_tour_screenshot("2-warning").await;

    test.click("#link").await;
    test.wait_for_text("#log", "all regions converged").await;
    test.wait_for_answer("playmark", "good").await;
    test.wait_for_answer("arrival", "bad").await;
    test.wait_for_answer("clock", "bad").await;
    test.wait_for_text("#answer", "All is well").await;
    test.save_tour_screenshot("2-healed").await;
    let phone = test.resume("phone").await;
    assert!((television - phone).abs() <= 2.5, "television at {television}, phone resumes at {phone}");
    test.click("[data-device=phone] .play").await;
    test.assert_no_wrong_positions().await;
}

async fn kill_a_region(test: &ConsoleTest) {
    test.tool.run_successfully(&["kill", "eu"]).await;
    test.wait_for_node_state("eu-1", "down").await;
    test.wait_for_text("#answer", "eu-1 is down").await;
    test.browser
        .wait_until(&format!(
            "Number({}.replace(',', '')) > 100",
            ConsoleTest::stat_script("failed-over heartbeats")
        ))
        .await;
    test.assert_no_wrong_positions().await;
    test.save_tour_screenshot("3-killed").await;
    test.tool.run_successfully(&["start", "eu"]).await;
    test.wait_for_node_state("eu-1", "up").await;
}

async fn wipe_a_disk(test: &ConsoleTest) {
    test.tool.run_successfully(&["wipe", "us"]).await;
    test.wait_for_node_state("us-1", "up").await;
    test.wait_for_lag("< 4").await;
    test.assert_no_wrong_positions().await;
    test.save_tour_screenshot("4-wiped").await;
}

async fn skew_a_clock(test: &ConsoleTest) {
    test.tool.run_successfully(&["skew", "ap", "90000"]).await;
    test.wait_for_node_state("ap-1", "up").await;
    test.browser
        .wait_until(
            "document.querySelector('#nodes [data-row=\"ap-1\"]').children[6].classList.contains('bad')",
        )
        .await;
    test.assert_no_wrong_positions().await;
    test.save_tour_screenshot("5-skewed").await;
    test.tool.run_successfully(&["skew", "ap", "0"]).await;
    test.assert_no_wrong_positions().await;
}
