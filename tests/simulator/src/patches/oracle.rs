//! Judges each answer by the semantics of patches.
//!
//! An answer must include the writes that its client depends on, and may include any other write
//! that was made before it. For each part, the oracle lists the writes that can explain the state
//! shown. If there is none, the answer is wrong. Otherwise the client has observed one of them, and
//! so depends on all that they have in common. That may oblige other parts, in all keys of the
//! answer, so the check repeats until it finds no further dependency.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use causet::core::id::Key;
use causet::core::write::incarnation::Basis;

use super::ends::Ends;
use super::history::{Answer, History, RequestId, View};
use super::writes::{Deadline, Excuses, Write, executed};
use crate::ledger::RecordedWrite;
use crate::plan::{Edit, ValueType};
use crate::reach::MARGIN_MS;
use crate::violation::Violation;

/// A set of writes that includes the causes of each.
type Past = BTreeSet<RequestId>;
type PartName<'a> = (ValueType, &'a str);

/// The result of the oracle.
#[derive(Debug)]
pub(crate) struct Verdict {
    /// The first violation of each kind.
    pub(crate) violations: Vec<Violation>,
    /// How often each excuse was needed, and how much was judged.
    pub(crate) counts: BTreeMap<&'static str, u64>,
}

/// Judges a complete history.
pub(crate) fn judge(
    history: &mut History,
    ledger: &[RecordedWrite],
    excuses: impl Fn(&RecordedWrite) -> Excuses,
) -> Verdict {
    let writes = executed(history, ledger, excuses);
    let mut oracle = Oracle::new(history, &writes);
    let mut violations = history.violations.clone();
    for answer in &history.answers {
        violations.extend(oracle.judge(answer).err());
    }
    let mut names = BTreeSet::new();
    violations.retain(|it| names.insert(it.name.clone()));
    let counts = oracle.counts.into_inner();
    Verdict { violations, counts }
}

/// The writes of one key, in the order of their IDs.
#[derive(Default)]
struct KeyWrites<'a> {
    resets: Vec<&'a Write>,
    /// The touches, and the patches that set a part and so have a tag.
    with_incarnations: Vec<&'a Write>,
    /// For each part, the writes that name it and all resets.
    parts: BTreeMap<PartName<'a>, Vec<&'a Write>>,
}

impl<'a> KeyWrites<'a> {
    fn add(&mut self, write: &'a Write) {
        if write.effect.is_reset {
            self.resets.push(write);
            self.parts.values_mut().for_each(|it| it.push(write));
        }
        if write.tag.is_some() || !write.ttl_overrides.is_empty() {
            self.with_incarnations.push(write);
        }
        let names = write.effect.contents.keys().map(String::as_str);
        for name in write.effect.value_type.into_iter().cycle().zip(names) {
            let writes = (self.parts.entry(name)).or_insert_with(|| self.resets.clone());
            writes.extend((!write.effect.is_reset).then_some(write));
        }
    }
}

struct Oracle<'a> {
    history: &'a History,
    writes: &'a BTreeMap<RequestId, Write>,
    keys: BTreeMap<&'a Key, KeyWrites<'a>>,
    /// For each answer so far, the writes that a client with its metadata depends on.
    pasts: Vec<Past>,
    counts: RefCell<BTreeMap<&'static str, u64>>,
}

impl<'a> Oracle<'a> {
    fn new(history: &'a History, writes: &'a BTreeMap<RequestId, Write>) -> Self {
        let mut ordered: Vec<&Write> = writes.values().collect();
        ordered.sort_by_key(|it| it.id);
        let mut keys: BTreeMap<_, KeyWrites<'_>> = BTreeMap::new();
        for write in ordered {
            keys.entry(&write.key).or_default().add(write);
        }
        Self {
            history,
            writes,
            keys,
            pasts: Vec::new(),
            counts: RefCell::default(),
        }
    }

    fn count(&self, event: &'static str) {
        *self.counts.borrow_mut().entry(event).or_default() += 1;
    }

    /// Returns a write and its causes.
    fn past_of(&self, id: RequestId) -> Past {
        let request = &self.history.requests[id];
        let parents = request.parents.iter().flat_map(|it| &self.pasts[*it]);
        let own = request.predecessors.clone().chain([id]);
        parents.copied().chain(own).collect()
    }

    fn judge(&mut self, answer: &Answer) -> Result<(), Violation> {
        let parents = answer.parents.iter().flat_map(|it| &self.pasts[*it]);
        let mut past: Past = parents.copied().collect();
        past.extend(answer.write.into_iter().flat_map(|it| self.past_of(it)));
        if answer.is_final {
            past.extend(self.writes.keys());
        }
        let result = self.complete(answer, &mut past);
        self.pasts.push(past);
        result
    }

    /// Checks the views of an answer, and adds the writes that they reveal to `past`.
    fn complete(&self, answer: &Answer, past: &mut Past) -> Result<(), Violation> {
        loop {
            let mut revealed = Past::new();
            for view in &answer.views {
                let reading = Reading {
                    oracle: self,
                    answer,
                    view,
                    past,
                    ends: OnceCell::new(),
                };
                revealed.append(&mut reading.check()?);
            }
            if revealed.is_subset(past) {
                return Ok(());
            }
            past.append(&mut revealed);
        }
    }
}

/// The writes of which one has left a part, or the value of a PUT, in its present state.
struct Candidates<'a> {
    writes: Vec<&'a Write>,
    /// The latest write that the answer must include. If there is none, it may include no write.
    required: Option<&'a Write>,
}

/// One key in one answer.
struct Reading<'a> {
    oracle: &'a Oracle<'a>,
    answer: &'a Answer,
    view: &'a View,
    past: &'a Past,
    ends: OnceCell<Ends<'a>>,
}

/// Returns the content that a write gives a part, or `None` if it removes the part.
fn content(write: &Write, (value_type, name): PartName<'_>) -> Option<u32> {
    let is_of_type = write.effect.value_type == Some(value_type);
    *write.effect.contents.get(name).filter(|_| is_of_type)?
}

impl<'a> Reading<'a> {
    /// Returns writes that the client must have observed.
    fn check(&self) -> Result<Past, Violation> {
        let unwritten = KeyWrites::default();
        let key = self.oracle.keys.get(&self.view.key);
        let mut shown = BTreeMap::new();
        if let Some(parts) = &self.view.parts {
            let contents = parts.contents.iter();
            shown.extend(contents.map(|(name, it)| ((parts.value_type, name.as_str()), *it)));
        }
        let parts = &key.unwrap_or(&unwritten).parts;
        if let Some(name) = shown.keys().find(|it| !parts.contains_key(it)) {
            return Err(self.violation("part invented", &format!("nothing wrote {name:?}")));
        }
        let resets = key.map_or(&[][..], |it| &it.resets);
        let may_be_put = self.check_type(resets)?;
        let mut revealed = Past::new();
        for (name, writes) in key.into_iter().flat_map(|it| &it.parts) {
            let sources = match shown.get(name) {
                Some(shown) => self.sources(writes, (*name, *shown))?,
                None if self.may_be_hidden(name.0, may_be_put) => {
                    self.count_hidden(writes, *name);
                    continue;
                }
                None => self.removers(writes, *name, resets)?,
            };
            revealed.append(&mut self.common_past(&sources));
        }
        Ok(revealed)
    }

    fn violation(&self, name: &str, why: &str) -> Violation {
        let Answer { source, at_ms, .. } = self.answer;
        let View { key, parts } = self.view;
        let text = format!("at {at_ms} ms, {source} got {key:?} as {parts:?}, but {why}");
        Violation::new(name, text)
    }

    fn common_past(&self, writes: &[&Write]) -> Past {
        if writes.iter().any(|it| self.past.contains(&it.request)) {
            return Past::new();
        }
        let pasts = writes.iter().map(|it| self.oracle.past_of(it.request));
        pasts.reduce(|a, b| &a & &b).unwrap_or_default()
    }

    fn may_include(&self, write: &Write) -> bool {
        (write.is_eviction || write.request < self.answer.request_count)
            && write.at_ms <= self.answer.at_ms
            && !(self.answer.is_final && write.excuses.is_lost)
    }

    /// A write that was out of reach may be missed until the cluster has converged.
    fn must_include(&self, write: &Write) -> bool {
        let is_in_reach = self.answer.is_final || write.excuses.separations.is_empty();
        let has_survived = !write.excuses.is_lost && !write.excuses.may_be_reverted;
        self.past.contains(&write.request) && has_survived && is_in_reach
    }

    fn may_be_live(&self, write: &Write) -> bool {
        *self.answer.time_ms.start() < self.end_of(write).latest_ms
    }

    fn may_have_expired(&self, write: &Write) -> bool {
        self.end_of(write).earliest_ms <= *self.answer.time_ms.end()
    }

    /// Returns the bounds of the time at which the parts of `write` expire.
    fn end_of(&self, write: &Write) -> Deadline {
        let key = &self.oracle.keys[&write.key];
        if key.with_incarnations.is_empty() {
            return write.deadline;
        }
        self.ends.get_or_init(|| self.ends_of(key)).of(write)
    }

    fn ends_of(&self, key: &KeyWrites<'a>) -> Ends<'a> {
        let included = || {
            key.with_incarnations
                .iter()
                .copied()
                .filter(|it| self.may_include(it))
        };
        let touches = included().filter(|it| !it.ttl_overrides.is_empty());
        let requests = &self.oracle.history.requests;
        let is_increment =
            |it: &&Write| matches!(requests[it.request].planned.edit, Edit::Increment(_));
        let versions = self.candidates(&key.resets, |it| !it.effect.is_put());
        Ends {
            touches: touches.map(|it| (it, self.must_include(it))).collect(),
            versions: versions.writes,
            may_lack_version: versions.required.is_none(),
            increments: included().filter(is_increment).collect(),
        }
    }

    /// Selects from the `writes` of a part. `is_removal` tells which of them leave it absent.
    fn candidates(
        &self,
        writes: &[&'a Write],
        is_removal: impl Fn(&Write) -> bool,
    ) -> Candidates<'a> {
        let included = || writes.iter().copied().filter(|it| self.may_include(it));
        let required = included().rfind(|it| self.must_include(it));
        let is_current = |write: &Write| required.is_none_or(|it| it.id <= write.id);
        let may_return = |write: &Write| {
            let mut later = included().filter(|it| is_current(it));
            later.any(|it| self.may_undo(write, it, is_removal(it)))
        };
        let writes = included().filter(|it| is_current(it) || !is_removal(it) && may_return(it));
        let writes = writes.collect();
        Candidates { writes, required }
    }

    /// The price of a merge: true if the tombstone of `later` may have been collected while
    /// `returning` was out of reach. That of a write which is no removal stems from its expiry.
    fn may_undo(&self, returning: &Write, later: &Write, is_removal: bool) -> bool {
        let is_delete = is_removal && !later.effect.is_put();
        let is_protected = is_delete && !later.is_eviction && !later.excuses.was_over_budget;
        let leaves_tombstone = is_delete || self.may_end(later);
        let mut separations = returning.excuses.separations.iter();
        leaves_tombstone
            && separations.any(|it| {
                self.answer.at_ms >= it.from_ms.max(later.at_ms + MARGIN_MS)
                    && it.allows_collection(later.at_ms, is_protected)
            })
    }

    /// True if the parts of `write` can expire at any replica, by its own deadline or by another.
    fn may_end(&self, write: &Write) -> bool {
        let key = &self.oracle.keys[&write.key];
        let mut touches = key
            .with_incarnations
            .iter()
            .filter(|it| !it.ttl_overrides.is_empty());
        let ends_followers = |it: &&Write| !it.effect.is_put() || it.deadline.may_come();
        write.deadline.may_come()
            || touches.any(|it| it.deadline.may_come())
            || write.tag.is_some() && key.resets.iter().any(ends_followers)
            || write
                .tag
                .as_ref()
                .is_some_and(|it| it.basis != Basis::Nothing)
    }

    /// Checks that a live PUT gives the key its type, or else its parts. Returns true if a PUT may.
    fn check_type(&self, resets: &[&'a Write]) -> Result<bool, Violation> {
        let is_delete = |it: &Write| !it.effect.is_put();
        let Candidates { writes, required } = self.candidates(resets, is_delete);
        let parts = self.view.parts.as_ref();
        let may_be_put = parts.is_some_and(|parts| {
            let is_of_type = |it: &Write| it.effect.value_type == Some(parts.value_type);
            (writes.iter()).any(|it| is_of_type(it) && self.may_be_live(it))
        });
        let may_lack_put = required.is_none()
            || (writes.iter()).any(|it| is_delete(it) || self.may_have_expired(it));
        if may_be_put || may_lack_put && parts.is_none_or(|it| !it.contents.is_empty()) {
            return Ok(may_be_put);
        }
        let why = format!("the last reset is {required:?}");
        Err(self.violation("value of the wrong type", &why))
    }

    fn may_be_hidden(&self, value_type: ValueType, may_be_put: bool) -> bool {
        let shown = self.view.parts.as_ref().map(|it| it.value_type);
        shown.is_some_and(|shown| shown < value_type || may_be_put && shown != value_type)
    }

    fn count_hidden(&self, writes: &[&'a Write], name: PartName<'_>) {
        let last = writes.iter().rfind(|it| self.must_include(it));
        if last.is_some_and(|it| content(it, name).is_some()) {
            self.oracle.count("parts hidden by another type");
        }
    }

    /// Returns the writes from which a part that is shown may stem.
    fn sources(
        &self,
        writes: &[&'a Write],
        (name, shown): (PartName<'_>, u32),
    ) -> Result<Vec<&'a Write>, Violation> {
        self.oracle.count("parts judged");
        let is_source = |it: &&Write| self.may_include(it) && content(it, name) == Some(shown);
        let Some(last) = writes.iter().copied().rfind(is_source) else {
            return Err(self.violation("part invented", &format!("nothing wrote {name:?}")));
        };
        let Candidates {
            mut writes,
            required,
        } = self.candidates(writes, |it| content(it, name).is_none());
        writes.retain(is_source);
        if writes.is_empty() {
            let why = format!("{name:?} of {last:?} is older than {required:?}");
            return Err(self.violation("part returned", &why));
        }
        if required.is_some_and(|it| last.id < it.id) {
            self.oracle.count("parts that returned by a merge");
        }
        writes.retain(|it| self.may_be_live(it));
        if writes.is_empty() {
            let why = format!(
                "{name:?} of {last:?} had expired by {:?}",
                self.answer.time_ms
            );
            return Err(self.violation("expired part shown", &why));
        }
        Ok(writes)
    }

    /// Returns the writes that may have left a part absent, or none if it may never have been set.
    fn removers(
        &self,
        writes: &[&'a Write],
        name: PartName<'_>,
        resets: &[&'a Write],
    ) -> Result<Vec<&'a Write>, Violation> {
        let is_removal = |it: &Write| content(it, name).is_none();
        let Candidates { writes, required } = self.candidates(writes, is_removal);
        let Some(required) = required else {
            return Ok(Vec::new());
        };
        let (mut removers, sets): (Vec<_>, Vec<_>) =
            writes.into_iter().partition(|it| is_removal(it));
        let removals = removers.len();
        let sets = || sets.iter().copied();
        removers.extend(sets().filter(|it| self.may_have_expired(it)));
        let expiries = removers.len() - removals;
        let resets = resets.iter().copied();
        removers.extend(resets.filter(|reset| sets().any(|it| self.may_erase(reset, it))));
        match (removals, expiries, removers.len()) {
            (_, _, 0) => {
                let why = format!("by {:?}, {name:?} has {required:?}", self.answer.time_ms);
                return Err(self.violation("part lost", &why));
            }
            (0, 0, _) => self.oracle.count("increments erased by a concurrent reset"),
            (0, _, _) => self.oracle.count("parts expired"),
            _ => {}
        }
        Ok(removers)
    }

    /// True if `increment` may have continued a total that is older than `reset`, at a replica that
    /// had not received the reset.
    fn may_erase(&self, reset: &Write, increment: &Write) -> bool {
        let was_received = || {
            let is_awaited = !reset.excuses.is_lost && reset.excuses.separations.is_empty();
            reset.id.writer == increment.id.writer
                || is_awaited && (self.oracle.past_of(increment.request)).contains(&reset.request)
        };
        (increment.dated..increment.id).contains(&reset.id)
            && self.may_include(reset)
            && !was_received()
    }
}

#[cfg(test)]
mod tests {
    //! Tests of the oracle on handwritten histories, for the anomalies that no fault can produce.

    use causet::core::id::timestamp::Timestamp;
    use causet::core::request::Change;

    use super::super::history::{Outcome, Request};
    use super::super::parts::{patch_key, request_for};
    use super::super::writes::tag_of;
    use super::*;
    use crate::plan::{Edit, PlannedWrite};
    use crate::testing::write_id;

    /// A history in which each write has a later ID than the one before.
    #[derive(Default)]
    struct Story {
        history: History,
        ledger: Vec<RecordedWrite>,
    }

    impl Story {
        /// Adds an unanswered write that follows the answers `parents`, and returns its request.
        fn write(&mut self, key: u32, edit: Edit, parents: &[usize]) -> &mut Request {
            let planned = PlannedWrite::new(key, edit);
            let id = self.history.requests.len();
            let sent = request_for(&planned);
            self.ledger.push(RecordedWrite {
                sent_token: tag_of(id),
                value: match &sent.change {
                    Change::Put(value) => Some(value.json().to_owned()),
                    _ => None,
                },
                patch: sent.change.as_patch().cloned(),
                ..RecordedWrite::blank(write_id(1, tag_of(id)), sent.key)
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
        story.ledger[0].deadline = Some(Timestamp::from_ms(100));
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
}
