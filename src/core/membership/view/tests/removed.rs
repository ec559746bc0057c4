//! Who was taken out of the view by an operator, and back.

use super::*;

#[test]
fn a_removed_member_stays_out_though_alive_until_it_restarts() {
    let mut node = node(2);
    let mut peer = swim(2, 1_000);
    meet(&mut node, &mut peer, 0);
    let (outcome, effects) = node.remove(address(2), 1, 5_000);
    assert_eq!(outcome, RemoveOutcome::Removed);
    assert_eq!(events(&effects), [MembershipEvent::Removed(address(2))]);
    assert_eq!(known(&effects).links, [(address(2), true)]);
    meet(&mut node, &mut peer, 2);
    assert_eq!(node.view(), view(&[1]));
    assert_eq!(
        node.remove(address(2), 3, 5_001).0,
        RemoveOutcome::NotInView
    );
    let effects = meet(&mut node, &mut swim(2, 2_000), 4);
    assert_eq!(events(&effects), [MembershipEvent::Readmitted(address(2))]);
    assert_eq!(node.view(), view(&[1, 2]));
}

#[test]
fn a_put_takes_back_even_where_the_wall_clock_is_behind() {
    let mut node = node(2);
    meet(&mut node, &mut swim(2, 1_000), 0);
    node.remove(address(2), 1, 5_000);
    let (outcome, effects) = node.add(address(2), 2, 4_000);
    assert_eq!(outcome, AddOutcome::Added);
    assert_eq!(events(&effects), [MembershipEvent::Readmitted(address(2))]);
    assert_eq!(node.view(), view(&[1, 2]));
    assert_eq!(node.add(address(2), 3, 4_000).0, AddOutcome::AlreadyPresent);
}

#[test]
fn the_latest_word_about_a_member_holds_whatever_the_order_in_which_it_arrives() {
    let member = Member::new(address(2));
    let marked = |ms, removed| {
        let mut theirs = cluster(3, 1_000);
        theirs.set_removal_mark(member, generation(1_000), removed, ms);
        theirs
    };
    let marks = [marked(10, true), marked(30, false), marked(20, true)];
    for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0]] {
        let mut node = node(3);
        meet(&mut node, &mut swim(2, 1_000), 0);
        for index in order {
            node.merge_peer_state(stranger(3, 1_000), &marks[index], 0, 0);
        }
        assert!(node.view().contains(&address(2)), "{order:?}");
        node.merge_peer_state(stranger(3, 1_000), &marked(31, true), 0, 0);
        assert!(!node.view().contains(&address(2)), "{order:?}");
    }
}

#[test]
fn a_node_removes_itself_and_takes_itself_back() {
    let mut node = node(1);
    assert_eq!(node.add(address(1), 0, 1).0, AddOutcome::AlreadyPresent);
    let (outcome, effects) = node.remove(address(1), 0, 1);
    assert_eq!(outcome, RemoveOutcome::Removed);
    assert_eq!(events(&effects), [MembershipEvent::Removed(address(1))]);
    let known = known(&effects);
    assert!(known.removed && known.view.is_empty());
    assert_eq!(node.remove(address(1), 1, 1).0, RemoveOutcome::NotInView);
    assert_eq!(node.add(address(1), 2, 1).0, AddOutcome::Added);
    assert_eq!(node.view(), view(&[1]));
}
