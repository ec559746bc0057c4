use super::*;
use crate::core::causality::write::Value;
use crate::core::membership::cluster::ClusterState;
use crate::core::sharding::map::ShardMap;
use crate::core::sharding::slots::SlotSet;
use crate::core::testing::{
    CONFIG, batch, bootstrapped, heartbeat, member, replica, wall, write_after, write_id, writer,
};

#[test]
fn a_client_that_saw_a_key_expire_does_not_see_it_at_a_slower_clock() {
    let (own, generation) = (member(1), writer(1).generation);
    let cluster = ClusterState::new(own, generation, &[], ShardMap::unsharded());
    let replica = Replica::new(own, generation, Arc::new(cluster), CONFIG, 0);
    let mut version = Version::clone(&write_after(1, 5, &[]).version);
    version.content = Content::Expiring(Value::new("1").unwrap(), Timestamp::from_ms(20));

    let fast = Admission {
        now: replica.time_for(&Metadata::default(), wall(30)),
        ..Admission::default()
    };
    assert_eq!(version.value_at(fast.now), None);
    let response = fast.response_metadata(Metadata::default(), Some(&version));
    assert_eq!(
        version.value_at(replica.time_for(&response, wall(10))),
        None
    );
    let empty = Metadata::default();
    assert!(
        version
            .value_at(replica.time_for(&empty, wall(10)))
            .is_some()
    );
}

fn put(replica: &mut Replica, metadata: &Metadata, wall_ms: u64) -> (Write, Timestamp) {
    let written = replica.write(Key::placeholder(), Content::Tombstone, metadata, wall_ms);
    written.unwrap()
}

/// Returns the metadata of a client that has observed these writes.
fn observing(writes: &[WriteId]) -> Metadata {
    let deps = write_after(9, 9, writes).version.deps.clone();
    Metadata {
        timestamp: deps.latest(),
        deps,
        read_token: 0,
    }
}

#[test]
fn a_write_is_later_than_all_that_its_client_has_seen_whatever_the_wall_clock_shows() {
    let (mut replica, seen) = (replica(1, &[2]), write_id(2, 9_000));
    let (first, before_first) = put(&mut replica, &observing(&[seen]), 10);
    assert!(first.id() > seen && before_first == Timestamp::ZERO);
    assert_eq!(first.version.deps, observing(&[seen]).deps);
    let (second, before_second) = put(&mut replica, &Metadata::default(), 5);
    assert!(second.id() > first.id() && before_second == first.id().timestamp);
}

#[test]
fn a_write_is_above_the_closed_timestamps_even_if_the_wall_clock_is_behind() {
    let (mut closer, mut slow) = (replica(1, &[2]), replica(2, &[1]));
    closer.tick(0, wall(500));
    slow.receive_heartbeat(heartbeat(&closer, 500), 0);
    for replica in [&mut closer, &mut slow] {
        let (write, _) = put(replica, &Metadata::default(), 10);
        assert!(write.id().timestamp > Timestamp::from_ms(500));
    }
}

#[test]
fn only_the_dependencies_that_are_not_applied_are_reported_as_missing() {
    let mut replica = replica(1, &[2]);
    replica.deliver(batch(0, vec![write_after(2, 5, &[])]));
    let unknown_writer = write_id(7, 1);
    let admission = replica.admit(
        RequestScope::Any,
        &observing(&[write_id(2, 5), unknown_writer]),
    );
    let missing = Dependencies::clone(&observing(&[unknown_writer]).deps);
    assert_eq!(admission, Err(AdmitError::Unmet(missing)));
    let is_met = |ms| {
        replica.is_met(
            RequestScope::Any,
            &(Some(writer(2)), Timestamp::from_ms(ms)),
        )
    };
    assert!(is_met(5) && !is_met(6));
}

#[test]
fn a_dependency_in_another_shard_range_is_not_checked_and_passes_through() {
    let (replica, key) = (replica(1, &[2]), Key::placeholder());
    for range in ["0/2", "1/2"] {
        let mut dependency = write_id(2, 5);
        dependency.writer.range = range.parse().unwrap();
        let metadata = observing(&[dependency]);
        let response = replica.admit(RequestScope::Key(&key), &metadata);
        let response =
            response.map(|admission| admission.response_metadata(metadata.clone(), None));
        let is_checked = dependency.writer.range.contains(slot_of(&key));
        assert_eq!(response.ok(), (!is_checked).then(|| metadata.clone()));
        assert!(replica.admit(RequestScope::All, &metadata).is_err());
    }
}

#[test]
fn a_request_waits_until_the_watermark_reaches_its_base() {
    let (mut replica, mut metadata) = (bootstrapped(1, &[]), Metadata::default());
    Arc::make_mut(&mut metadata.deps).base = Timestamp::from_ms(50);
    for (now, is_met) in [(49, false), (50, true)] {
        replica.tick(now, wall(now));
        assert_eq!(replica.admit(RequestScope::Any, &metadata).is_ok(), is_met);
        assert_eq!(
            replica.is_met(RequestScope::Any, &(None, metadata.deps.base)),
            is_met
        );
    }
}

#[test]
fn a_lost_dependency_is_reported_once_and_is_not_passed_on_by_a_write() {
    let (mut replica, lost) = (bootstrapped(1, &[]), write_id(2, 30));
    let metadata = observing(&[lost]);
    replica.tick(20, wall(20));
    assert!(replica.admit(RequestScope::Any, &metadata).is_err());
    replica.tick(40, wall(40));
    let admission = replica.admit(RequestScope::Any, &metadata).unwrap();
    assert_eq!(
        admission.lost[&lost.writer],
        (Timestamp::ZERO, lost.timestamp)
    );
    assert!(
        admission
            .without_losses(metadata.clone())
            .deps
            .clock
            .is_empty()
    );
    let response = admission.response_metadata(metadata, None);
    assert!(
        !replica
            .admit(RequestScope::Any, &response)
            .unwrap()
            .has_losses()
    );
}

/// Makes both replicas tick at `ms` and exchange heartbeats. The first round raises the watermark
/// of `replica`. The second raises its GC horizon, unless `peer` lacks a write.
fn exchange_progress(replica: &mut Replica, peer: &mut Replica, ms: u64) {
    peer.tick(ms, wall(ms));
    replica.receive_heartbeat(heartbeat(peer, ms), ms);
    replica.tick(ms, wall(ms));
    peer.receive_heartbeat(heartbeat(replica, ms), ms);
}

/// Returns two replicas that got their first watermarks at 10 ms.
fn started_pair() -> (Replica, Replica) {
    let (mut replica, mut peer) = (bootstrapped(1, &[2]), bootstrapped(2, &[1]));
    for _ in 0..2 {
        exchange_progress(&mut replica, &mut peer, 10);
    }
    (replica, peer)
}

#[test]
fn a_write_is_not_lost_before_all_owners_have_the_writes_that_precede_it() {
    let (mut replica, mut behind) = started_pair();
    let (survivor, sent) = (write_after(3, 20, &[]), observing(&[write_id(3, 30)]));
    replica.deliver(batch(0, vec![survivor]));
    for _ in 0..3 {
        exchange_progress(&mut replica, &mut behind, 40);
        assert!(replica.admit(RequestScope::Any, &sent).is_err());
    }
    let repaired = replica.range_states.iter().next().unwrap();
    behind.range_states.merge(repaired);
    exchange_progress(&mut replica, &mut behind, 40);
    let admission = replica.admit(RequestScope::Any, &sent).unwrap();
    assert!(admission.has_losses());
    let response = admission.response_metadata(sent, None);
    assert!(response.deps.clock.is_empty());
}

#[test]
fn a_write_that_survives_in_other_slots_is_not_lost_before_all_owners_have_it() {
    let (mut replica, mut behind) = started_pair();
    let (id, key) = (write_id(3, 30), Key::placeholder());
    // A repair had reached all other slots when its source died.
    let mut copied = replica.range_states.iter().next().unwrap().clone();
    let unreached = SlotSet::between(slot_of(&key), slot_of(&key));
    copied.slots = copied.slots.difference(&unreached);
    copied.coverage.clock.raise(id.writer, id.timestamp);
    replica.range_states.merge(&copied);
    let (scope, sent) = (RequestScope::Key(&key), observing(&[id]));
    for _ in 0..3 {
        exchange_progress(&mut replica, &mut behind, 40);
        assert!(replica.admit(scope, &sent).is_err());
        assert!(!replica.is_met(scope, &(Some(id.writer), id.timestamp)));
    }
    behind.range_states.merge(&copied);
    exchange_progress(&mut replica, &mut behind, 40);
    assert!(replica.admit(scope, &sent).unwrap().has_losses());
}

#[test]
fn a_write_whose_range_reaches_into_another_shard_is_lost_only_at_the_gc_horizon() {
    let nodes = [1, 2, 3, 4];
    let map = ShardMap::initial(nodes.map(member), 2).unwrap();
    let mut cluster = ClusterState::new(member(1), writer(1).generation, &[], map);
    for n in nodes {
        cluster.record_generation(member(n), writer(n).generation);
    }
    let mut replicas = nodes.map(|n| {
        let cluster = Arc::new(cluster.clone());
        let mut replica = Replica::new(member(n), writer(n).generation, cluster, CONFIG, 0);
        assert_eq!(replica.next_repair(CONFIG.bootstrap_ms), None);
        replica.tick(10, wall(10));
        replica
    });
    let (before_reshard, mut in_own_range) = (write_id(9, 30), write_id(9, 30));
    in_own_range.writer.range = replicas[0].writer().unwrap().range;
    // The second round raises the watermarks to 40 ms, and the third the GC horizons.
    for expected in [[false, false], [true, false], [true, true]] {
        let heartbeats = replicas.each_ref().map(|it| heartbeat(it, 40));
        for replica in &mut replicas {
            let own = replica.own;
            for heartbeat in heartbeats.iter().filter(|it| it.from.member != own) {
                replica.receive_heartbeat(heartbeat.clone(), 40);
            }
            replica.tick(40, wall(40));
        }
        let is_lost = |id| {
            let admission = replicas[0].admit(RequestScope::Any, &observing(&[id]));
            admission.is_ok_and(|it| it.has_losses())
        };
        assert_eq!([in_own_range, before_reshard].map(is_lost), expected);
    }
}

#[test]
fn a_timestamp_that_the_replica_has_reached_is_not_skewed() {
    let (mut replica, metadata) = (replica(1, &[2]), observing(&[write_id(2, 900)]));
    assert_eq!(replica.skew_ms(&metadata, 100), 800);
    replica.deliver(batch(0, vec![write_after(2, 900, &[])]));
    assert_eq!(replica.skew_ms(&metadata, 100), 0);
}

#[test]
fn the_write_counter_of_a_key_changes_with_local_and_pushed_writes() {
    let (mut replica, pushed) = (replica(1, &[2]), write_after(2, 5, &[]));
    let keys = [Key::placeholder(), pushed.key.clone()];
    let counters = |replica: &Replica| keys.each_ref().map(|key| replica.write_counter(key));
    let initial = counters(&replica);
    put(&mut replica, &Metadata::default(), 5);
    let after_put = counters(&replica);
    assert!(after_put[0] != initial[0] && after_put[1] == initial[1]);
    replica.deliver(batch(0, vec![pushed]));
    assert_ne!(counters(&replica)[1], initial[1]);
}

#[test]
fn a_renewed_replica_keeps_its_writes_and_continues_as_a_new_writer() {
    let mut replica = replica(1, &[]);
    let (old, _) = put(&mut replica, &Metadata::default(), 50);
    replica.renew(writer(1).generation.successor(0, 0));
    assert!(
        replica
            .admit(RequestScope::Any, &observing(&[old.id()]))
            .is_ok()
    );
    let (new, previous) = put(&mut replica, &Metadata::default(), 5);
    assert!(new.id().writer != old.id().writer && new.id().timestamp > old.id().timestamp);
    assert_eq!(previous, Timestamp::ZERO);
}
