//! The checks of counters and sets: the smallest run that fails each, and correct runs close to it.

use causet::checker::merges::MergeAction::{Add, Get, Increment, Remove};
use causet::checker::merges::MergeKind::{
    Divergence, DoubledIncrement, LostIncrement, LostMember, ReturnedMember, StaleRead, ThinAir,
};
use causet::checker::merges::MergeOutcome::{Refused, Served, Unknown};
use causet::checker::merges::MergedValue::{Absent, Count, Members, Other};
use causet::checker::merges::{
    MergeAction, MergeChecker, MergeKind, MergeOutcome, MergedValue, Past,
};

/// A run with the counter `n` and the set `s`.
struct Run(MergeChecker);

impl Run {
    fn new() -> Self {
        Self(MergeChecker::new(&["n".into()], &["s".into()]))
    }

    fn send(
        &mut self,
        key: &str,
        action: MergeAction,
        past: &Past,
        outcome: &MergeOutcome,
    ) -> Past {
        let started = self.0.start(key, action, past.clone());
        self.0.finish(started, "A", outcome).unwrap_or_default()
    }

    fn increment(&mut self, id: Option<&str>, past: &Past, outcome: &MergeOutcome) -> Past {
        let id = id.map(str::to_owned);
        self.send("n", Increment { id }, past, outcome)
    }

    fn add(&mut self, member: &str, past: &Past) -> Past {
        self.send("s", Add(member.into()), past, &Served(None))
    }

    fn read(&mut self, key: &str, past: &Past, value: MergedValue) -> Past {
        self.send(key, Get, past, &Served(Some(value)))
    }

    fn end(&mut self, key: &str, value: MergedValue) {
        self.0.check_final(key, &[("A".into(), value)]);
    }

    /// Asserts the kinds of all violations so far.
    #[track_caller]
    fn expect(&self, kinds: &[MergeKind]) {
        let report = self.0.report();
        assert!(report.violations.keys().eq(kinds), "{report}");
    }
}

fn fresh() -> Past {
    Past::default()
}

fn count(value: u64) -> MergeOutcome {
    Served(Some(Count(value)))
}

fn set(members: &[&str]) -> MergedValue {
    Members(members.iter().map(ToString::to_string).collect())
}

#[test]
fn a_counter_ends_between_its_acknowledged_and_its_unrefused_increments() {
    let verdicts: [&[MergeKind]; 5] = [
        &[LostIncrement],
        &[LostIncrement],
        &[],
        &[],
        &[DoubledIncrement],
    ];
    for (value, expected) in (0..).zip(verdicts) {
        let mut run = Run::new();
        for outcome in [count(1), count(1), Unknown, Refused] {
            run.increment(None, &fresh(), &outcome);
        }
        run.end("n", Count(value));
        run.expect(expected);
    }
}

#[test]
fn an_increment_without_a_response_must_stay_once_it_was_read() {
    let mut run = Run::new();
    run.increment(None, &fresh(), &Unknown);
    run.read("n", &fresh(), Count(1));
    run.read("n", &fresh(), Absent);
    run.expect(&[]);
    run.end("n", Absent);
    run.expect(&[LostIncrement]);
}

#[test]
fn increments_with_one_id_count_once_whatever_their_outcomes() {
    let mut run = Run::new();
    run.increment(Some("a"), &fresh(), &Refused);
    run.increment(Some("a"), &fresh(), &Unknown);
    let seen = run.read("n", &fresh(), Count(1));
    let seen = run.increment(Some("a"), &seen, &count(1));
    run.increment(Some("a"), &seen, &Refused);
    run.increment(Some("a"), &seen, &count(1));
    run.end("n", Count(1));
    run.expect(&[]);
    run.increment(Some("a"), &seen, &count(2));
    run.expect(&[DoubledIncrement]);
}

#[test]
fn a_read_may_show_an_increment_that_is_in_flight() {
    let mut run = Run::new();
    let started = run.0.start("n", Increment { id: None }, fresh());
    run.read("n", &fresh(), Count(1));
    run.0.finish(started, "B", &count(1));
    run.expect(&[]);
}

#[test]
fn an_increment_must_exceed_what_its_session_has_seen() {
    let mut run = Run::new();
    let seen = run.increment(None, &fresh(), &count(1));
    run.increment(None, &seen, &count(1));
    run.expect(&[StaleRead]);
}

#[test]
fn a_request_with_two_sessions_must_show_what_either_has_seen() {
    for (key, value) in [("n", Absent), ("s", Absent)] {
        let mut run = Run::new();
        let mut both = run.increment(None, &fresh(), &count(1));
        both.join(&run.add("a", &fresh()));
        run.read(key, &both, value);
        run.expect(&[StaleRead]);
    }
}

#[test]
fn the_reader_of_a_member_inherits_the_past_of_its_addition() {
    let mut run = Run::new();
    let writer = run.increment(None, &fresh(), &count(1));
    run.send("s", Add("a".into()), &writer, &Unknown);
    let reader = run.read("s", &fresh(), set(&["a"]));
    run.expect(&[]);
    run.read("n", &reader, Absent);
    run.expect(&[StaleRead]);
}

#[test]
fn a_removal_without_a_response_explains_an_absence_and_must_then_stay() {
    let mut run = Run::new();
    let added = run.add("a", &fresh());
    run.send("s", Remove("a".into()), &added, &Unknown);
    run.end("s", set(&["a"]));
    run.end("s", Absent);
    let removed = run.read("s", &added, Absent);
    run.read("s", &added, set(&["a"]));
    run.expect(&[]);
    run.read("s", &removed, set(&["a"]));
    run.end("s", set(&["a"]));
    run.expect(&[StaleRead, ReturnedMember]);
}

#[test]
fn a_refused_removal_explains_no_absence() {
    let mut run = Run::new();
    let added = run.add("a", &fresh());
    run.send("s", Remove("a".into()), &added, &Refused);
    run.end("s", Absent);
    run.expect(&[LostMember]);
}

#[test]
fn a_value_that_no_request_explains_is_out_of_thin_air() {
    for (key, value) in [
        ("s", set(&["never"])),
        ("s", set(&["refused"])),
        ("s", set(&["b", "a"])),
        ("s", set(&["a", "a"])),
        ("s", Count(0)),
        ("n", Other("-1".into())),
    ] {
        let mut run = Run::new();
        run.add("a", &fresh());
        run.add("b", &fresh());
        run.send("s", Add("refused".into()), &fresh(), &Refused);
        run.read(key, &fresh(), value);
        run.expect(&[ThinAir]);
    }
}

#[test]
fn replicas_must_agree_on_an_increment_without_a_response() {
    let mut run = Run::new();
    run.increment(None, &fresh(), &Unknown);
    let held = [("A".into(), Count(1)), ("B".into(), Absent)];
    run.0.check_final("n", &held);
    run.expect(&[Divergence]);
    let line = "VIOLATION divergent counter or set: n at B ends with nothing, but A has 1\n";
    assert!(run.0.report().to_string().contains(line));
}
