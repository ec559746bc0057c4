//! Tests of the decisions and the order within single events.

use std::collections::VecDeque;

use super::bootstrapped;
use crate::core::replica::durability::persistence::{DiskRoom, SyncPolicy};
use crate::core::replica::{Observation, Replica, ReplicaEffect, ReplicaEvent, ReplicaOptions};
use crate::core::testing::{CONFIG, FixedClocks, NoReplies, batch, replica, write_after};
use crate::core::wire::PushRefusal;

const NOW: u64 = 1_000;

/// Returns all effects of an event, at a node whose gate has no requests.
fn pass(replica: &mut Replica, event: ReplicaEvent<NoReplies>) -> Vec<ReplicaEffect<NoReplies>> {
    let mut effects = VecDeque::new();
    replica.handle(event, &FixedClocks::at(NOW), &mut effects);
    let follow = |effect| match effect {
        ReplicaEffect::NotifyGate(_, rest) => pass(replica, ReplicaEvent::GateNotified(rest)),
        other => vec![other],
    };
    effects.into_iter().flat_map(follow).collect()
}

/// Pushes a write of this millisecond. Returns the acknowledged millisecond, or the refusal.
fn push(replica: &mut Replica, ms: u64, has_room: bool) -> Result<u64, PushRefusal> {
    let event = ReplicaEvent::Pushed {
        batch: batch(0, vec![write_after(2, ms, &[])]),
        has_room,
        reply: (),
    };
    match pass(replica, event)[..] {
        [ReplicaEffect::RefusePush(refusal, ())] => {
            assert!(replica.slots.iter().all(|it| it.coverage.clock.is_empty()));
            Err(refusal)
        }
        [_, ReplicaEffect::AcknowledgePush(upto, ())] => Ok(upto.ms()),
        ref other => panic!("expected one answer, got {other:?}"),
    }
}

fn with_disk() -> Replica {
    let options = ReplicaOptions {
        sync: Some(SyncPolicy::Always),
        ..ReplicaOptions::default()
    };
    bootstrapped(1, &[2]).with_options(options, 0)
}

#[test]
fn a_starting_or_serving_replica_takes_a_push_if_it_has_room() {
    for mut node in [replica(1, &[2]), bootstrapped(1, &[2]), with_disk()] {
        assert_eq!(push(&mut node, 5, false), Err(PushRefusal::Overloaded));
        assert_eq!(push(&mut node, 5, true), Ok(5));
    }
}

#[test]
fn a_removed_or_stopping_replica_refuses_a_push_whatever_its_room() {
    let mut removed = bootstrapped(1, &[2]);
    removed.lifecycle.set_removed(true);
    let mut stopping = bootstrapped(1, &[2]);
    pass(&mut stopping, ReplicaEvent::Stopping);
    for mut node in [removed, stopping] {
        let answers = [false, true].map(|has_room| push(&mut node, 5, has_room));
        assert_eq!(answers, [Err(PushRefusal::NotServing); 2]);
    }
}

#[test]
fn a_full_disk_refuses_a_pushed_value() {
    let mut node = with_disk();
    node.disk.as_mut().unwrap().set_room(DiskRoom {
        for_clients: 0,
        for_peers: 0,
    });
    assert_eq!(push(&mut node, 5, true), Err(PushRefusal::Overloaded));
}

#[test]
fn timestamps_are_reported_as_ahead_only_beyond_the_tolerated_drift() {
    let limit_ms = CONFIG.max_drift_ms;
    for (lead_ms, expected) in [(limit_ms, None), (limit_ms + 1, Some(limit_ms + 1))] {
        let mut node = bootstrapped(1, &[2]);
        push(&mut node, NOW + lead_ms, true).unwrap();
        let effects = pass(&mut node, ReplicaEvent::Tick);
        let reported = effects.iter().find_map(|effect| match effect {
            ReplicaEffect::Report(Observation::Ticked(tick)) => Some(tick.timestamps_ahead_ms),
            _ => None,
        });
        assert_eq!(reported, Some(expected));
    }
}

#[test]
fn events_and_effects_are_cheap_to_move() {
    let sizes = [
        size_of::<ReplicaEvent<NoReplies>>(),
        size_of::<ReplicaEffect<NoReplies>>(),
    ];
    assert!(sizes.iter().all(|bytes| *bytes <= 128), "{sizes:?}");
}
