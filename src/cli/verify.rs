//! `playmark verify`: compares the stored data of nodes, independently of anti-entropy.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::{anyhow, bail};
use playmark_core::crdt::{ProfileId, SHARDS};
use playmark_http::admin::{SHARDS_PER_GROUP, ShardDigestsView, ShardRegisterView, ShardView, StatusView};
use playmark_util::plural::counted;
use serde::de::DeserializeOwned;

use super::{
    Failure,
    client::{Address, Client, Credentials},
    output::print_line,
    parallel::run_parallel,
    progress::{progress_bar, sleep},
};

/// Maximum number of comparisons of a shard with writes in flight, and the pause between them.
const ROUNDS_MAX: usize = 12;
const ROUND_INTERVAL: Duration = Duration::from_millis(400);

/// Maximum number of differences that are printed.
const DIFFERENCES_SHOWN_MAX: usize = 20;

/// Result of the comparison.
#[derive(Default)]
struct Findings {
    names: Vec<String>,
    registers: u64,
    /// A line for each register that differs.
    differences: BTreeSet<String>,
    /// Shards that had writes in flight at every comparison.
    in_flight: BTreeSet<u16>,
}

pub(super) fn run(addresses: &[Address], credentials: &Credentials) -> Result<(), Failure> {
    if addresses.len() < 2 {
        return Err(Failure::Usage(anyhow!("nothing to compare: repeat --admin for two or more nodes")));
    }
    let nodes = credentials.clients(addresses)?;
    let statuses: Vec<StatusView> = get_all(&nodes, "/v1/admin/status")?;
    check_one_cluster(&statuses).map_err(Failure::Usage)?;
    print_findings(&verify(&nodes)?)?;
    Ok(compare_settings(&statuses)?)
}

/// Fails for nodes of several clusters. Neither has the writes of the other, so all would seem to be in flight.
fn check_one_cluster(statuses: &[StatusView]) -> anyhow::Result<()> {
    let clusters: BTreeSet<_> = statuses.iter().map(|status| status.cluster.as_str()).collect();
    if clusters.len() > 1 {
        let names = Vec::from_iter(clusters).join(", ");
        bail!("these nodes belong to different clusters or cells ({names}): verify each separately");
    }
    Ok(())
}

/// Fails if a setting differs that must be the same on every node.
fn compare_settings(statuses: &[StatusView]) -> anyhow::Result<()> {
    for (key, value) in &statuses[0].settings {
        for other in &statuses[1..] {
            if other.settings.get(key) != Some(value) {
                let first = &statuses[0].name;
                bail!("{key} differs between {first} and {}: use the same value on every node", other.name);
            }
        }
    }
    Ok(())
}

fn verify(nodes: &[Client]) -> anyhow::Result<Findings> {
    let mut findings = compare_digests(nodes)?;
    let bar = progress_bar(findings.in_flight.len() as u64, "differing shards compared");
    for round in 0..ROUNDS_MAX {
        if findings.in_flight.is_empty() {
            break;
        }
        if round > 0 {
            sleep(ROUND_INTERVAL);
        }
        for shard in findings.in_flight.clone() {
            if compare_registers(nodes, shard, &mut findings)? {
                findings.in_flight.remove(&shard);
                bar.inc(1);
            }
        }
    }
    Ok(findings)
}

/// Compares the digests of all shards. The findings have those that differ as in flight.
fn compare_digests(nodes: &[Client]) -> anyhow::Result<Findings> {
    let mut findings = Findings::default();
    let bar = progress_bar(u64::from(SHARDS), "shards compared");
    for group in 0..SHARDS / SHARDS_PER_GROUP {
        let digests: Vec<ShardDigestsView> = get_all(nodes, &format!("/v1/admin/shard-digests/{group}"))?;
        findings.names = digests.iter().map(|view| view.name.clone()).collect();
        for (index, first) in digests[0].shards.iter().enumerate() {
            findings.registers += first.registers;
            if digests[1..].iter().any(|other| other.shards.get(index) != Some(first)) {
                findings.in_flight.insert(first.shard);
            }
        }
        bar.inc(u64::from(SHARDS_PER_GROUP));
    }
    Ok(findings)
}

/// Compares the registers of a shard. Returns whether it had no writes in flight.
fn compare_registers(nodes: &[Client], shard: u16, findings: &mut Findings) -> anyhow::Result<bool> {
    let shards = run_parallel(nodes, |node| get_shard(node, shard));
    let views: Vec<_> = shards.into_iter().collect::<anyhow::Result<_>>()?;
    let mut is_stable = true;
    for other in &views[1..] {
        let (differences, in_flight) = compare(&views[0], other);
        is_stable &= in_flight == 0;
        findings.differences.extend(differences);
    }
    Ok(is_stable)
}

/// Gets all pages of a shard. The version vector is that of the first one, so the registers contain all
/// that it covers.
fn get_shard(node: &Client, shard: u16) -> anyhow::Result<ShardView> {
    let path = format!("/v1/admin/shards/{shard}");
    let mut all: ShardView = node.get(&path)?;
    while let Some(next) = all.next.take() {
        let page: ShardView = node.get(&format!("{path}?after={next}"))?;
        all.registers.extend(page.registers);
        all.next = page.next;
    }
    Ok(all)
}

fn print_findings(findings: &Findings) -> anyhow::Result<()> {
    let Findings { names, registers, differences, in_flight } = findings;
    let names = names.join(", ");
    for difference in differences.iter().take(DIFFERENCES_SHOWN_MAX) {
        print_line(difference)?;
    }
    if differences.len() > DIFFERENCES_SHOWN_MAX {
        print_line(format_args!("… and {} more", differences.len() - DIFFERENCES_SHOWN_MAX))?;
    }
    if !differences.is_empty() {
        let registers_differ = counted(differences.len(), "register differs", "registers differ");
        bail!(
            "{registers_differ} between {names}; nodes repair differences automatically, so run this \
             again in a minute"
        );
    }
    if !in_flight.is_empty() {
        let shards = counted(in_flight.len(), "shard", "shards");
        let others = usize::from(SHARDS) - in_flight.len();
        bail!(
            "{shards} had writes in flight at every comparison; {names} have the same data in the \
             other {others}: check that all links are up, then retry"
        );
    }
    let registers = counted(registers, "register", "registers");
    print_line(format_args!("{names} have the same data: {registers} in {SHARDS} shards"))?;
    Ok(())
}

/// Sends the same request to all nodes in parallel.
fn get_all<T: DeserializeOwned + Send>(nodes: &[Client], path: &str) -> anyhow::Result<Vec<T>> {
    run_parallel(nodes, |node| node.get(path)).into_iter().collect()
}

/// Compares two listings of one shard. Returns a line for each register that differs, and the number of
/// profiles with writes in flight.
///
/// A register that only one node has may still be on its way to the other. So a profile is skipped
/// while the other node's version vector, as of before its read, does not cover all its registers.
/// A covered write was merged there, or replaced by another one, which is then listed too.
fn compare(one: &ShardView, other: &ShardView) -> (Vec<String>, usize) {
    let mut in_flight = BTreeSet::new();
    let mut pairs: BTreeMap<_, [Option<&ShardRegisterView>; 2]> = BTreeMap::new();
    for (index, view, vector) in [(0, one, &other.vector), (1, other, &one.vector)] {
        for register in &view.registers {
            if vector.get(&register.origin).is_none_or(|up_to| *up_to < register.version) {
                in_flight.insert(&register.profile);
            }
            let key = (&register.profile, &register.content, &register.slot);
            pairs.entry(key).or_default()[index] = Some(register);
        }
    }
    let mut differences = Vec::new();
    for ((profile, content, slot), [first, second]) in pairs {
        if in_flight.contains(profile) || first.map(content_of) == second.map(content_of) {
            continue;
        }
        let separator = if content.is_empty() { "" } else { " / " };
        let register = if profile == ProfileId::of_cell().as_str() {
            "the cell descriptor".to_owned()
        } else {
            format!("{profile}{separator}{content}, {slot}")
        };
        differences.push(format!(
            "{register}: {} on {}; {} on {}",
            describe(first),
            one.name,
            describe(second),
            other.name
        ));
    }
    (differences, in_flight.len())
}

/// What must be equal. The same content may come from different writes.
fn content_of(register: &ShardRegisterView) -> (u64, u32, &str, &str) {
    (register.time_ms, register.counter, &register.writer, &register.checksum)
}

fn describe(register: Option<&ShardRegisterView>) -> String {
    match register {
        Some(register) => format!("{} ms, count {}", register.time_ms, register.counter),
        None => "nothing".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn register(profile: &str, version: u64, check: &str) -> ShardRegisterView {
        ShardRegisterView {
            profile: profile.to_owned(),
            content: "film".to_owned(),
            slot: "session 1".to_owned(),
            time_ms: version,
            counter: 1,
            writer: "w".to_owned(),
            origin: "o".to_owned(),
            version,
            checksum: check.to_owned(),
        }
    }

    fn view(name: &str, up_to: u64, registers: Vec<ShardRegisterView>) -> ShardView {
        let vector = [("o".to_owned(), up_to)].into();
        ShardView { name: name.to_owned(), vector, registers, next: None }
    }

    #[test]
    fn compares_the_content_of_registers_without_writes_in_flight() {
        let [ada, bo] = [register("ada", 5, "a"), register("bo", 6, "b")];
        let rewritten = ShardRegisterView { version: 7, ..register("ada", 5, "a") };
        let missing = "ada / film, session 1: 5 ms, count 1 on eu; nothing on us";
        let corrupt = "ada / film, session 1: 5 ms, count 1 on eu; 5 ms, count 1 on us";
        for (up_to, registers, expected) in [
            (9, vec![bo.clone()], (vec![missing], 0)),
            (4, vec![bo.clone()], (vec![], 2)),
            (9, vec![rewritten, bo.clone()], (vec![], 0)),
            (9, vec![register("ada", 5, "rot"), bo.clone()], (vec![corrupt], 0)),
        ] {
            let one = view("eu", 9, vec![ada.clone(), bo.clone()]);
            let (differences, in_flight) = compare(&one, &view("us", up_to, registers));
            assert_eq!((differences.iter().map(String::as_str).collect(), in_flight), expected);
        }
    }
}
