//! The copies for which a reply waits.

use super::fixture::{Home, LAG_MS, addresses, voter};
use crate::core::id::ShardId;
use crate::core::id::timestamp::Timestamp;
use crate::core::redis::confirmations::{InDoubt, ShardMask};
use crate::core::wire::election::Voter;

fn mask(shard: u32) -> ShardMask {
    let mut mask = ShardMask::default();
    mask.insert(ShardId(shard));
    mask
}

#[test]
fn a_write_is_confirmed_once_every_member_has_it() {
    let mut home = Home::of_three();
    let shown = home.show(1, 5);
    home.answer(2);
    assert!(!home.covers(&shown));
    home.answer(3);
    assert!(home.covers(&shown));
    assert!(home.show(1, 5).is_empty() && home.asked().is_empty());
}

#[test]
fn the_writes_during_one_request_share_the_next() {
    let mut home = Home::of_three();
    let [first, second, third] = [5, 6, 7].map(|ms| home.show(1, ms));
    for node in [2, 3] {
        home.answer(node);
    }
    assert!(home.covers(&first) && !home.covers(&second));
    for node in [2, 3] {
        home.answer(node);
    }
    assert!(home.covers(&third) && home.asked().is_empty());
}

#[test]
fn an_answer_from_another_run_or_term_confirms_nothing() {
    let mut home = Home::of_three();
    let shown = home.show(1, 5);
    home.answer(2);
    let (term, number) = home.take_request(3).id;
    let restarted = Voter {
        run: voter(3).run.next(),
        ..voter(3)
    };
    home.confirmations.confirm(restarted, (term, number), 0);
    home.confirmations.confirm(voter(3), (term - 1, number), 0);
    assert!(!home.covers(&shown));
    assert_eq!(home.confirmations.requests_before(1).len(), 1);
}

#[test]
fn a_reply_does_not_wait_for_the_writes_of_other_sites() {
    let mut home = Home::of_three();
    assert!(home.show(9, 5).is_empty() && home.asked().is_empty());
}

#[test]
fn only_the_owners_of_a_shard_confirm_its_writes_except_during_a_reshard() {
    for (is_resharding, asked) in [(false, &[4][..]), (true, &[3, 4])] {
        let mut home = Home::of_two_shards();
        home.facts.is_resharding = is_resharding;
        home.review();
        home.show(2, 5);
        assert_eq!(home.asked(), addresses(asked));
        assert_eq!(home.take_request(4).holders, addresses(&[2]));
    }
}

#[test]
fn a_reply_does_not_wait_for_a_shard_that_it_has_not_used() {
    let mut home = Home::of_two_shards();
    let history = home.history(2, 5);
    let mut shown = |shard| home.confirmations.await_shown(&history, mask(shard), 0);
    assert!(shown(0).unwrap().is_empty());
    assert_eq!(shown(1).unwrap(), history);
}

#[test]
fn the_writes_of_an_earlier_term_are_unconfirmed_until_the_members_have_them() {
    let mut home = Home::of_three();
    let inherited = home.history(3, 5);
    home.confirmations.inherit(&inherited, voter(3));
    home.review();
    assert!(!home.covers(&inherited));
    home.answer(2);
    assert!(home.covers(&inherited));
}

#[test]
fn the_failure_of_a_serving_owner_drops_its_unconfirmed_writes_and_puts_its_shard_in_doubt() {
    let mut home = Home::of_two_shards();
    home.show(2, 5);
    home.answer(4);
    let (writer, _) = home.show(2, 6).iter().next().unwrap();
    home.facts.prompt.remove(&voter(2));
    home.facts.members.remove(&voter(2));
    home.facts.serving = addresses(&[1, 4]);
    let advice = home.pass(LAG_MS);
    assert_eq!(advice.dropped, [(writer, Timestamp::from_ms(5))].into());

    let history = home.history(2, 5);
    let mut shown = |shard, began_at| {
        let result = (home.confirmations).await_shown(&history, mask(shard), began_at);
        result.map(drop)
    };
    assert_eq!(shown(1, 0), Err(InDoubt));
    assert_eq!(shown(0, 0), Ok(()));
    assert_eq!(shown(1, LAG_MS + 1), Ok(()));
}

#[test]
fn the_planned_stop_of_a_serving_owner_puts_nothing_in_doubt() {
    let mut home = Home::of_two_shards();
    let shown = home.show(2, 5);
    home.answer(4);
    home.facts.prompt.remove(&voter(2));
    home.facts.members.remove(&voter(2));
    home.facts.stopping = addresses(&[2]);
    home.facts.serving = addresses(&[1, 4]);
    assert!(home.pass(LAG_MS).dropped.is_empty());
    assert!(home.confirmations.await_shown(&shown, mask(1), 0).is_ok());
}
