use super::*;
use crate::core::testing::member;

const DRIFT_MS: u64 = 60_000;
const DAY_MS: u64 = 86_400_000;
/// The true wall time when the monotonic clock reads zero.
const EPOCH_MS: u64 = 100 * DAY_MS;

/// Records one heartbeat each from members 2, 3 and so on. `clocks` lists the wall clock of each
/// member at monotonic time zero.
fn record_peers(vote: &mut ClockVote, clocks: &[u64], now: Millis) {
    for (n, clock) in (2..).zip(clocks) {
        vote.record(member(n), clock + now, now);
    }
}

/// Asks `vote` which wall time a node should use at monotonic time `now`. Returns that time and how
/// well the other members' clocks support it. Both the node's clock `own` and the returned time are
/// given as of monotonic time zero, so tests can compare them with constants.
fn read(vote: &mut ClockVote, own: u64, now: Millis) -> (u64, TimeSupport) {
    let wall = vote.read(own + now, now);
    (wall.ms - now, wall.support)
}

/// Returns the `ClockVote` of a node whose wall clock agrees with those of its two peers.
fn confirmed() -> ClockVote {
    let mut vote = ClockVote::new(DRIFT_MS, 3, 0);
    record_peers(&mut vote, &[EPOCH_MS, EPOCH_MS], 0);
    assert_eq!(
        read(&mut vote, EPOCH_MS, 0),
        (EPOCH_MS, TimeSupport::Majority)
    );
    vote
}

#[test]
fn a_single_node_follows_its_clock_without_waiting() {
    let mut vote = ClockVote::new(DRIFT_MS, 1, 0);
    for own in [EPOCH_MS, EPOCH_MS + DAY_MS] {
        assert_eq!(read(&mut vote, own, 0), (own, TimeSupport::Majority));
    }
}

#[test]
fn a_majority_overrules_a_clock_that_jumps_in_either_direction() {
    for own in [EPOCH_MS + DAY_MS, EPOCH_MS - DAY_MS] {
        let mut vote = confirmed();
        assert_eq!(read(&mut vote, own, 10), (EPOCH_MS, TimeSupport::Pending));
        record_peers(&mut vote, &[EPOCH_MS], 20);
        assert_eq!(read(&mut vote, own, 20), (EPOCH_MS, TimeSupport::Pending));
        record_peers(&mut vote, &[EPOCH_MS, EPOCH_MS + 7], 30);
        assert_eq!(read(&mut vote, own, 30), (EPOCH_MS, TimeSupport::Majority));
        let ahead_ms = vote.read(own + 30, 30).overruled_by_ms();
        assert_eq!(ahead_ms.unsigned_abs(), DAY_MS);
    }
}

#[test]
fn a_minority_and_a_small_difference_overrule_nothing() {
    for peers in [[EPOCH_MS, EPOCH_MS + DAY_MS], [EPOCH_MS + DRIFT_MS; 2]] {
        let mut vote = confirmed();
        record_peers(&mut vote, &peers, 10);
        assert_eq!(
            read(&mut vote, EPOCH_MS, 10),
            (EPOCH_MS, TimeSupport::Majority)
        );
    }
}

#[test]
fn clocks_that_jump_together_are_trusted() {
    let (mut vote, later) = (confirmed(), EPOCH_MS + DAY_MS);
    assert_eq!(read(&mut vote, later, 10).1, TimeSupport::Pending);
    record_peers(&mut vote, &[later], 20);
    assert_eq!(read(&mut vote, later, 20), (later, TimeSupport::Majority));
}

#[test]
fn without_heartbeats_the_local_clock_is_trusted_after_half_a_second() {
    let mut vote = ClockVote::new(DRIFT_MS, 3, 0);
    assert_eq!(read(&mut vote, EPOCH_MS, 499).1, TimeSupport::Pending);
    assert_eq!(vote.pending_until(), Some(500));
    assert_eq!(
        read(&mut vote, EPOCH_MS, 500),
        (EPOCH_MS, TimeSupport::OwnClock)
    );
    assert_eq!(vote.pending_until(), None);
}

#[test]
fn delayed_heartbeats_do_not_set_the_time_back_but_corrected_clocks_do() {
    let (mut vote, earlier) = (confirmed(), EPOCH_MS - 2 * DRIFT_MS);
    record_peers(&mut vote, &[earlier; 2], 200_000);
    assert_eq!(read(&mut vote, EPOCH_MS, 200_000).0, EPOCH_MS);
    record_peers(&mut vote, &[earlier; 2], 201_000);
    assert_eq!(read(&mut vote, EPOCH_MS, 201_000).0, earlier);
}

#[test]
fn a_node_that_is_not_a_member_has_no_vote() {
    let mut vote = confirmed();
    record_peers(&mut vote, &[EPOCH_MS + DAY_MS; 2], 10);
    vote.set_members(&[1, 2].map(member), 10);
    assert_eq!(
        read(&mut vote, EPOCH_MS, 10),
        (EPOCH_MS, TimeSupport::OwnClock)
    );
}
