//! Formats messages as text, for traces and transcripts.

use std::fmt::Write;

use playmark_core::{
    crdt::VersionVector,
    replica::{
        Ack, Chunk, ChunkRange, ChunkRequest, Comparison, Delta, Item, Message, Part, Status, Step, Subscribe,
    },
};

use crate::model;

/// Describes a message in one line, with at most `items_max` items.
pub(crate) fn describe_message(message: &Message, items_max: usize) -> String {
    match message {
        Message::Status(status @ Status { origin, vector, is_catching_up, .. }) => {
            let suffix = if *is_catching_up { " (catching up)" } else { "" };
            format!(
                "status of {origin:?}{suffix}: covers {}, synced {}",
                describe_vector(vector),
                describe_vector(&status.synced())
            )
        }
        Message::Subscribe(Subscribe { subscription, after, received }) => {
            let after = after.iter().map(|(origin, version)| match received.get(origin) {
                None => format!("{origin:?}>{version}"),
                Some(received) => format!("{origin:?}>{version} (received up to {received})"),
            });
            format!("subscribe {subscription}: {}", join_texts(after))
        }
        Message::Part(part) => describe_part(part, items_max),
        Message::Ack(Ack { subscription, parts, synced }) => {
            format!("ack {subscription}: {parts} parts, synced {}", describe_vector(synced))
        }
        Message::Comparison(Comparison { round, step, .. }) => {
            format!("compare {round}: {}", describe_step(step))
        }
        Message::ChunkRequest(ChunkRequest { number, range }) => {
            format!("request chunk {number}: {}", describe_range(range))
        }
        Message::Chunk(chunk) => describe_chunk(chunk, items_max),
    }
}

fn describe_range(range: &ChunkRange) -> String {
    match range {
        ChunkRange::Entries { origin, after, up_to } => format!("entries of {origin:?} ({after}, {up_to}]"),
        ChunkRange::Titles { first, end, after } => {
            let after = after.as_ref().map_or_else(String::new, |after| format!(" after {after}"));
            format!("titles of shards {first}..{end}{after}")
        }
    }
}

fn describe_chunk(Chunk { number, is_last, donor_version, items, .. }: &Chunk, items_max: usize) -> String {
    let end = if *is_last { "last" } else { "more follow" };
    let mut text = format!("chunk {number} ({end}), donor at {donor_version}");
    write_items(&mut text, items, items_max);
    text
}

fn describe_step(step: &Step) -> String {
    match step {
        Step::Begin { total, vector, .. } => {
            let count =
                total.map_or_else(|| "no total".into(), |digest| format!("{} registers", digest.count()));
            format!("{count}{}", if vector.is_some() { ", with vector" } else { "" })
        }
        Step::Equal => "equal".into(),
        Step::RequestVector => "request the vector".into(),
        Step::InFlight { .. } => "exclude shards with writes in flight".into(),
        Step::Total { total, .. } => format!("{} registers in the other shards", total.count()),
        Step::Groups(_) => "totals differ, digests of all groups".into(),
        Step::Shards(groups) => format!("digests of the shards in {} groups", groups.len()),
        Step::Leaves(shards) => format!("digests of the leaves in {} shards", shards.len()),
        Step::Items(leaves) => format!("registers of {} leaves", leaves.len()),
        Step::Request(keys) => format!("request {} registers", keys.len()),
        Step::Skipped => "skipped".into(),
    }
}

fn describe_part(Part { subscription, number, delta }: &Part, items_max: usize) -> String {
    let Delta { origin, after, up_to, items, .. } = delta;
    let end = up_to.map_or_else(|| "…".into(), |up_to| up_to.to_string());
    let mut text = format!("part {subscription}/{number} of {origin:?} ({after}, {end}]");
    write_items(&mut text, items, items_max);
    text
}

fn write_items(text: &mut String, items: &[Item], items_max: usize) {
    for item in items.iter().take(items_max) {
        let stamps: Vec<_> =
            item.registers.iter().map(|(_, register)| format!("{:?}", register.stamp)).collect();
        write!(text, " · {} {} = {}", item.version, model::describe_entry(&item.key), stamps.join(" "))
            .expect("writing to a string never fails");
    }
    if items.len() > items_max {
        write!(text, " · and {} more", items.len() - items_max).expect("writing to a string never fails");
    }
}

pub(crate) fn describe_vector(vector: &VersionVector) -> String {
    let covered = vector.iter().map(|(origin, version)| format!("{origin:?}:{version}"));
    join_texts(covered)
}

fn join_texts(texts: impl Iterator<Item = String>) -> String {
    let texts: Vec<_> = texts.collect();
    if texts.is_empty() { "nothing".into() } else { texts.join(" ") }
}
