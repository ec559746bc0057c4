//! Removing members from the view, and adding them back.

use super::*;

#[test]
fn a_running_member_stays_removed_until_it_restarts() {
    let mut node = node(2);
    meet(&mut node, 2, 1_000, 0);
    let (outcome, effects) = node.remove(address(2), 1, 5_000);
    assert_eq!(outcome, RemoveOutcome::Removed);
    assert_eq!(events(&effects), [MembershipEvent::Removed(address(2))]);
    assert_eq!(published(&effects).links, [(address(2), true)]);
    meet(&mut node, 2, 1_000, 2);
    assert_eq!(node.view(), view(&[1]));
    assert_eq!(
        node.remove(address(2), 3, 5_001).0,
        RemoveOutcome::NotInView
    );
    let effects = meet(&mut node, 2, 2_000, 4);
    assert_eq!(events(&effects), [MembershipEvent::Readmitted(address(2))]);
    assert_eq!(node.view(), view(&[1, 2]));
}

#[test]
fn adding_lifts_a_removal_even_if_the_wall_clock_is_behind() {
    let mut node = node(2);
    meet(&mut node, 2, 1_000, 0);
    node.remove(address(2), 1, 5_000);
    let (outcome, effects) = node.add(address(2), 2, 4_000);
    assert_eq!(outcome, AddOutcome::Added);
    assert_eq!(events(&effects), [MembershipEvent::Readmitted(address(2))]);
    assert_eq!(node.view(), view(&[1, 2]));
    assert_eq!(node.add(address(2), 3, 4_000).0, AddOutcome::AlreadyPresent);
}

#[test]
fn the_latest_mark_wins_regardless_of_arrival_order() {
    let member = Member::new(address(2));
    let marked = |ms, removed| {
        let mut theirs = cluster(3, 1_000);
        theirs.set_removal_mark(member, generation(1_000), removed, ms);
        theirs
    };
    let marks = [marked(10, true), marked(30, false), marked(20, true)];
    for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0]] {
        let mut node = node(3);
        meet(&mut node, 2, 1_000, 0);
        for index in order {
            merge(&mut node, identity(3, 1_000), &marks[index], 0, 0);
        }
        assert!(node.view().contains(&address(2)), "{order:?}");
        merge(&mut node, identity(3, 1_000), &marked(31, true), 0, 0);
        assert!(!node.view().contains(&address(2)), "{order:?}");
    }
}

#[test]
fn a_node_can_remove_itself_and_add_itself_back() {
    let mut node = node(1);
    assert_eq!(node.add(address(1), 0, 1).0, AddOutcome::AlreadyPresent);
    let (outcome, effects) = node.remove(address(1), 0, 1);
    assert_eq!(outcome, RemoveOutcome::Removed);
    assert_eq!(events(&effects), [MembershipEvent::Removed(address(1))]);
    let published = published(&effects);
    assert!(published.removed && published.view.is_empty());
    assert_eq!(node.remove(address(1), 1, 1).0, RemoveOutcome::NotInView);
    assert_eq!(node.add(address(1), 2, 1).0, AddOutcome::Added);
    assert_eq!(node.view(), view(&[1]));
}

#[test]
fn the_removal_of_a_member_that_was_never_seen_ends_when_it_starts() {
    let mut node = node(2);
    node.remove(address(2), 0, 5_000);
    run(&mut node, 5_000);
    assert_eq!(node.snapshot().links, [(address(2), true)]);
    meet(&mut node, 2, 1, 5_000);
    assert_eq!(
        node.view(),
        view(&[1, 2]),
        "its first generation is not marked"
    );
}

#[test]
fn adding_a_present_member_overrides_an_earlier_removal_that_arrives_later() {
    let mut node = node(2);
    meet(&mut node, 2, 1_000, 0);
    assert_eq!(node.add(address(2), 1, 5_001).0, AddOutcome::AlreadyPresent);
    for (removed_at, expected) in [(5_000, view(&[1, 2])), (5_002, view(&[1]))] {
        let mut theirs = cluster(2, 1_000);
        theirs.set_removal_mark(Member::new(address(2)), generation(1_000), true, removed_at);
        merge(&mut node, identity(2, 1_000), &theirs, 2, 2);
        assert_eq!(node.view(), expected);
    }
}

#[test]
fn a_removal_of_an_earlier_generation_does_not_apply_after_a_restart() {
    for (marked_ms, is_removed) in [(999, false), (1_000, true)] {
        let mut node = node(2);
        let mut theirs = cluster(2, 1_000);
        theirs.set_removal_mark(Member::new(address(1)), generation(marked_ms), true, 1);
        merge(&mut node, identity(2, 1_000), &theirs, 1, 1);
        assert_eq!(node.snapshot().removed, is_removed);
    }
}
