//! Polls, leases and the limit on feeds.

use super::*;

#[test]
fn a_feed_sends_one_update_each_time_that_it_is_wanted_and_holds_back_no_other() {
    let mut owner = Owner::new();
    let feeds = ["", "k", "other"].map(|prefix| owner.open(prefix, &Cursor::default()).unwrap());
    let [slow, fast, other] = feeds;
    owner.want(&feeds);
    assert_eq!(owner.updates().len(), 3);
    owner.want(&[fast, other]);
    assert!(!owner.feeds.is_answer_due(owner.reader));
    owner.put("k", 1);
    assert!(owner.feeds.is_answer_due(owner.reader));
    let updated: Vec<FeedId> = owner.updates().into_iter().map(|(id, _)| id).collect();
    assert_eq!(updated, [fast]);
    owner.put("k", 2);
    assert_eq!(owner.updates(), []);
    assert_eq!(owner.drain(slow), ["k=2"]);
}

#[test]
fn a_response_is_bounded_and_the_remaining_feeds_come_next() {
    let mut owner = Owner::new();
    let large = Value::new(&"1".repeat(300_000)).unwrap();
    owner.apply(write("k", 1, Content::Value(large)));
    let feeds = [(); 3].map(|()| owner.open("", &Cursor::default()).unwrap());
    owner.want(&feeds);
    assert_eq!(owner.updates().len(), 2);
    assert_eq!(owner.updates()[0].0, feeds[2]);
}

#[test]
fn a_poll_without_updates_is_answered_after_a_second() {
    let mut owner = Owner::new();
    owner.want(&[]);
    (1..1_000 / PULSE_MS).for_each(|_| owner.feeds.pulse());
    assert!(!owner.feeds.is_answer_due(owner.reader));
    owner.feeds.pulse();
    assert!(owner.feeds.is_answer_due(owner.reader));
}

#[test]
fn an_unclaimed_feed_and_a_silent_reader_are_dropped_but_the_feed_of_a_slow_client_stays() {
    let mut owner = Owner::new();
    let [slow, unclaimed] = [(); 2].map(|()| owner.open("", &Cursor::default()).unwrap());
    owner.batch(slow);
    for _ in 0..30 {
        owner.want(&[]);
        owner.second();
    }
    assert_eq!(owner.next(unclaimed), Some(FeedUpdate::Ended));
    assert!(owner.batch(slow).checkpoint.is_some());
    (0..11).for_each(|_| owner.second());
    assert!(owner.feeds.is_idle());
    let poll = owner.next_poll();
    assert_eq!(owner.feeds.poll(&poll), None);
}

#[test]
fn a_closed_feed_makes_room_for_another() {
    let mut owner = Owner::new();
    let start = Cursor::default();
    let feeds: Vec<FeedId> = (0..LIMITS.feeds)
        .map(|_| owner.open("k", &start).unwrap())
        .collect();
    assert_eq!(owner.open("", &start), Err(OpenError::Full));
    let poll = FeedPoll {
        closed: feeds[1..].to_vec(),
        ..owner.next_poll()
    };
    owner.feeds.poll(&poll);
    assert!(owner.open("", &start).is_ok());
    owner.drain(feeds[0]);
    owner.put("k", 1);
    assert_eq!(
        owner.drain(feeds[0]),
        ["k=1"],
        "its prefix is still followed"
    );
}

#[test]
fn no_feed_opens_without_a_key_index_or_a_shard() {
    let mut owner = Owner::new();
    let unindexed = (owner.feeds).open(query(""), &Cursor::default(), &Store::default());
    assert_eq!(unindexed, Err(OpenError::NotReady));
    owner.change_progress(|progress| progress.writer = None);
    assert_eq!(owner.open("", &Cursor::default()), Err(OpenError::NotReady));
}

#[test]
fn polls_may_overtake_each_other_but_none_counts_twice() {
    let mut owner = Owner::new();
    let polls = [owner.next_poll(), owner.next_poll(), owner.next_poll()];
    let accepted = [1, 1, 2, 0, 0, 2].map(|at| owner.feeds.poll(&polls[at]).is_some());
    assert_eq!(accepted, [true, false, true, true, false, false]);
}
