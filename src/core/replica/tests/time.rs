//! Tests of the rules that depend on wall time. They pass each tick a chosen result of the vote on
//! the clocks, which no event can.

use super::bootstrapped;
use crate::core::clock::wall_time::{TimeSupport, WallTime};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Generation;
use crate::core::membership::cluster::ForgetDecision;
use crate::core::metadata::Metadata;
use crate::core::replica::{Replica, ReplicaConfig};
use crate::core::testing::{CONFIG, heartbeat, member, replica, replica_with, wall};
use crate::core::wire::ServingStatus;
use crate::core::write::Content;

const DAY_MS: u64 = 86_400_000;

#[test]
fn a_value_is_removed_only_when_the_clocks_of_a_reachable_majority_have_passed_its_deadline() {
    let mut node = bootstrapped(1, &[2, 3]);
    let peer = bootstrapped(2, &[1, 3]);
    let unconfirmed = WallTime {
        support: TimeSupport::OwnClock,
        ..wall(DAY_MS)
    };
    assert_eq!(node.tick(20, unconfirmed).expire_upto, Timestamp::ZERO);
    assert_eq!(
        node.closed_timestamp(),
        Timestamp::ZERO,
        "no member has checked it"
    );
    node.receive_heartbeat(heartbeat(&peer, 30), 30);
    assert_eq!(
        node.tick(30, unconfirmed).expire_upto,
        Timestamp::from_ms(30)
    );
    assert_eq!(
        node.tick(90, unconfirmed).expire_upto,
        Timestamp::from_ms(90),
        "only the monotonic clock counts"
    );
}

#[test]
fn without_a_majority_removal_never_passes_the_wall_clock() {
    let mut node = bootstrapped(1, &[2, 3]);
    node.receive_heartbeat(heartbeat(&bootstrapped(2, &[1, 3]), 30), 30);
    node.tick(30, wall(30));
    for (now, wall_ms, expected_ms) in [(500, 500, 500), (600, 100, 100), (700, DAY_MS, 700)] {
        assert_eq!(node.tick(now, wall(wall_ms)).expire_upto.ms(), expected_ms);
    }
}

#[test]
fn the_age_of_the_last_report_does_not_delay_removal_during_an_outage() {
    let mut node = bootstrapped(1, &[2, 3]);
    node.receive_heartbeat(heartbeat(&bootstrapped(2, &[1, 3]), 30), 30);
    let mut expire_upto_ms = |now| node.tick(now, wall(now)).expire_upto.ms();
    assert_eq!(expire_upto_ms(29 + CONFIG.silence_ms), 30, "the report");
    assert_eq!(expire_upto_ms(60_000), 60_000);
}

#[test]
fn a_restart_without_a_majority_continues_from_the_checked_time() {
    let mut node = bootstrapped(1, &[2, 3]);
    node.receive_heartbeat(heartbeat(&bootstrapped(2, &[1, 3]), 30), 30);
    node.tick(30, wall(30));
    node.tick(5_000, wall(5_000));
    let checkpoint = node.checkpoint(ServingStatus::Serving, DAY_MS);
    let own = checkpoint.member;
    let generation = Generation::new(DAY_MS, 0);
    let cluster = (*checkpoint.cluster).clone().resumed(own, generation, &[]);
    let mut node = Replica::resume(&checkpoint, own, generation, cluster.into(), CONFIG, 0);
    assert_eq!(node.tick(100, wall(DAY_MS)).expire_upto.ms(), 5_100);
}

/// Returns node `n` of four, which had a majority at 30 ms and has since forgotten nodes 3 and 4.
fn half(n: u16) -> Replica {
    let mut node = bootstrapped(n, &[3 - n, 3, 4]);
    for peer in [3, 4] {
        node.receive_heartbeat(heartbeat(&bootstrapped(peer, &[1, 2, 7 - peer]), 30), 30);
    }
    node.tick(30, wall(30));
    let mut cluster = (**node.cluster()).clone();
    for peer in [3, 4] {
        let decision = ForgetDecision {
            decided_at: Timestamp::from_ms(2_000),
            decided_by: member(1),
            by_operator: false,
        };
        cluster.forget(member(peer), decision);
    }
    node.set_cluster(cluster.into(), [member(1), member(2)].into(), 2_000);
    node
}

/// Returns node 1 of that half, which has stopped at 5 s and starts again at 9 s.
fn restarted_half() -> Replica {
    let mut node = half(1);
    node.tick(5_000, wall(5_000));
    let checkpoint = node.checkpoint(ServingStatus::Serving, 5_000);
    let own = checkpoint.member;
    let generation = Generation::new(9_000, 0);
    let cluster = (*checkpoint.cluster).clone().resumed(own, generation, &[]);
    Replica::resume(&checkpoint, own, generation, cluster.into(), CONFIG, 0)
}

#[test]
fn a_half_that_has_forgotten_the_other_neither_removes_nor_closes_by_its_own_clocks() {
    let mut node = half(1);
    node.receive_heartbeat(heartbeat(&half(2), DAY_MS), 5_000);
    assert_eq!(node.tick(5_000, wall(DAY_MS)).expire_upto.ms(), 5_000);
    assert_eq!(node.closed_timestamp().ms(), 5_000);
}

#[test]
fn after_a_restart_only_the_presumed_time_follows_the_wall_clock_and_none_follows_a_jump() {
    let mut node = restarted_half();
    let times = [(0, 9_000), (1_000, 10_000), (7_000, DAY_MS)].map(|(now, ms)| {
        let due = node.tick(now, wall(ms));
        let presumed = due.presumed_expiry.unwrap();
        [
            due.expire_upto.ms(),
            presumed.upto.ms(),
            presumed.ttl_max_ms,
        ]
    });
    assert_eq!(
        times,
        [
            [5_000, 9_000, 0],
            [6_000, 10_000, 1_000],
            [12_000, 16_000, 7_000]
        ]
    );
    assert_eq!(node.closed_timestamp().ms(), 16_000);
}

#[test]
fn a_slower_peer_lowers_the_presumed_time_for_good() {
    let mut node = restarted_half();
    node.receive_heartbeat(heartbeat(&half(2), 9_000), 0);
    node.tick(0, wall(DAY_MS));
    let due = node.tick(60_000, wall(DAY_MS + 60_000));
    assert_eq!(due.presumed_expiry.unwrap().upto.ms(), 69_000);
}

#[test]
fn a_pin_holds_back_the_removals_and_the_closed_timestamps_of_all_members() {
    let mut node = bootstrapped(1, &[2]);
    let mut peer = bootstrapped(2, &[1]);
    let pin = node.time.pin(Timestamp::from_ms(100), 20);
    let pinned = Metadata {
        as_of: Some(pin.time()),
        ..Metadata::default()
    };
    peer.receive_heartbeat(heartbeat(&node, 5_000), 30);
    node.receive_heartbeat(heartbeat(&peer, 5_000), 30);
    for replica in [&mut node, &mut peer] {
        assert_eq!(replica.tick(30, wall(5_000)).expire_upto, pin.time());
        assert_eq!(replica.closed_timestamp(), pin.time());
        assert_eq!(replica.time_for(&pinned, wall(5_000)), pin.time());
    }
    drop(pin);
    assert_eq!(node.tick(30, wall(5_000)).expire_upto.ms(), 5_000);
    assert_eq!(node.time_for(&pinned, wall(5_000)).ms(), 5_000);
}

#[test]
fn a_timestamp_far_ahead_of_a_confirmed_clock_hides_no_value() {
    let mut node = bootstrapped(1, &[2, 3]);
    let time_for = |node: &Replica, timestamp| {
        let metadata = Metadata {
            timestamp,
            ..Metadata::default()
        };
        node.time_for(&metadata, wall(20))
    };
    let plausible = Timestamp::from_ms(2 * CONFIG.max_drift_ms);
    assert_eq!(time_for(&node, plausible), plausible);
    let key = Key::new("x").unwrap();
    let written = node.write(key, Content::Tombstone, &Metadata::default(), DAY_MS);
    let wrong = written.unwrap().0.id().timestamp;
    assert_eq!(time_for(&node, wrong), Timestamp::from_ms(20));
}

/// A node may restart without data and with its clock set back. If the step back is smaller than
/// `margin_ms`, the node's new writes are still later than every garbage-collected tombstone.
#[test]
fn the_closed_timestamp_trails_the_slowest_clock_by_the_margin_and_never_goes_back() {
    let config = ReplicaConfig {
        margin_ms: 2_000,
        ..CONFIG
    };
    for slow_by_ms in [0, 30_000] {
        let mut node = replica_with(config, 1, &[2]);
        let report = heartbeat(&replica(2, &[1]), 100_000 - slow_by_ms);
        node.receive_heartbeat(report, 0);
        for own_ms in [100_000, 50_000] {
            node.tick(0, wall(own_ms));
            assert_eq!(node.closed_timestamp().ms(), 98_000 - slow_by_ms);
        }
    }
}
