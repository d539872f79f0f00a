//! Members that join, are replaced and are removed.

use playmark_core::{
    crdt::{ReplicaId, Version},
    membership::{MEMBERS_MAX, Member, Members, NameInUse},
};
use proptest::prelude::*;

fn replica(number: u64) -> ReplicaId {
    ReplicaId::from_random(number.into())
}

fn member(name: &str, started_at: u64) -> Member {
    Member {
        is_removed: false,
        started_at: Version::from_u64(started_at),
        name: name.to_owned(),
        region: "eu".parse().unwrap(),
        address: Some("h:1".to_owned()),
    }
}

#[test]
fn saved_members_keep_their_encoding() {
    let mut members = Members::default();
    members.admit(replica(1), member("eu-1", 7), false).unwrap();
    let golden = b"\x02\x81\xc4\x10\0\0\0\0\0\0\x40\0\x80\0\0\0\0\0\0\x01\
        \x85\xa12\x07\xa11\xc2\xa13\xa4eu-1\xa14\xa2eu\xa15\xa3h:1";
    assert_eq!(members.encode().escape_ascii().to_string(), golden.escape_ascii().to_string());
    assert_eq!(Members::decode(golden), Ok(members));
}

#[test]
fn name_of_a_removed_replica_is_free() {
    let mut members = Members::default();
    members.admit(replica(1), member("eu-1", 7), false).unwrap();
    let before = members.clone();
    members.remove(replica(1));
    members.merge(&before);
    assert_eq!(members.iter().count(), 0, "another node has not learnt it yet");
    members.admit(replica(2), member("eu-1", 3), false).unwrap();
}

#[test]
fn removed_replica_that_connects_is_a_member_again_at_all_nodes() {
    // The same process, a later one, and one whose clock and disk were set back.
    for started_at in [7, 9, 3] {
        let mut members = Members::default();
        members.admit(replica(1), member("eu-1", 7), false).unwrap();
        members.remove(replica(1));
        let mut elsewhere = members.clone();
        members.admit(replica(1), member("eu-1", started_at), false).unwrap();
        members.merge(&elsewhere);
        elsewhere.merge(&members);
        assert!(!members.is_removed(replica(1)) && members == elsewhere, "{started_at}: {members:?}");
    }
}

#[test]
fn name_stays_with_its_new_replica_whatever_the_clocks_say() {
    let mut members = Members::default();
    members.admit(replica(1), member("eu-1", 70), false).unwrap();
    let result = members.admit(replica(2), member("eu-1", 9), false);
    assert_eq!(result, Err(NameInUse));
    members.admit(replica(2), member("eu-1", 9), true).unwrap();
    members.admit(replica(2), member("eu-1", 9), false).unwrap();
    assert_eq!(members.admit(replica(1), member("eu-1", 70), false), Err(NameInUse), "the first one returns");
}

#[test]
fn restarted_replica_has_a_later_start_than_before() {
    let mut members = Members::default();
    members.admit(replica(1), member("eu-1", 70), false).unwrap();
    for (clock, start) in [(9, 71), (70, 71), (80, 80)] {
        assert_eq!(members.next_start(replica(1), Version::from_u64(clock)), Version::from_u64(start));
    }
}

#[test]
fn full_list_drops_the_oldest_removal_first() {
    let mut members = Members::default();
    for number in 0..MEMBERS_MAX as u64 {
        members.admit(replica(number), member(&format!("n-{number}"), number), false).unwrap();
    }
    members.remove(replica(5));
    members.remove(replica(9));
    members.admit(replica(5_000), member("new", 5_000), false).unwrap();
    assert!(members.get(replica(5)).is_none() && members.is_removed(replica(9)));
    assert_eq!(members.iter().count(), MEMBERS_MAX - 1);
}

#[test]
fn node_that_is_replaced_often_displaces_no_running_one() {
    let mut members = Members::default();
    members.admit(replica(0), member("old", 0), false).unwrap();
    for number in 1..=2 * MEMBERS_MAX as u64 {
        members.admit(replica(number), member("replaced", number), true).unwrap();
    }
    assert!(members.get(replica(0)).is_some());
}

proptest! {
    #![proptest_config(crate::generators::keep_failed_seeds())]

    #[test]
    fn merged_members_do_not_depend_on_the_order(
        entries in prop::collection::vec((0..4_u64, 0..4_u64, any::<bool>()), 0..12),
        split in 0..12_usize,
    ) {
        let mut lists = Vec::new();
        for (number, started_at, is_removed) in entries {
            let mut members = Members::default();
            members.admit(replica(number), member("n", started_at), true).unwrap();
            if is_removed {
                members.remove(replica(number));
            }
            lists.push(members);
        }
        let expected = merge(&lists);
        let (first, second) = lists.split_at(split.min(lists.len()));
        prop_assert_eq!(&merge(&[merge(second), merge(first), merge(second)]), &expected);
    }
}

fn merge(lists: &[Members]) -> Members {
    let mut merged = Members::default();
    for members in lists {
        merged.merge(members);
    }
    merged
}
