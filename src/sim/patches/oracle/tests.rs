//! Tests of the oracle on handwritten histories, for the anomalies that no fault can produce.

use super::super::history::{Outcome, Request};
use super::super::parts::{patch_key, request_for};
use super::super::writes::tag_of;
use super::*;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::slot_of;
use crate::core::testing::write_id;
use crate::sim::plan::{Edit, PlannedWrite};

/// A history in which each write has a later ID than the one before.
#[derive(Default)]
struct Story {
    history: History,
    ledger: Vec<RecordedWrite>,
}

impl Story {
    /// Adds an unanswered write that follows the answers `parents`, and returns its request.
    fn write(&mut self, key: u32, edit: Edit, parents: &[usize]) -> &mut Request {
        let planned = PlannedWrite {
            key,
            edit,
            ttl_ms: None,
            is_conditional: false,
        };
        let (id, sent) = (self.history.requests.len(), request_for(&planned));
        self.ledger.push(RecordedWrite {
            id: write_id(1, tag_of(id)),
            slot: slot_of(&sent.key),
            key: sent.key,
            at_ms: 0,
            sent_timestamp: Timestamp::ZERO,
            sent_token: tag_of(id),
            value: sent.value.map(|it| it.json().to_owned()),
            patch: sent.patch,
            deadline: None,
            bytes: 0,
            value_bytes: 0,
        });
        self.history.requests.push(Request {
            planned,
            is_batched: false,
            parents: parents.to_vec(),
            predecessors: id..id,
            earliest_ms: 0,
            outcome: Outcome::Unknown,
        });
        &mut self.history.requests[id]
    }

    /// Adds a snapshot of keys 0, 1 and so on. An empty text stands for an absent key.
    fn read(&mut self, values: &[&str], parents: &[usize]) -> usize {
        let mut answer = self.history.blank_answer("a reader".to_owned(), 0);
        answer.parents = parents.to_vec();
        for (key, json) in (0..).map(patch_key).zip(values) {
            let json = Some(*json).filter(|it| !it.is_empty());
            answer.views.extend(self.history.view(&key, json, None));
        }
        self.history.push(answer)
    }

    fn violations(mut self) -> Vec<String> {
        let verdict = judge(&mut self.history, &self.ledger, |_| Excuses::default());
        verdict.violations.into_iter().map(|it| it.name).collect()
    }
}

fn member(name: &str, is_added: bool) -> Edit {
    Edit::Members(vec![(name.to_owned(), is_added)])
}

#[test]
fn an_increment_is_shown_only_with_its_causes_in_the_key_and_in_a_snapshot() {
    let violations = |values: &[&str]| {
        let mut story = Story::default();
        story.write(0, Edit::Increment(0), &[]);
        let cause = story.read(&["1"], &[]);
        story.write(0, Edit::Increment(1), &[cause]);
        story.write(1, member("a", true), &[cause]);
        story.read(values, &[]);
        story.violations()
    };
    for values in [["", ""], ["1", ""], ["-2", ""], ["1", r#"["a"]"#]] {
        assert_eq!(violations(&values), [""; 0]);
    }
    assert_eq!(violations(&["-3", ""]), ["part lost"]);
    assert_eq!(violations(&["", r#"["a"]"#]), ["part lost"]);
}

#[test]
fn a_client_that_has_seen_a_removal_never_sees_the_member_again() {
    for removal in [member("a", false), Edit::Delete] {
        let mut story = Story::default();
        story.write(0, member("a", true), &[]);
        story.write(0, removal, &[]);
        let present = story.read(&[r#"["a"]"#], &[]);
        let absent = story.read(&[""], &[present]);
        story.read(&[r#"["a"]"#], &[absent]);
        assert_eq!(story.violations(), ["part returned"]);
    }
}

#[test]
fn the_fields_of_one_patch_appear_together() {
    let mut story = Story::default();
    let fields = ["a", "b"].map(|name| (name.to_owned(), Some(7)));
    story.write(0, Edit::Fields(fields.into()), &[]);
    story.read(&[r#"{"a":7}"#], &[]);
    assert_eq!(story.violations(), ["part lost"]);
}

#[test]
fn a_part_needs_a_write_before_the_answer() {
    let mut story = Story::default();
    story.read(&["1"], &[]);
    story.write(0, Edit::Increment(0), &[]);
    assert_eq!(story.violations(), ["part invented"]);
}

#[test]
fn a_refused_request_must_not_write_and_no_request_twice() {
    let mut story = Story::default();
    story.write(0, Edit::Increment(0), &[]).outcome = Outcome::Refused;
    assert_eq!(story.violations(), ["refused write applied"]);
    let mut story = Story::default();
    story.write(0, Edit::Increment(0), &[]);
    story.ledger.extend_from_within(..);
    assert_eq!(story.violations(), ["refused write applied"]);
}

#[test]
fn an_empty_set_needs_a_put() {
    let mut story = Story::default();
    story.write(0, member("a", false), &[]);
    story.read(&["[]"], &[]);
    assert_eq!(story.violations(), ["value of the wrong type"]);
}

#[test]
fn a_part_is_not_shown_after_its_deadline() {
    let mut story = Story::default();
    story.write(0, Edit::Increment(0), &[]).planned.ttl_ms = Some(100);
    let late = story.read(&["1"], &[]);
    story.history.answers[late].time_ms = 101..=101;
    assert_eq!(story.violations(), ["expired part shown"]);
}

#[test]
fn one_token_stands_for_one_value() {
    let mut story = Story::default();
    for json in ["1", "-2"] {
        story.history.view(&patch_key(0), Some(json), Some(7));
    }
    assert_eq!(story.violations(), ["one token for two values"]);
}
