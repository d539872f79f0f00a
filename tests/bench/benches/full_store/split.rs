//! `playmark reshard` splits a cell into two, while viewers play and erase.
//!
//! Each cell has one small node. The run fails if a request fails, if the new cells lack a position or an erasure, or
//! if they list other titles or positions for an idle profile than the old cell did.

use std::{
    fs,
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use bench::cpu_time::cpu_time;
use harness::{Authority, cell_entry, copy_cold_store};
use load::{Connection, History, Meter, Request};
use serde_json::Value;

use crate::{
    small_node::{HABITS, MEMORY_MB, SmallNode, find_free_address},
    store::FilledStore,
    viewers::{Viewers, print_table_head, time_unnoticed_job},
};

/// The name and the shards of each cell. The first is the old one.
const CELLS: [(&str, &str); 3] = [("demo", "0-4095"), ("a", "0-2047"), ("b", "2048-4095")];

/// So few that the copy need not rest for them.
const VIEWERS: u32 = 100;

/// Distance between the idle profiles that are compared. A prime, so that they have all sizes.
const SAMPLE_STEP: usize = 23;

pub(crate) async fn measure(store: &FilledStore) -> Result<()> {
    let authority = Authority::create().await;
    let file = authority.dir().join("cells.toml");
    let mut addresses = Vec::new();
    let mut entries = Vec::new();
    for (name, shards) in CELLS {
        let address = find_free_address()?;
        entries.push(cell_entry(name, shards, &[format!("http://{address}")]));
        addresses.push(address);
    }
    fs::write(&file, entries.concat())?;
    let mut nodes = Vec::new();
    for ((name, _), address) in CELLS.into_iter().zip(addresses) {
        let serve = authority.prepare_member("eu-1", "eu", name).await.with_setting("cells_file", &file);
        if nodes.is_empty() {
            copy_cold_store(&store.directory, &serve.store())?;
        }
        let mut small = SmallNode::start_at(name, serve.with_init(None), MEMORY_MB, address).await?;
        small.wait_until_ready().await?;
        nodes.push(small);
    }

    let mut viewers = Viewers::open(&nodes[0], store, VIEWERS, HABITS).await?;
    let before = read_histories(&nodes[0], viewers.idle.clone()).await?;
    split(&nodes, &mut viewers).await?;

    // From here on, the new cells are on their own.
    fs::write(&file, entries[1..].concat())?;
    let old = nodes.remove(0);
    println!("The old node's memory peaked at {} MB.", old.node.peak_memory_kb() / 1_024);
    old.node.stop().await;
    for (small, (name, _)) in nodes.iter().zip(&CELLS[1..]) {
        small.node.reload_cells().await;
        viewers.check(&format!("Cell {name}"), small).await?;
    }
    let after = read_histories(&nodes[0], viewers.idle.clone()).await?;
    ensure!(before.starts_with(&after), "the history of an idle profile has changed");
    println!("{} idle profiles have the same history as before.", after.len());
    Ok(())
}

async fn split(nodes: &[SmallNode], viewers: &mut Viewers) -> Result<()> {
    let meter = Arc::new(Meter::default());
    let cpu_times = || nodes.iter().map(|small| cpu_time(small.node.pid())).collect::<Vec<_>>();
    let job = async {
        let (started_at, before) = (Instant::now(), cpu_times());
        let reshard = nodes[0].run_command(&["reshard", "--from", CELLS[0].0]);
        let printed = time_unnoticed_job("split", &meter, reshard).await?;
        let used = cpu_times().into_iter().zip(before).map(|(after, before)| after.saturating_sub(before));
        Ok((printed, started_at.elapsed(), used.collect::<Vec<Duration>>()))
    };
    print_table_head();
    let (printed, duration, used) = viewers.play_during(&meter, job).await?;
    println!("\n{printed}\n");
    let registers = count_registers(&printed).unwrap_or_default();
    println!(
        "That is {:.0} registers a second. CPU time of the nodes: {used:.1?}.",
        registers / duration.as_secs_f64()
    );
    Ok(())
}

/// Finds the number of registers in the line that ends the first pass.
fn count_registers(printed: &str) -> Option<f64> {
    let line = printed.lines().find(|line| line.starts_with("first pass") && line.ends_with("missing"))?;
    line.split_once(": ")?.1.split_once(' ')?.0.replace(',', "").parse().ok()
}

/// Reads the latest titles of some of these profiles, with their positions.
async fn read_histories(small: &SmallNode, profiles: Range<u32>) -> Result<Vec<Vec<[Value; 2]>>> {
    let mut connection = Connection::new(small.endpoint());
    let mut histories = Vec::new();
    for history in profiles.step_by(SAMPLE_STEP).map(History) {
        let request = Request::get(format!("/v1/profiles/{}/history?limit=100", history.profile()));
        let page: Value = connection.send(&request).await?.json()?;
        let titles = page["titles"].as_array().into_iter().flatten();
        let titles: Vec<_> =
            titles.map(|title| [title["content"].clone(), title["position_ms"].clone()]).collect();
        ensure!(titles.len() == history.titles().min(100) as usize, "{page}");
        histories.push(titles);
    }
    Ok(histories)
}
