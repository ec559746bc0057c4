//! Tests that a node stops waiting for a member after a long downtime, or when it holds too many
//! tombstones.

use super::*;

const FORGET_AFTER_MS: u64 = 60_000;
/// A time by which every member that went down at the start has been down for `FORGET_AFTER_MS`.
const OVERDUE: Millis = FORGET_AFTER_MS + 4_000;

/// Returns node 1 as it is 20 s after its start. The nodes in `others` went down within the first 4
/// s. The nodes in `returned` have just restarted and are up again.
fn after_outage(others: &[u8], returned: &[u8]) -> Membership {
    let config = MembershipConfig {
        forget_after_ms: FORGET_AFTER_MS,
        ..CONFIG
    };
    let mut node = node_with(config, 1);
    for number in others {
        meet(&mut node, *number, 1_000, 0);
    }
    cut_off(&mut node, others, 0);
    node.set_bootstrapped(true);
    run(&mut node, 20_000);
    for number in returned {
        meet(&mut node, *number, 2_000, 20_000);
    }
    node
}

fn decisions(effects: &[MembershipEffect]) -> Vec<(Address, ForgetReason)> {
    let decision = |event| match event {
        MembershipEvent::ForgottenLocally(address, reason) => Some((address, reason)),
        _ => None,
    };
    events(effects).into_iter().filter_map(decision).collect()
}

/// Returns the members that `node` forgets at `now` because of their downtime.
fn forgets_by_age(node: &mut Membership, now: Millis) -> Vec<Address> {
    let decisions = decisions(&node.forget_overdue(now, now));
    assert!(decisions.iter().all(|(_, why)| *why == ForgetReason::Age));
    decisions.into_iter().map(|(address, _)| address).collect()
}

/// Returns the members that `node` forgets at `now` because of the tombstone limit.
fn forgets_at_limit(node: &mut Membership, over_limit_ms: Millis, now: Millis) -> Vec<Address> {
    let decisions = decisions(&node.forget_down_members(over_limit_ms, now, now));
    assert!(
        decisions
            .iter()
            .all(|(_, why)| *why == ForgetReason::TombstoneLimit)
    );
    decisions.into_iter().map(|(address, _)| address).collect()
}

/// Asserts that `node` forgets no member, whether for a long downtime or for too many tombstones.
/// In the second case, `node` must log `blocker` as the reason.
fn assert_blocked(node: &mut Membership, blocker: ForgetBlocker) {
    let now = 10 * FORGET_AFTER_MS;
    let effects = node.forget_down_members(now, now, now);
    assert_eq!(events(&effects), [MembershipEvent::ForgetBlocked(blocker)]);
    assert_eq!(forgets_by_age(node, now), []);
}

#[test]
fn a_member_is_forgotten_once_it_has_been_down_for_the_configured_time() {
    let mut node = after_outage(&[2, 3], &[3]);
    assert_eq!(forgets_by_age(&mut node, FORGET_AFTER_MS), []);
    assert_eq!(forgets_by_age(&mut node, OVERDUE), view(&[2]));
    assert_eq!(members(&node), view(&[1, 3]));
}

#[test]
fn a_configured_time_of_zero_disables_forgetting_by_age() {
    let mut node = after_outage(&[2, 3], &[3]);
    node.config.forget_after_ms = 0;
    assert_eq!(forgets_by_age(&mut node, 1_000_000), []);
}

#[test]
fn a_member_that_was_never_seen_is_forgotten_for_room_but_not_by_age() {
    let mut node = after_outage(&[2], &[2]);
    let mut theirs = cluster(2, 2_000);
    theirs.record_generation(Member::new(address(3)), Generation::UNKNOWN);
    merge(&mut node, identity(2, 2_000), &theirs, 20_000, 20_000);
    assert_eq!(forgets_by_age(&mut node, 1_000_000), []);
    node.forget_down_members(1_000_000, 1_000_000, 1_000_000);
    assert_eq!(members(&node), view(&[1, 2]));
}

#[test]
fn the_smaller_side_of_a_partition_forgets_no_member() {
    assert_blocked(&mut after_outage(&[2, 3], &[]), ForgetBlocker::Minority);
}

#[test]
fn of_two_equal_sides_only_the_one_with_the_lowest_address_forgets_the_other_by_age() {
    let mut with_lowest = after_outage(&[2, 3, 4], &[2]);
    assert_eq!(forgets_by_age(&mut with_lowest, OVERDUE), view(&[3, 4]));
    assert_eq!(
        forgets_by_age(&mut after_outage(&[0, 2, 3], &[2]), OVERDUE),
        []
    );
}

#[test]
fn at_the_tombstone_limit_either_half_forgets_the_other() {
    for down in [[0, 3], [3, 4]] {
        let mut node = after_outage(&[2, down[0], down[1]], &[2]);
        assert_eq!(forgets_by_age(&mut node, 25_000), []);
        assert_eq!(forgets_at_limit(&mut node, 5_000, 25_000), view(&down));
    }
}

#[test]
fn a_member_that_is_up_is_not_forgotten_automatically_even_if_it_is_removed() {
    let mut node = after_outage(&[2, 3], &[2, 3]);
    node.remove(address(3), 20_000, 20_000);
    assert_blocked(&mut node, ForgetBlocker::NoMemberDown);
}

#[test]
fn a_node_that_is_removed_forgotten_leaving_or_bootstrapping_forgets_no_member() {
    let changes: [fn(&mut Membership); 4] = [
        |node| drop(node.remove(address(1), 20_000, 20_000)),
        |node| drop(node.forget(address(1), 20_000, 20_000)),
        Membership::leave,
        |node| node.set_bootstrapped(false),
    ];
    for change in changes {
        let mut node = after_outage(&[2, 3, 4], &[3, 4]);
        change(&mut node);
        assert_blocked(&mut node, ForgetBlocker::Minority);
    }
}

#[test]
fn a_node_waits_five_seconds_longer_for_each_lower_address_that_is_up() {
    let mut node = after_outage(&[0, 2], &[0]);
    assert_eq!(forgets_by_age(&mut node, FORGET_AFTER_MS + 5_000), []);
    assert_eq!(forgets_by_age(&mut node, OVERDUE + 5_000), view(&[2]));

    let mut node = after_outage(&[0, 2], &[0]);
    assert_eq!(forgets_at_limit(&mut node, 9_999, 20_000), []);
    assert_eq!(forgets_at_limit(&mut node, 10_000, 20_000), view(&[2]));
}

#[test]
fn at_the_tombstone_limit_all_members_that_are_down_are_forgotten_together() {
    let mut node = after_outage(&[2, 3, 4, 5], &[2]);
    cut_off(&mut node, &[2], 20_000);
    run(&mut node, 40_000);
    for number in [4, 5] {
        meet(&mut node, number, 2_000, 40_000);
    }
    assert_eq!(forgets_at_limit(&mut node, 4_999, 40_000), []);
    assert_eq!(forgets_at_limit(&mut node, 5_000, 40_000), view(&[2, 3]));
}

#[test]
fn at_the_tombstone_limit_a_member_still_gets_five_seconds_to_restart() {
    let mut node = after_outage(&[2, 3], &[2]);
    let mut theirs = cluster(2, 2_000);
    theirs.record_generation(Member::new(address(3)), generation(20_000));
    merge(&mut node, identity(2, 2_000), &theirs, 20_000, 20_000);
    assert_eq!(forgets_at_limit(&mut node, 60_000, 24_999), []);
    assert_eq!(forgets_at_limit(&mut node, 60_000, 25_000), view(&[3]));
}

#[test]
fn a_member_is_away_until_it_returns_moves_or_is_forgotten_by_an_operator() {
    let endings: [fn(&mut Membership); 3] = [
        |node| drop(meet(node, 2, 2 * OVERDUE, OVERDUE)),
        |node| {
            node.previous_identity = Some((Member::new(address(2)), generation(1_000)));
            (node.cluster).record_generation(Member::new(address(1)), generation(2 * OVERDUE));
            node.check_address_change(OVERDUE, 2 * OVERDUE);
        },
        // The operator's node has a slow clock.
        |node| drop(node.forget(address(2), OVERDUE, 1)),
    ];
    for end in endings {
        let mut node = after_outage(&[2, 3], &[3]);
        forgets_by_age(&mut node, OVERDUE);
        let mut elsewhere = node.cluster().clone();
        assert!(elsewhere.away_members().eq([Member::new(address(2))]));
        end(&mut node);
        elsewhere.merge(node.cluster());
        assert_eq!(elsewhere.away_members().count(), 0);
    }
}
