//! The tables of docs/COMPARISON.md.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context, Result};

use crate::{
    designs::Durability,
    failures::{EARLIER_MS, FREEZE_DURATION, LATER_MS, Outcome},
    http_client::{ResponseTimes, median_and_range},
    plot,
    rates::{PLAYERS, Rate},
};

/// The tables are between these two lines.
const TABLES_START: &str = "<!-- tests/bench/rivals/run --write begins -->\n";
const TABLES_END: &str = "<!-- tests/bench/rivals/run --write ends -->\n";

/// Results of a run.
pub(crate) struct Figures {
    pub(crate) designs: Vec<(&'static str, Durability)>,
    pub(crate) rates: Vec<Rate>,
    pub(crate) batches: Vec<(&'static str, Vec<f64>)>,
    pub(crate) lags: Vec<(&'static str, ResponseTimes)>,
    pub(crate) outcomes: Vec<(&'static str, Outcome)>,
}

impl Figures {
    /// All tables, each with a caption.
    pub(crate) fn text(&self) -> String {
        [singles(&self.designs, &self.rates), self.batches(), self.lags(), self.failures()].join("\n")
    }

    /// Writes the tables into a page, and the chart beside it.
    pub(crate) fn write(&self, page: &Path, is_rough: bool) -> Result<()> {
        let text = fs::read_to_string(page)?;
        let (before, rest) =
            text.split_once(TABLES_START).context("the page does not say where the tables begin")?;
        let (_, after) = rest.split_once(TABLES_END).context("the page does not say where they end")?;
        let rough = if is_rough { "**Rough figures, of a run with `--quick`.**\n\n" } else { "" };
        let chart = page.with_extension("svg");
        let name = chart.file_name().context("a page is a file")?.to_string_lossy().into_owned();
        let image = format!("![Heartbeats per second: Playmark and others]({name})\n\n");
        fs::write(page, format!("{before}{TABLES_START}{rough}{image}{}{TABLES_END}{after}", self.text()))?;
        let singles =
            self.designs.iter().zip(&self.rates).map(|((name, _), rate)| (*name, median(&rate.per_second)));
        let batches = self.batches.iter().map(|(name, rates)| (*name, median(rates)));
        let drawn = plot::draw(&[
            ("Single heartbeats per second, over HTTP", singles.collect()),
            ("Heartbeats per second, 512 per request", batches.collect()),
        ]);
        Ok(fs::write(chart, drawn)?)
    }

    fn batches(&self) -> String {
        let playmark = &self.batches[0].1;
        let mut text =
            "512 heartbeats per request:\n\n| | heartbeats/s | Playmark relative to it |\n|---|---|---|\n"
                .to_owned();
        for (index, (name, rates)) in self.batches.iter().enumerate() {
            let ratios = playmark.iter().zip(rates).map(|(playmark, other)| playmark / other).collect();
            let ratio = if index == 0 { "–".to_owned() } else { median_and_range(ratios) + " ×" };
            text += &format!("| {name} | {:.0} | {ratio} |\n", median(rates));
        }
        text
    }

    fn lags(&self) -> String {
        let mut text =
            "Time from an acknowledgement until another replica returns the position:\n\n| | p50 | p99 |\n|---|---|---|\n".to_owned();
        for (name, lags) in &self.lags {
            text += &format!("| {name} | {} | {} |\n", span(lags.quantile(500)), span(lags.quantile(990)));
        }
        text
    }

    fn failures(&self) -> String {
        let mut text = format!(
            "Effects of failures:\n\n| | heartbeat at {} s, then a late one from {} s: resumes at | store paused for {} s: acknowledged heartbeats | … resume point meanwhile | … lost afterwards | `kill -9`: unavailable for | … behind after the restart | … lost after the recovery |\n|---|---|---|---|---|---|---|---|\n",
            LATER_MS / 1_000,
            EARLIER_MS / 1_000,
            FREEZE_DURATION.as_secs()
        );
        for (name, Outcome { wrong_order_ms, frozen, killed }) in &self.outcomes {
            let resume_lag = frozen
                .resumes_behind_ms
                .map_or("no response".to_owned(), |ms| format!("{} behind", seconds(ms)));
            text += &format!(
                "| {name} | {} s | {} % | {resume_lag} | {} | {} | {} | {} |\n",
                wrong_order_ms / 1_000,
                frozen.acknowledged_percent,
                seconds(frozen.lost_ms),
                span(killed.unavailable_for),
                seconds(killed.behind_ms),
                seconds(killed.lost_ms),
            );
        }
        text
    }
}

/// The table of single heartbeats. The first design does nothing, and is the ceiling.
pub(crate) fn singles(designs: &[(&str, Durability)], rates: &[Rate]) -> String {
    let mut text = format!(
        "Single heartbeats over HTTP, {PLAYERS} players with one request in flight each:\n\n| | acknowledged heartbeats survive | heartbeats/s | relative to no store | CPU time per heartbeat | p99 | Playmark relative to it | readable everywhere after |\n|---|---|---|---|---|---|---|---|\n"
    );
    for ((name, durability), rate) in designs.iter().zip(rates) {
        let playmark = playmark(designs, rates, *durability);
        let ratio =
            playmark.per_second.iter().zip(&rate.per_second).map(|(playmark, other)| playmark / other);
        let of_ceiling =
            rate.per_second.iter().zip(&rates[0].per_second).map(|(playmark, ceiling)| playmark / ceiling);
        let lag = rate.lag.iter().max().copied().unwrap_or_default();
        text += &format!(
            "| {name} | {} | {:.0} | {:.2} | {:.1} µs | {} | {} | {} |\n",
            durability.as_str(),
            median(&rate.per_second),
            median(&of_ceiling.collect::<Vec<_>>()),
            median_time(&rate.cpu_time).as_secs_f64() * 1e6,
            span(median_time(&rate.p99)),
            if std::ptr::eq(playmark, rate) {
                "–".to_owned()
            } else {
                median_and_range(ratio.collect()) + " ×"
            },
            if *durability == Durability::NotStored { "–".to_owned() } else { span(lag) },
        );
    }
    text
}

/// Playmark's own result with the same durability: with two peers, or synced.
fn playmark<'a>(designs: &[(&str, Durability)], rates: &'a [Rate], durability: Durability) -> &'a Rate {
    let is_synced = durability == Durability::PowerCut;
    for (index, (name, durability)) in designs.iter().enumerate() {
        if name.starts_with("Playmark") && (*durability == Durability::PowerCut) == is_synced {
            return &rates[index];
        }
    }
    unreachable!("Playmark is among them")
}

fn median(figures: &[f64]) -> f64 {
    let mut figures = figures.to_vec();
    figures.sort_by(f64::total_cmp);
    figures[figures.len() / 2]
}

fn median_time(times: &[Duration]) -> Duration {
    ResponseTimes::new(times.to_vec()).quantile(500)
}

fn span(time: Duration) -> String {
    let ms = time.as_secs_f64() * 1e3;
    if ms < 10.0 {
        format!("{ms:.1} ms")
    } else if ms < 1e4 {
        format!("{ms:.0} ms")
    } else {
        format!("{:.0} s", ms / 1e3)
    }
}

fn seconds(ms: u64) -> String {
    if ms == 0 { "0 s".to_owned() } else { format!("{}.{:02} s", ms / 1_000, ms % 1_000 / 10) }
}
