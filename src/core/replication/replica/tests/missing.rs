//! Tests of which missing writes start a repair, and which are awaited.

use super::*;
use crate::core::testing::bootstrapped;

/// Returns member 1 with steady links to members 2, 3 and 4.
fn receiver() -> Replica {
    let mut replica = bootstrapped(1, &[2, 3, 4]);
    for n in 2..=4 {
        connect(&mut replica, n, Contact::Steady, 0);
    }
    replica
}

/// Delivers two heartbeats that member `n` has sent at `wall_ms`, with these writes.
fn report(replica: &mut Replica, n: u16, wall_ms: u64, applied: &[WriteId]) {
    let mut peer = bootstrapped(n, &[1]);
    for range_state in peer.range_states.iter_mut() {
        for id in applied {
            range_state.coverage.clock.raise(id.writer, id.timestamp);
        }
    }
    for _ in 0..2 {
        replica.receive_heartbeat(heartbeat(&peer, wall_ms), 20);
    }
}

/// Announces that member 2's write at 50 ms, which follows the one at `previous_ms`, is delayed.
fn announce(replica: &mut Replica, previous_ms: u64) {
    let arriving = ArrivingWrites {
        first: write_id(2, 50),
        previous_timestamp: Timestamp::from_ms(previous_ms),
    };
    replica.set_arriving(member(2), Some(arriving));
}

fn is_repair_due(replica: &mut Replica) -> bool {
    let request = replica.next_repair(20);
    let fail =
        |(_, request): (Member, RepairRequest)| replica.receive_repair(request.number, None, 20);
    request.map(fail).is_some()
}

#[test]
fn no_report_of_a_delayed_write_starts_a_repair_until_the_delay_or_the_link_ends() {
    let ends: [fn(&mut Replica); 2] = [
        |replica| replica.set_arriving(member(2), None),
        |replica| connect(replica, 2, Contact::Absent, 0),
    ];
    for end in ends {
        let mut replica = receiver();
        announce(&mut replica, 0);
        for n in [2, 3] {
            report(&mut replica, n, 900, &[write_id(2, 60)]);
        }
        assert!(!is_repair_due(&mut replica));
        end(&mut replica);
        assert!(is_repair_due(&mut replica));
    }
}

#[test]
fn a_write_before_the_delayed_ones_is_repaired_unless_it_is_buffered() {
    let mut replica = receiver();
    announce(&mut replica, 40);
    report(&mut replica, 2, 900, &[write_id(2, 60)]);
    assert!(is_repair_due(&mut replica));
    let cause = [write_id(3, 5)];
    replica.deliver(batch(0, vec![write_after(2, 30, &cause)]));
    assert!(is_repair_due(&mut replica));
    replica.deliver(batch(30, vec![write_after(2, 40, &cause)]));
    assert!(!is_repair_due(&mut replica));
}

#[test]
fn a_lost_write_of_another_writer_is_repaired_during_a_delay() {
    let mut replica = receiver();
    announce(&mut replica, 0);
    report(&mut replica, 3, 900, &[write_id(2, 60), write_id(3, 70)]);
    assert!(is_repair_due(&mut replica));
}

#[test]
fn buffered_writes_are_awaited_only_while_their_causes_are_on_their_way() {
    let mut replica = receiver();
    announce(&mut replica, 0);
    replica.deliver(batch(0, vec![write_after(4, 60, &[write_id(2, 50)])]));
    replica.deliver(batch(0, vec![write_after(3, 70, &[write_id(4, 60)])]));
    report(&mut replica, 3, 900, &[write_id(3, 70), write_id(4, 60)]);
    assert!(!is_repair_due(&mut replica));
    replica.set_arriving(member(2), None);
    assert!(is_repair_due(&mut replica), "no peer reports the cause");
}

#[test]
fn a_buffered_write_whose_cause_the_watermark_has_passed_is_repaired() {
    let mut replica = receiver();
    replica.deliver(batch(0, vec![write_after(2, 60, &[write_id(3, 5)])]));
    for range_state in replica.range_states.iter_mut() {
        let watermark = &mut range_state.coverage.watermark;
        watermark.raise(member(3), Timestamp::from_ms(10));
    }
    report(&mut replica, 2, 900, &[write_id(2, 60)]);
    assert!(is_repair_due(&mut replica));
}

#[test]
fn a_delayed_write_holds_the_closed_timestamp_back_and_is_applied() {
    let mut replica = receiver();
    announce(&mut replica, 0);
    replica.tick(20, wall(30_000));
    let delivery = replica.deliver(batch(0, vec![write_after(2, 50, &[])]));
    assert_eq!(delivery.ready.len(), 1);
    replica.set_arriving(member(2), None);
    replica.tick(20, wall(30_000));

    announce(&mut replica, 0);
    replica.tick(20, wall(40_000));
    assert_eq!(replica.closed_timestamp.ms(), 40_000, "too late to wait");
}

#[test]
fn a_write_that_a_nearer_peer_reports_first_is_awaited_while_it_may_be_in_flight() {
    let losses: [fn(&mut Replica); 4] = [
        |replica| report(replica, 2, 51, &[]),
        |replica| report(replica, 2, 45, &[write_id(2, 50)]),
        |replica| connect(replica, 2, Contact::Settling, 0),
        |replica| drop(replica.deliver(batch(50, vec![write_after(2, 60, &[])]))),
    ];
    for (at, show_loss) in losses.into_iter().enumerate() {
        let mut replica = receiver();
        report(&mut replica, 2, 40, &[]);
        report(&mut replica, 3, 900, &[write_id(2, 50)]);
        assert!(!is_repair_due(&mut replica));
        show_loss(&mut replica);
        assert!(is_repair_due(&mut replica), "case {at}");
    }
}
