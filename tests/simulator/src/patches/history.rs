//! The record of the patch clients' requests and responses.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

use causet::core::id::Key;
use causet::core::write::Value;

use super::parts::{Parts, patch_key};
use super::times::TimeBounds;
use crate::plan::{Edit, PATCH_KEYS, PlannedWrite};
use crate::violation::Violation;

/// An index into [`History::requests`].
pub(super) type RequestId = usize;
/// An index into [`History::answers`].
pub(super) type AnswerId = usize;

/// A write that a client has asked for, alone or in a batch.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) planned: PlannedWrite,
    pub(super) is_batched: bool,
    /// The answers whose metadata the request carried.
    pub(super) parents: Vec<AnswerId>,
    /// The requests before it in an ordered batch.
    pub(super) predecessors: Range<RequestId>,
    /// The earliest time that the node can have had for the request.
    pub(super) earliest_ms: u64,
    pub(super) outcome: Outcome,
}

/// The outcome of a write, as far as its client knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    Unknown,
    /// Nothing was written.
    Refused,
    /// Nothing was written, because the key had another type.
    WrongType,
    Acknowledged {
        is_created: bool,
        /// The counter after an increment.
        counter: Option<Parts>,
    },
}

/// The state of a key in a response.
#[derive(Debug, Clone)]
pub(super) struct View {
    pub(super) key: Key,
    /// `None` if the key is absent.
    pub(super) parts: Option<Parts>,
}

/// A statement of the cluster about one moment. A response may make several.
#[derive(Debug, Clone)]
pub(super) struct Answer {
    /// Names the client and the node, for people.
    pub(super) source: String,
    /// The earlier answers that this one must include.
    pub(super) parents: Vec<AnswerId>,
    /// The write that the answer acknowledges.
    pub(super) write: Option<RequestId>,
    /// Keys that form a snapshot.
    pub(super) views: Vec<View>,
    /// The virtual time of the response.
    pub(super) at_ms: u64,
    /// The number of requests that had been sent by then.
    pub(super) request_count: usize,
    /// The range of the time by which the node has judged expiry.
    pub(super) time_ms: RangeInclusive<u64>,
    /// True for a read of the converged cluster, which must include every write.
    pub(super) is_final: bool,
}

/// An event of a watch with values, about a key of the patch clients or the string clients.
#[derive(Debug, Clone)]
pub(crate) struct Sighting {
    pub(crate) key: Key,
    /// `None` if the key is absent.
    pub(crate) value: Option<Value>,
    pub(crate) token: u64,
    pub(crate) at_ms: u64,
    /// The number of resets that the watcher had received.
    pub(crate) resets: u64,
}

#[derive(Debug, Default)]
pub(crate) struct History {
    pub(super) times: TimeBounds,
    pub(super) requests: Vec<Request>,
    /// Each answer comes after its parents, and after those of the requests that it can show.
    pub(super) answers: Vec<Answer>,
    /// The first state that was shown with each read token.
    states: BTreeMap<(Key, u64), Option<Parts>>,
    /// The violations that a response shows by itself.
    pub(super) violations: Vec<Violation>,
}

impl History {
    pub(super) fn new(times: TimeBounds) -> Self {
        Self {
            times,
            ..Self::default()
        }
    }

    /// Returns an answer at `at_ms` that states nothing yet.
    pub(super) fn blank_answer(&self, source: String, at_ms: u64) -> Answer {
        Answer {
            source,
            parents: Vec::new(),
            write: None,
            views: Vec::new(),
            at_ms,
            request_count: self.requests.len(),
            time_ms: 0..=self.times.latest_ms(at_ms),
            is_final: false,
        }
    }

    pub(super) fn push(&mut self, answer: Answer) -> AnswerId {
        self.answers.push(answer);
        self.answers.len() - 1
    }

    /// Adds the request that an eviction stands for: an unanswered DELETE without causes.
    pub(super) fn add_eviction(&mut self, key: &Key) -> RequestId {
        let number = (0..PATCH_KEYS).find(|it| patch_key(*it) == *key);
        let id = self.requests.len();
        self.requests.push(Request {
            planned: PlannedWrite::new(number.expect("it is a patch key"), Edit::Delete),
            is_batched: false,
            parents: Vec::new(),
            predecessors: id..id,
            earliest_ms: 0,
            outcome: Outcome::Unknown,
        });
        id
    }

    pub(super) fn report(&mut self, name: &str, text: String) {
        self.violations.push(Violation::new(name, text));
    }

    /// Decodes a key's value, and checks that its read token has always stood for that value.
    /// Returns `None` after a violation in the value.
    pub(super) fn view(
        &mut self,
        key: &Key,
        json: Option<&str>,
        token: Option<u64>,
    ) -> Option<View> {
        let decoded = json.map(Parts::decode).transpose();
        let report = |it: Violation| self.report(&it.name, format!("{key:?}: {}", it.text));
        let parts = decoded.map_err(report).ok()?;
        if let Some(token) = token {
            let first = self.states.entry((key.clone(), token));
            let first = first.or_insert_with(|| parts.clone());
            if *first != parts {
                let text = format!("{key:?} had the token {token} as {first:?} and as {parts:?}");
                self.report("one token for two values", text);
            }
        }
        let key = key.clone();
        Some(View { key, parts })
    }

    /// Returns the state that a response has shown with this token, if any.
    pub(super) fn view_with(&self, key: &Key, token: u64) -> Option<View> {
        let parts = self.states.get(&(key.clone(), token))?.clone();
        let key = key.clone();
        Some(View { key, parts })
    }

    /// Adds the events of one watcher. Between resets, each includes the last one of its key.
    pub(crate) fn add_sightings(&mut self, watcher: usize, sightings: &[Sighting]) {
        let mut last = BTreeMap::new();
        for sighting in sightings {
            let mut answer = self.blank_answer(format!("watcher {watcher}"), sighting.at_ms);
            let json = sighting.value.as_ref().map(Value::json);
            (answer.views).extend(self.view(&sighting.key, json, Some(sighting.token)));
            let previous = last.insert((sighting.resets, &sighting.key), self.answers.len());
            answer.parents.extend(previous);
            self.push(answer);
        }
    }

    /// Adds the reads of one key at all nodes of the converged cluster, each as the node, the value
    /// and the token. `clock_ms` is the slowest clock. The nodes must agree.
    pub(crate) fn add_final_reads(
        &mut self,
        key: &Key,
        reads: &[(usize, Option<String>, u64)],
        at_ms: u64,
        clock_ms: u64,
    ) {
        let states: BTreeSet<_> = reads.iter().map(|(_, json, token)| (json, token)).collect();
        if states.len() > 1 {
            self.report("patched values differ", format!("{key:?}: {reads:?}"));
        }
        for (node, json, token) in reads {
            let mut answer = self.blank_answer(format!("the final read at n{node}"), at_ms);
            answer.is_final = true;
            answer.time_ms = clock_ms..=*answer.time_ms.end();
            answer
                .views
                .extend(self.view(key, json.as_deref(), Some(*token)));
            self.push(answer);
        }
    }
}
