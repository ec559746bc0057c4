//! Tests of the short wait at node 1, whose peers are nodes 2, 3 and 4.

use std::sync::Arc;

use super::*;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::write::Content;
use crate::core::id::Key;
use crate::core::id::writer::Generation;
use crate::core::membership::cluster::ClusterState;
use crate::core::membership::liveness::LinkStatus;
use crate::core::sharding::map::ShardMap;
use crate::core::testing::{
    CONFIG, batch, bootstrapped, heartbeat, member, wall, write_after, write_id, writer,
};
use crate::core::wire::ArrivingWrites;

fn set_link(replica: &mut Replica, peer: u16, contact: Contact, round_trip_ms: u64) {
    let status = LinkStatus {
        contact,
        round_trip_ms,
        silence_ms: 500,
        version: None,
    };
    replica.set_link(member(peer), Some(status));
}

/// Returns node 1 with a steady link to each peer, on a network without delay.
fn connected() -> Replica {
    let mut replica = bootstrapped(1, &[2, 3, 4]);
    for peer in 2..=4 {
        set_link(&mut replica, peer, Contact::Steady, 0);
    }
    replica
}

fn deps(ids: &[WriteId]) -> Dependencies {
    Dependencies {
        base: Timestamp::ZERO,
        clock: ids.iter().map(|id| (id.writer, id.timestamp)).collect(),
    }
}

fn wait_ms(replica: &Replica, missing: &[WriteId]) -> Option<Millis> {
    replica.short_wait_ms(&deps(missing))
}

/// Returns node 2 and the ID of a write that it has made.
fn peer_with_a_write() -> (Replica, WriteId) {
    let (mut peer, key) = (bootstrapped(2, &[1, 3, 4]), Key::new("k").unwrap());
    let written = peer.write(key, Content::Tombstone, &Metadata::default(), 50);
    (peer, written.unwrap().0.id())
}

#[test]
fn a_request_waits_only_if_every_missing_write_has_a_steady_link() {
    let (mut replica, missing) = (connected(), [write_id(2, 5), write_id(3, 5)]);
    assert_eq!(wait_ms(&replica, &missing), Some(FLOOR_MS));
    for contact in [
        Contact::Pending,
        Contact::Absent,
        Contact::Incompatible,
        Contact::Left,
        Contact::Settling,
    ] {
        set_link(&mut replica, 3, contact, 0);
        assert_eq!(wait_ms(&replica, &missing), None, "{contact:?}");
        assert_eq!(wait_ms(&replica, &missing[..1]), Some(FLOOR_MS));
    }
    replica.set_link(member(3), None);
    assert_eq!(wait_ms(&replica, &missing), None);
}

#[test]
fn no_request_waits_for_this_node_a_non_member_or_a_base() {
    let mut replica = connected();
    set_link(&mut replica, 9, Contact::Steady, 0);
    assert_eq!(wait_ms(&replica, &[write_id(1, 5)]), None);
    assert_eq!(wait_ms(&replica, &[write_id(9, 5)]), None);
    let with_base = Dependencies {
        base: Timestamp::from_ms(1),
        ..deps(&[write_id(2, 5)])
    };
    assert_eq!(replica.short_wait_ms(&with_base), None);
}

#[test]
fn only_writers_of_the_current_generation_push() {
    let (replica, mut id) = (connected(), write_id(2, 5));
    id.writer.generation = writer(2).generation.next();
    assert_eq!(wait_ms(&replica, &[id]), Some(FLOOR_MS), "after a reshard");
    id.writer.generation = Generation::new(1, 0);
    assert_eq!(wait_ms(&replica, &[id]), None, "before a restart");
}

#[test]
fn the_wait_follows_the_farthest_owner_with_a_steady_link() {
    let mut replica = connected();
    set_link(&mut replica, 3, Contact::Steady, 20);
    set_link(&mut replica, 4, Contact::Absent, 600);
    assert_eq!(wait_ms(&replica, &[write_id(2, 5)]), Some(FLOOR_MS + 80));
}

#[test]
fn a_far_node_of_another_shard_does_not_lengthen_the_wait() {
    let map = ShardMap::initial((1..=4).map(member), 2).unwrap();
    let (own, generation) = (member(1), writer(1).generation);
    let cluster = ClusterState::new(own, generation, &[2, 3, 4].map(member), map);
    let mut replica = Replica::new(own, generation, Arc::new(cluster), CONFIG, 0);
    set_link(&mut replica, 2, Contact::Steady, 600);
    set_link(&mut replica, 3, Contact::Steady, 1);
    assert_eq!(wait_ms(&replica, &[write_id(3, 5)]), Some(FLOOR_MS + 4));
}

#[test]
fn a_buffered_write_is_on_its_way_only_if_its_causes_are() {
    let mut replica = connected();
    replica.deliver(batch(0, vec![write_after(2, 7, &[write_id(3, 6)])]));
    replica.deliver(batch(0, vec![write_after(3, 6, &[write_id(4, 5)])]));
    let (buffered, behind_it) = (write_id(2, 7), write_id(2, 8));
    for id in [buffered, behind_it] {
        set_link(&mut replica, 4, Contact::Steady, 20);
        assert_eq!(wait_ms(&replica, &[id]), Some(FLOOR_MS + 80));
        set_link(&mut replica, 4, Contact::Settling, 20);
        assert_eq!(wait_ms(&replica, &[id]), None);
    }
}

#[test]
fn causes_that_are_applied_or_in_another_shard_need_no_link() {
    let mut replica = connected();
    replica.deliver(batch(0, vec![write_after(4, 5, &[])]));
    replica.set_link(member(4), None);
    let mut elsewhere = write_id(4, 6);
    elsewhere.writer.range = "1/2".parse().unwrap();
    let causes = [write_id(3, 6), write_id(4, 5), elsewhere];
    replica.deliver(batch(0, vec![write_after(2, 7, &causes)]));
    assert_eq!(wait_ms(&replica, &[write_id(2, 7)]), Some(FLOOR_MS));
}

#[test]
fn buffered_writes_that_claim_to_cause_each_other_are_checked_once() {
    let mut replica = connected();
    replica.deliver(batch(0, vec![write_after(2, 7, &[write_id(3, 6)])]));
    replica.deliver(batch(0, vec![write_after(3, 6, &[write_id(2, 7)])]));
    assert_eq!(wait_ms(&replica, &[write_id(2, 7)]), Some(FLOOR_MS));
}

#[test]
fn no_request_waits_for_a_write_in_or_behind_a_gap() {
    let mut replica = connected();
    replica.deliver(batch(5, vec![write_after(2, 6, &[])]));
    for ms in 5..=7 {
        assert_eq!(wait_ms(&replica, &[write_id(2, ms)]), None, "at {ms}");
    }
}

#[test]
fn a_write_is_lost_once_two_heartbeats_have_listed_it() {
    let (mut replica, (peer, id)) = (connected(), peer_with_a_write());
    replica.receive_heartbeat(heartbeat(&bootstrapped(2, &[1, 3, 4]), 40), 20);
    replica.receive_heartbeat(heartbeat(&peer, 50), 21);
    assert_eq!(wait_ms(&replica, &[id]), Some(FLOOR_MS));
    replica.receive_heartbeat(heartbeat(&peer, 51), 22);
    assert_eq!(wait_ms(&replica, &[id]), None);
    assert_eq!(wait_ms(&replica, &[write_id(2, 60)]), Some(FLOOR_MS));
}

#[test]
fn a_write_that_the_link_reports_as_delayed_is_not_lost() {
    let (mut replica, (peer, id)) = (connected(), peer_with_a_write());
    for now in [20, 21] {
        replica.receive_heartbeat(heartbeat(&peer, 50), now);
    }
    let arriving = ArrivingWrites {
        first: id,
        previous_timestamp: Timestamp::ZERO,
    };
    replica.set_arriving(member(2), Some(arriving));
    assert_eq!(wait_ms(&replica, &[id]), Some(FLOOR_MS));
}

#[test]
fn no_request_waits_for_a_write_at_a_timestamp_that_its_writer_has_closed() {
    let (mut replica, mut peer) = (connected(), bootstrapped(2, &[1, 3, 4]));
    peer.tick(20, wall(100));
    for now in [20, 21] {
        replica.receive_heartbeat(heartbeat(&peer, 100), now);
    }
    assert_eq!(wait_ms(&replica, &[write_id(2, 100)]), None);
    assert_eq!(wait_ms(&replica, &[write_id(2, 101)]), Some(FLOOR_MS));
}
