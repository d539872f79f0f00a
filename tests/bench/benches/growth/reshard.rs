//! Measures how long `playmark reshard` takes to split one cell into two.

use std::{
    fmt::Write,
    io::{BufRead, BufReader},
    process::Stdio,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use load::{Connection, Endpoint, Player, Request, Viewer, uuid_profile};

use crate::{
    Flags,
    service::{Service, equal_cells},
    to_tens,
    viewers::wait_until_in_cell,
    with_commas,
};

/// Number of titles of a profile, as in docs/operations/planning.md.
const TITLES: usize = 100;

/// Number of heartbeats in a request of at most 64 KiB.
const BATCH: usize = 400;

const POSITION_MS: u64 = 600_000;

/// A step of the command.
struct Step {
    name: &'static str,
    /// The line that ends it has this text.
    ends_with: &'static str,
    /// Whether it copies all registers.
    is_pass: bool,
}

const STEPS: [Step; 4] = [
    Step { name: "first pass", ends_with: "were missing", is_pass: true },
    Step { name: "until the switch", ends_with: "is retired", is_pass: false },
    Step { name: "draining, and last pass", ends_with: "were missing", is_pass: true },
    Step { name: "until all new nodes serve", ends_with: "done.", is_pass: false },
];

pub(crate) async fn measure(&Flags { registers, .. }: &Flags) -> Result<String> {
    let mut cells = equal_cells(1);
    cells.extend(equal_cells(2));
    let service = Service::start(cells, 1).await?;
    fill(&service, registers).await?;

    let mut command = service.command();
    command.args(["reshard", "--from", &service.cells[0].name, "--http", &service.nodes[0].admin_address]);
    let started_at = Instant::now();
    let mut process = command.stdout(Stdio::piped()).spawn()?;
    let mut lines =
        BufReader::new(process.stdout.take().context("it is piped")?).lines().map_while(Result::ok);
    let count = with_commas(registers);
    let mut text = format!(
        "One cell with {count} registers became two, once.\n\n| step | duration | registers a second |\n|---|---|---|\n"
    );
    let mut previous = Duration::ZERO;
    for Step { name, ends_with, is_pass } in STEPS {
        let line =
            lines.find(|line| line.contains(ends_with)).with_context(|| format!("{name}: it has failed"))?;
        eprintln!("{line}");
        let elapsed = started_at.elapsed();
        let duration = elapsed.saturating_sub(previous);
        previous = elapsed;
        ensure!(!is_pass || line.contains(&format!(" {count} registers")), "it should have copied {count}");
        let rate = if is_pass { rate(registers, duration) } else { "–".to_owned() };
        writeln!(text, "| {name} | {:.1} s | {rate} |", duration.as_secs_f64())?;
    }
    ensure!(process.wait()?.success(), "the command has failed");
    writeln!(
        text,
        "| **the whole command** | **{:.1} s** | **{}** |",
        previous.as_secs_f64(),
        rate(registers, previous)
    )?;
    Ok(text)
}

/// Stores one session each of this many titles in the first cell, and waits until all of its nodes have them.
async fn fill(service: &Service, titles: usize) -> Result<()> {
    let mut connection = Connection::new(Endpoint::http(&service.nodes[0].address));
    // A viewer writes the last register, so that there is a position to wait for.
    let others = titles.saturating_sub(1);
    for first in (0..others).step_by(BATCH) {
        let mut body = String::new();
        for number in first..others.min(first + BATCH) {
            let profile = uuid_profile(number / TITLES);
            let title = number % TITLES;
            writeln!(
                body,
                r#"{{"profile":"{profile}","content":"tt{title:07}","position_ms":{POSITION_MS},"duration_ms":7200000,"played_ms":60000}}"#
            )?;
        }
        let results =
            connection.send(&Request::post("/v1/heartbeats", "application/x-ndjson", body)).await?.text();
        ensure!(!results.contains("\"refused\""), "{results}");
    }
    let mut last = Viewer::new(&uuid_profile(titles), 0);
    last.open(&mut connection, Player::WITHOUT_TOKENS).await?;
    last.report(&mut connection, Player::WITHOUT_TOKENS).await?;
    wait_until_in_cell(service, 0, &[last.position()]).await
}

fn rate(registers: usize, duration: Duration) -> String {
    to_tens(registers as f64 / duration.as_secs_f64())
}
