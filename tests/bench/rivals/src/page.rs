//! The tables of docs/evidence/comparison.md and docs/evidence/performance.md.

use std::{collections::BTreeMap, fs};

use anyhow::Result;
use pages::{Bar, BarChart, BarGroup, Shade};

use crate::{
    costs::{Cost, Round},
    designs::Kind,
    failures::{OUTAGE, Outcome, Victim},
    traffic::{STEADY_RATE, Traffic},
};

/// Names the part of a page that has the tables.
const COMMAND: &str = "tests/bench/rivals/run --write";

/// Designs that promise about the same. Each is compared with one of them, which is Redis if it is there.
struct Group {
    heading: &'static str,
    reference: Kind,
    kinds: &'static [Kind],
}

const GROUPS: [Group; 4] = [
    Group {
        heading: "One server",
        reference: Kind::Redis,
        kinds: &[
            Kind::Bare,
            Kind::NoStore,
            Kind::Playmark,
            Kind::Redis,
            Kind::RedisOneCall,
            Kind::Postgres,
            Kind::Queue,
        ],
    },
    Group {
        heading: "Three servers",
        reference: Kind::RedisReplicas,
        kinds: &[Kind::PlaymarkThree, Kind::RedisReplicas, Kind::PostgresStandbys],
    },
    Group {
        heading: "One server that syncs before it answers",
        reference: Kind::RedisSynced,
        kinds: &[Kind::PlaymarkSynced, Kind::RedisSynced, Kind::PostgresSynced],
    },
    Group {
        heading: "One node that checks logins",
        reference: Kind::PlaymarkKey,
        kinds: &[Kind::PlaymarkKey, Kind::PlaymarkRs256, Kind::PlaymarkEs256],
    },
];

/// The columns of CPU times.
const COLUMNS: [(Traffic, &str); 4] = [
    (Traffic::Single, "single heartbeat"),
    (Traffic::Ten, "list of ten"),
    (Traffic::Batch, "heartbeat in a batch"),
    (Traffic::Resume, "resume point"),
];

const CLUSTERS: [Kind; 3] = [Kind::Playmark, Kind::PlaymarkThree, Kind::PlaymarkSix];

/// Results of a run.
#[derive(Default)]
pub(crate) struct Figures {
    pub(crate) rounds: BTreeMap<Kind, Vec<Round>>,
    pub(crate) failures: Vec<Failure>,
}

/// What both faults did to a design.
pub(crate) struct Failure {
    pub(crate) kind: Kind,
    pub(crate) victim: Victim,
    pub(crate) frozen: Outcome,
    pub(crate) killed: Outcome,
}

impl Figures {
    /// Writes the tables into their pages, and the chart beside them.
    pub(crate) fn write_pages(&self) -> Result<()> {
        pages::replace_marked("docs/evidence/comparison.md", COMMAND, &self.comparison())?;
        pages::replace_marked("docs/evidence/performance.md", COMMAND, &self.playmark())?;
        Ok(fs::write("docs/evidence/comparison.svg", self.chart().draw())?)
    }

    fn chart(&self) -> BarChart {
        let mut groups = Vec::new();
        for group in &GROUPS {
            let mut bars = Vec::new();
            for &kind in group.kinds {
                let Some(us) = self.median(kind, Traffic::Single, |cost| cost.cpu_s * 1e6) else { continue };
                let name = kind.name().replace('`', "");
                let shade = if name.starts_with("Playmark") { Shade::Strong } else { Shade::Grey };
                bars.push(Bar { name, value: us, range: None, label: format!("{us:.0} µs"), shade });
            }
            if !bars.is_empty() {
                groups.push(BarGroup { heading: Some(group.heading), bars });
            }
        }
        let title = "CPU time of all servers for a single heartbeat, with 100,000 sessions. Less is better.";
        BarChart { title, note: None, groups }
    }

    /// The tables that compare designs.
    pub(crate) fn comparison(&self) -> String {
        let mut tables: Vec<_> = GROUPS.iter().map(|group| self.cpu_times(group)).collect();
        tables.push(self.latencies());
        tables.push(self.failures(true));
        tables.push(self.failures(false));
        tables.concat()
    }

    fn cpu_times(&self, group: &Group) -> String {
        let mut columns = COLUMNS.to_vec();
        columns.retain(|&(traffic, _)| group.kinds.iter().any(|&kind| !self.costs(kind, traffic).is_empty()));
        let mut head = vec!["CPU time for a"];
        head.extend(columns.iter().map(|(_, name)| name));
        let mut rows = Vec::new();
        for &kind in group.kinds.iter().filter(|kind| self.rounds.contains_key(kind)) {
            let mut row = vec![kind.name().to_owned()];
            row.extend(columns.iter().map(|&(traffic, _)| self.cpu_cell(kind, group.reference, traffic)));
            rows.push(row);
        }
        table(group.heading, &head, &rows)
    }

    /// The median CPU time, and its ratio to that of the reference in the same rounds: median, least and greatest.
    fn cpu_cell(&self, kind: Kind, reference: Kind, traffic: Traffic) -> String {
        let Some(cpu_s) = self.median(kind, traffic, |cost| cost.cpu_s) else { return "–".to_owned() };
        let pairs = self.costs(kind, traffic).into_iter().zip(self.costs(reference, traffic));
        let mut ratios: Vec<_> = pairs.map(|(own, reference)| own.cpu_s / reference.cpu_s).collect();
        ratios.sort_by(f64::total_cmp);
        if kind == reference || ratios.is_empty() {
            return micros(cpu_s);
        }
        let [least, median, greatest] = [0, ratios.len() / 2, ratios.len() - 1].map(|index| ratios[index]);
        format!("{}: {median:.2} × ({least:.1}–{greatest:.1})", micros(cpu_s))
    }

    fn latencies(&self) -> String {
        let mut rows = Vec::new();
        for &kind in GROUPS.iter().flat_map(|group| group.kinds) {
            if self.costs(kind, Traffic::Steady).is_empty() {
                continue;
            }
            let figures: [fn(&Cost) -> f64; 4] = [
                |cost| cost.response.p50,
                |cost| cost.response.p99,
                |cost| cost.lag.p50,
                |cost| cost.lag.p99,
            ];
            let mut row = vec![kind.name().to_owned()];
            row.extend(figures.map(|figure| self.cell(kind, Traffic::Steady, figure, millis)));
            rows.push(row);
        }
        let head = ["", "acknowledged: p50", "p99", "then readable at the last server: p50", "p99"];
        table(&format!("Latency at {} lists of ten a second", thousands(STEADY_RATE.into())), &head, &rows)
    }

    fn failures(&self, can_fail_over: bool) -> String {
        let mut rows = Vec::new();
        for Failure { kind, victim, frozen, killed } in &self.failures {
            if matches!(kind, Kind::PlaymarkThree | Kind::RedisSentinels) != can_fail_over {
                continue;
            }
            let server = match (kind, victim) {
                (Kind::Queue, Victim::First) => ": the queue",
                (Kind::Queue, Victim::Last) => ": the database",
                _ => "",
            };
            for (fault, Outcome { gap, behind_ms, lost_ms }) in [("hangs", frozen), ("is killed", killed)] {
                rows.push(vec![
                    format!("{}{server}", kind.name()),
                    fault.to_owned(),
                    format!("{:.1} s", gap.as_secs_f64()),
                    behind_ms.map_or("no answer".to_owned(), |ms| format!("{ms} ms behind")),
                    format!("{lost_ms} ms"),
                ]);
            }
        }
        let subject = if can_fail_over { "One of three servers" } else { "The only server" };
        let head = [
            "",
            "server",
            "longest time without an acknowledgement",
            "resume point meanwhile",
            "lost for good",
        ];
        table(&format!("{subject} fails for {} s", OUTAGE.as_secs()), &head, &rows)
    }

    /// The table of Playmark alone, from which a plan follows.
    pub(crate) fn playmark(&self) -> String {
        let mut rows = Vec::new();
        for (traffic, name) in COLUMNS {
            rows.push(self.row(
                &format!("CPU time of all nodes for a {name}"),
                traffic,
                |cost| cost.cpu_s,
                micros,
            ));
        }
        let per_second: fn(&Cost) -> f64 = |cost| cost.positions_per_s;
        let driver: fn(&Cost) -> f64 = |cost| cost.driver_s;
        rows.extend([
            self.row(
                "CPU time of all nodes for a list of ten, at the fixed rate",
                Traffic::Steady,
                |cost| cost.cpu_s,
                micros,
            ),
            self.row(
                "time of the busiest driver for a list of ten, at the fixed rate",
                Traffic::Steady,
                driver,
                micros,
            ),
            self.row(
                "time of the busiest driver for a list of ten, with all cores busy",
                Traffic::Ten,
                driver,
                micros,
            ),
            self.row("single heartbeats a second", Traffic::Single, per_second, thousands),
            self.row("lists of ten a second", Traffic::Ten, per_second, thousands),
            self.row(
                "… rejected for a full queue, and repeated",
                Traffic::Ten,
                |cost| cost.rejected_share,
                percent,
            ),
            self.row("heartbeats a second in batches", Traffic::Batch, per_second, thousands),
            self.row("heartbeats in a batch", Traffic::Batch, |cost| cost.positions_per_request, thousands),
            self.row(
                "bytes to each other region for a list of ten",
                Traffic::Ten,
                |cost| cost.cross_region_bytes,
                thousands,
            ),
            self.round_row("memory of a node afterwards, in MB", |round| round.memory / 1e6, thousands),
            self.round_row(
                "bytes on disk for a session, after a purge",
                |round| round.disk_per_session,
                thousands,
            ),
            self.round_row("from `kill -9` until the node serves again", |round| round.restart_s, millis),
        ]);
        rows.retain(|row| row[1..].iter().any(|cell| cell != "–"));
        table(
            "Playmark alone",
            &["", "one node", "three regions, three nodes", "three regions, six nodes"],
            &rows,
        )
    }

    fn row(
        &self,
        name: &str,
        traffic: Traffic,
        figure: fn(&Cost) -> f64,
        format: fn(f64) -> String,
    ) -> Vec<String> {
        let mut row = vec![name.to_owned()];
        row.extend(CLUSTERS.map(|kind| self.cell(kind, traffic, figure, format)));
        row
    }

    fn round_row(&self, name: &str, figure: fn(&Round) -> f64, format: fn(f64) -> String) -> Vec<String> {
        let mut row = vec![name.to_owned()];
        for kind in CLUSTERS {
            let rounds = self.rounds.get(&kind).into_iter().flatten();
            row.push(format_cell(median(rounds.map(figure).collect()), format));
        }
        row
    }

    fn cell(
        &self,
        kind: Kind,
        traffic: Traffic,
        figure: fn(&Cost) -> f64,
        format: fn(f64) -> String,
    ) -> String {
        format_cell(self.median(kind, traffic, figure), format)
    }

    fn median(&self, kind: Kind, traffic: Traffic, figure: fn(&Cost) -> f64) -> Option<f64> {
        median(self.costs(kind, traffic).into_iter().map(figure).collect())
    }

    /// One for each round.
    fn costs(&self, kind: Kind, traffic: Traffic) -> Vec<&Cost> {
        self.rounds.get(&kind).into_iter().flatten().filter_map(|round| round.costs.get(&traffic)).collect()
    }
}

/// A table under a heading, or nothing without rows.
fn table(heading: &str, head: &[&str], rows: &[Vec<String>]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let mut lines = vec![format!("### {heading}\n"), format!("| {} |", head.join(" | "))];
    lines.push(format!("|{}", "---|".repeat(head.len())));
    lines.extend(rows.iter().map(|row| format!("| {} |", row.join(" | "))));
    lines.join("\n") + "\n\n"
}

fn median(mut figures: Vec<f64>) -> Option<f64> {
    figures.sort_by(f64::total_cmp);
    figures.get(figures.len() / 2).copied()
}

/// A dash if the figure was not measured, or does not apply to the design.
fn format_cell(figure: Option<f64>, format: fn(f64) -> String) -> String {
    figure.filter(|&figure| figure > 0.0).map_or("–".to_owned(), format)
}

fn percent(share: f64) -> String {
    format!("{:.2} %", share * 100.0)
}

fn micros(seconds: f64) -> String {
    let micros = seconds * 1e6;
    if micros < 20.0 { format!("{micros:.1} µs") } else { format!("{micros:.0} µs") }
}

fn millis(seconds: f64) -> String {
    match seconds * 1e3 {
        millis if millis < 10.0 => format!("{millis:.1} ms"),
        millis if millis < 1_000.0 => format!("{millis:.0} ms"),
        _ => format!("{seconds:.1} s"),
    }
}

/// Separates groups of three digits by commas.
fn thousands(figure: f64) -> String {
    let digits = format!("{figure:.0}");
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}
