//! The calls on one group of keys, and the search for an order that explains their replies.

use std::fmt::Write as _;

use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History as Actions};

use super::model::{OneRedis, Step};
use super::{Operation, Outcome};

/// A report shows so many answered calls before the wrong call, and as many before its reply.
const SHOWN_CALLS: usize = 8;

/// One operation of a client.
#[derive(Debug, Clone)]
pub struct Call {
    /// The node to which it was sent.
    pub node: usize,
    /// Its commands.
    pub operation: Operation,
    /// What the client has learned.
    pub outcome: Outcome,
    /// The time just before it was sent.
    pub sent_ms: u64,
    /// The time just after its end, or `None` while the client waits.
    pub ended_ms: Option<u64>,
}

impl Call {
    /// True for a write that was sent at `since_ms` or later, and has been answered.
    pub fn is_acknowledged_after(&self, since_ms: u64) -> bool {
        self.outcome.is_answered() && self.operation.is_write() && self.sent_ms >= since_ms
    }

    /// True for a write that may still take effect.
    pub(super) fn is_pending_write(&self) -> bool {
        self.operation.is_write() && self.outcome.is_unknown()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Event {
    Sent(usize),
    Ended(usize),
}

/// The first reply of a history that one Redis cannot give.
#[derive(Debug, Clone)]
pub struct WrongReply {
    /// The time of that reply.
    pub at_ms: u64,
    /// The calls that lead to it, one in each line.
    pub text: String,
}

/// The calls on two keys that are absent at first. The order of the calls of [`History::begin`] and
/// [`History::end`] says which operations overlap. The times are only for reports.
#[derive(Debug)]
pub struct History {
    keys: [String; 2],
    calls: Vec<Call>,
    events: Vec<Event>,
}

impl History {
    /// Returns a history without calls.
    pub fn new(keys: [String; 2]) -> Self {
        Self {
            keys,
            calls: Vec::new(),
            events: Vec::new(),
        }
    }

    pub(super) fn keys(&self) -> &[String; 2] {
        &self.keys
    }

    pub(super) fn calls(&self) -> &[Call] {
        &self.calls
    }

    /// Records that an operation is about to be sent, and returns its index.
    pub fn begin(&mut self, node: usize, operation: Operation, now_ms: u64) -> usize {
        let index = self.calls.len();
        self.events.push(Event::Sent(index));
        self.calls.push(Call {
            node,
            operation,
            outcome: Outcome::NoReply,
            sent_ms: now_ms,
            ended_ms: None,
        });
        index
    }

    /// Records the outcome of the call at `index`.
    pub fn end(&mut self, index: usize, outcome: Outcome, now_ms: u64) {
        self.events.push(Event::Ended(index));
        self.calls[index].outcome = outcome;
        self.calls[index].ended_ms = Some(now_ms);
    }

    /// Returns the fewest late merges that explain all replies.
    ///
    /// # Errors
    /// The first reply that nothing explains.
    pub fn judge(&self) -> Result<usize, WrongReply> {
        let doubts = self.calls.iter().filter(|it| it.is_pending_write()).count();
        let excuses = (0..=doubts).find(|it| self.is_linearizable(self.events.len(), *it));
        excuses.ok_or_else(|| {
            let lengths: Vec<_> = (0..self.events.len()).collect();
            self.report(lengths.partition_point(|it| self.is_linearizable(*it, doubts)))
        })
    }

    /// Judges the first `length` events. A write that ends after them is in doubt.
    fn is_linearizable(&self, length: usize, excuses: usize) -> bool {
        let events = &self.events[..length];
        let at_once = |step: Step| [Action::Call(step.clone()), Action::Response(step)];
        let mut actions = Vec::from(at_once(Step::Allow(excuses)).map(|it| (0, it)));
        for event in events {
            let (Event::Sent(index) | Event::Ended(index)) = *event;
            let call = &self.calls[index];
            let commands = call.operation.commands.clone();
            let is_start = *event == Event::Sent(index);
            match &call.outcome {
                Outcome::Answered(reply) if events.contains(&Event::Ended(index)) => {
                    let action = if is_start {
                        Action::Call
                    } else {
                        Action::Response
                    };
                    actions.push((index + 1, action(Step::Answer(commands, reply.clone()))));
                }
                Outcome::Refused(_) => {}
                _ if is_start && call.operation.is_write() => {
                    actions.extend(at_once(Step::Doubt(commands)).map(|it| (0, it)));
                }
                _ => {}
            }
        }
        WGLChecker::<OneRedis>::is_linearizable(Actions::from_actions(actions))
    }

    /// Describes the first `length` events, of which the last is a wrong reply.
    fn report(&self, length: usize) -> WrongReply {
        let (Event::Sent(wrong) | Event::Ended(wrong)) = self.events[length - 1];
        let sent = self.events[..length].iter();
        let sent = sent.filter(|it| matches!(it, Event::Sent(_))).count();
        let is_answered = |it: &usize| self.calls[*it].outcome.is_answered();
        let answered_before = |end| (0..end).rev().filter(is_answered).take(SHOWN_CALLS);
        let shown: Vec<_> = answered_before(wrong)
            .chain(answered_before(sent))
            .collect();
        let key = &self.keys[0];
        let mut text = format!("one Redis cannot give the marked reply on {key}:");
        for (index, call) in self.calls[..sent].iter().enumerate() {
            if shown.contains(&index) || index == wrong || call.is_pending_write() {
                let mark = if index == wrong { '>' } else { ' ' };
                let ended = call.ended_ms.map_or_default(|it| it.to_string());
                let commands = call.operation.describe(&self.keys);
                write!(
                    text,
                    "\n{mark} {:>6}..{ended:<6} ms  n{}  {commands} → {}",
                    call.sent_ms, call.node, call.outcome
                )
                .expect("a string can grow");
            } else if call.outcome.is_answered() && !text.ends_with('…') {
                text.push_str("\n  …");
            }
        }
        let at_ms = self.calls[wrong].ended_ms.unwrap_or_default();
        WrongReply { at_ms, text }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Command::{self, Delete, Get, Increment, Pop, Push, Range, Set, SetIfAbsent};
    use super::super::Form;
    use super::*;

    const DOUBT: &str = "-INDOUBT";

    fn empty() -> History {
        History::new(["a", "b"].map(str::to_owned))
    }

    /// Returns the history of calls that do not overlap.
    fn in_turn(calls: impl IntoIterator<Item = (Operation, &'static str)>) -> History {
        let mut history = empty();
        for ((operation, reply), time) in calls.into_iter().zip(0..) {
            let index = history.begin(0, operation, 10 * time);
            history.end(index, Outcome::of(Some(reply)), 10 * time + 1);
        }
        history
    }

    /// Returns the number of late merges, or `None` if the judge rejects the calls.
    fn excuses(calls: &[(Command, &'static str)]) -> Option<usize> {
        let calls = calls.iter().map(|it| (Operation::plain(it.0), it.1));
        in_turn(calls).judge().ok()
    }

    #[test]
    fn the_replies_of_one_redis_pass() {
        let counts = [(Get, "nil"), (Increment, "1"), (Increment, "2"), (Get, "2")];
        let register = [(Set(7), "OK"), (Get, "7"), (Delete, "1"), (Delete, "0")];
        let lock = [(SetIfAbsent(1), "OK"), (SetIfAbsent(2), "nil"), (Get, "1")];
        let list = [(Push(4), "1"), (Push(5), "2"), (Pop, "4"), (Range, "[5]")];
        let absent = [(Pop, "nil"), (Range, "[]")];
        for calls in [&counts[..], &register, &lock, &list, &absent] {
            assert_eq!(excuses(calls), Some(0), "{calls:?}");
        }
    }

    #[test]
    fn the_replies_of_two_homes_are_rejected() {
        for calls in [
            &[(Increment, "1"), (Increment, "1")][..],
            &[(Set(7), "OK"), (Delete, "1"), (Get, "7")],
            &[(SetIfAbsent(1), "OK"), (SetIfAbsent(2), "OK")],
            &[(Push(4), "1"), (Pop, "4"), (Pop, "4")],
            &[(Push(4), "1"), (Range, "[]")],
        ] {
            assert_eq!(excuses(calls), None, "{calls:?}");
        }
    }

    #[test]
    fn overlapping_calls_take_effect_in_either_order() {
        for (replies, is_right) in [(["2", "1"], true), (["1", "2"], true), (["1", "1"], false)] {
            let mut history = empty();
            let calls = [0, 1].map(|it| history.begin(it, Operation::plain(Increment), 0));
            for (call, reply) in calls.into_iter().zip(replies) {
                history.end(call, Outcome::of(Some(reply)), 1);
            }
            assert_eq!(history.judge().is_ok(), is_right, "{replies:?}");
        }
    }

    #[test]
    fn a_refused_write_has_no_effect() {
        assert_eq!(excuses(&[(Set(1), "-TRYAGAIN"), (Get, "nil")]), Some(0));
        assert_eq!(excuses(&[(Set(1), "-TRYAGAIN"), (Get, "1")]), None);
    }

    #[test]
    fn a_write_in_doubt_takes_effect_at_most_once_and_stays() {
        let doubt = (Increment, DOUBT);
        assert_eq!(excuses(&[doubt, (Get, "nil")]), Some(0));
        assert_eq!(excuses(&[doubt, (Increment, "1"), (Get, "2")]), Some(0));
        assert_eq!(excuses(&[doubt, (Get, "2")]), None);
        assert_eq!(excuses(&[doubt, (Get, "1"), (Get, "nil")]), None);
        assert_eq!(excuses(&[(Get, "1"), doubt]), None);
    }

    #[test]
    fn a_late_push_lands_only_among_the_later_elements() {
        let then = |list| {
            let pushes = [(Push(1), "1"), (Push(2), DOUBT), (Push(3), "2")];
            excuses(&[&pushes[..], &[(Range, list)]].concat())
        };
        assert_eq!(then("[1 3 2]"), Some(0));
        assert_eq!(then("[1 2 3]"), Some(1));
        assert_eq!(then("[2 1 3]"), None);
        assert_eq!(then("[3 1 2]"), None);
    }

    #[test]
    fn a_late_pop_removes_only_a_former_first_element() {
        let then = |list| {
            let start = [(Push(1), DOUBT), (Push(2), "1"), (Push(3), "2")];
            let end = [(Pop, DOUBT), (Range, "[1 2 3]"), (Range, list)];
            excuses(&[start, end].concat())
        };
        assert_eq!(then("[1 3]"), Some(2));
        assert_eq!(then("[1 2]"), None);
    }

    #[test]
    fn a_late_lock_needs_a_time_at_which_it_was_free() {
        let [late, held] = [(SetIfAbsent(1), DOUBT), (SetIfAbsent(2), "OK")];
        assert_eq!(excuses(&[late, held, (Get, "1")]), Some(1));
        assert_eq!(excuses(&[held, late, (Get, "1")]), None);
    }

    #[test]
    fn a_late_transaction_loses_only_a_key_that_was_written_since() {
        let write = |it| Operation::new(Form::Transaction, &[(0, Increment), (1, Set(it))]);
        let read = || Operation::new(Form::Script, &[(0, Get), (1, Get)]);
        let [late, acknowledged] = [(write(7), DOUBT), (write(8), "[1 OK]")];
        let overtaken = in_turn([late.clone(), acknowledged.clone(), (read(), "[2 8]")]);
        assert_eq!(overtaken.judge().ok(), Some(1));
        let half = in_turn([acknowledged, late, (read(), "[2 8]")]);
        assert_eq!(half.judge().ok(), None);
    }

    #[test]
    fn a_report_ends_at_the_first_wrong_reply() {
        let calls = [(Increment, "1"), (Get, "nil"), (Increment, "1")];
        let history = in_turn(calls.map(|it| (Operation::plain(it.0), it.1)));
        assert_eq!(
            history.judge().unwrap_err().text,
            "one Redis cannot give the marked reply on a:\n       \
             0..1      ms  n0  INCR a → 1\n>     10..11     ms  n0  GET a → nil"
        );
    }
}
