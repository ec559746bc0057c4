//! Judges each answer of the string clients, and each owner's choice of a write.
//!
//! An answer must include the writes that its client has made or seen, their causes, and all that
//! its request's metadata names. A text reveals its save, whose causes may oblige the other keys of
//! a snapshot, so the check repeats until it finds no further dependency.
//!
//! A write is judged like a read too, because its form tells the state that its owner has found.

use std::collections::{BTreeMap, BTreeSet};

use causet::core::id::Key;
use causet::core::id::writer::WriteId;
use causet::core::request::Change;

use super::clients::{Answer, Request, StringClients};
use super::incarnations::{Leader, Past, Reading};
use super::texts::{is_cached, is_string_key};
use super::writes::{Form, NEVER, StringWrite, relative_ms};
use crate::ledger::RecordedWrite;
use crate::patches::{Excuses, Verdict};
use crate::plan::Text;
use crate::violation::Violation;

/// Judges a complete history.
pub(crate) fn judge(
    clients: &StringClients,
    ledger: &[RecordedWrite],
    excuses: impl Fn(&RecordedWrite) -> Excuses,
) -> Verdict {
    let mut recorded: Vec<_> = ledger.iter().filter(|it| is_string_key(&it.key)).collect();
    // The stand-ins for late evictions come last in the ledger.
    recorded.sort_by_key(|it| it.at_ms);
    let mut keys: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for it in recorded {
        let writes = keys.entry(&it.key).or_default();
        writes.push(StringWrite::new(it, writes, excuses(it)));
    }
    let mut oracle = Oracle {
        clients,
        keys: &keys,
        made: BTreeMap::new(),
        pasts: Vec::new(),
        verdict: Verdict {
            violations: clients.violations.clone(),
            counts: BTreeMap::new(),
        },
    };
    oracle.pair_requests();
    for answer in &clients.answers {
        oracle.judge_answer(answer);
    }
    for writes in keys.values() {
        for (index, write) in writes.iter().enumerate() {
            oracle.judge_write(write, &writes[..index]);
        }
    }
    let mut verdict = oracle.verdict;
    let mut names = BTreeSet::new();
    verdict
        .violations
        .retain(|it| names.insert(it.name.clone()));
    verdict
}

struct Oracle<'a> {
    clients: &'a StringClients,
    /// The writes of each key, in the order in which they were made.
    keys: &'a BTreeMap<&'a Key, Vec<StringWrite<'a>>>,
    /// The write of each request, by its number.
    made: BTreeMap<usize, WriteId>,
    /// For each answer so far, the writes that a client with its metadata depends on.
    pasts: Vec<Past>,
    verdict: Verdict,
}

impl Oracle<'_> {
    /// An acknowledged request writes once, an unanswered one at most once, a refused one never.
    fn pair_requests(&mut self) {
        for write in (self.keys.values().flatten()).filter(|it| !it.recorded.is_eviction) {
            let request = self.clients.request_of(write.recorded);
            let request = request.filter(|(_, it)| it.has_written != Some(false));
            if request.is_none_or(|(number, _)| self.made.insert(number, write.id).is_some()) {
                self.report("refused write applied", write.to_string());
            }
        }
        for (number, request) in &self.clients.requests {
            if request.has_written == Some(true) && !self.made.contains_key(number) {
                self.report("acknowledged in vain", format!("{request:?}"));
            }
        }
    }

    fn judge_answer(&mut self, answer: &Answer) {
        if answer.views.len() > 1 {
            self.count("snapshots of strings");
        }
        let mut past = self.past_after(&answer.parents);
        past.extend(answer.request.and_then(|it| self.made.get(&it)));
        let mut judged = None;
        while judged.replace(past.len()) != Some(past.len()) {
            for (key, shown) in &answer.views {
                let revealed = self.judge_view(answer, key, *shown, &past);
                past.extend(revealed);
            }
        }
        let named = self.keys.values().flatten().filter(|it| {
            it.recorded.at_ms <= answer.at_ms
                && (answer.deps.clock.get(&it.id.writer) >= it.id.timestamp
                    || it.id.timestamp <= answer.deps.base && !it.recorded.is_eviction)
        });
        past.extend(named.map(|it| it.id));
        self.pasts.push(past);
    }

    /// Returns writes that the client must have observed.
    fn judge_view(&mut self, answer: &Answer, key: &Key, shown: Option<Text>, past: &Past) -> Past {
        let writes = self.keys.get(key).map_or(&[][..], Vec::as_slice);
        let mut reading = Reading::new(answer, writes, past);
        let is_shown = |it: Option<&Leader<'_>>| it.and_then(|it| it.save.text()) == shown;
        if !self.explain(&mut reading, is_shown) {
            let story = story(answer, writes, past);
            self.report(
                reading.diagnose(shown),
                format!("{key:?} was {shown:?} {story}"),
            );
        }
        if answer.is_final && shown.is_some() {
            self.count("strings in final reads");
        }
        reading.allows_merges = true;
        let sources = reading
            .live_leaders()
            .into_iter()
            .filter(|it| is_shown(Some(it)));
        let pasts = sources.map(
            |Leader {
                 incarnation, save, ..
             }| {
                let request = self.clients.request_of(save.recorded);
                let mut past = self.past_after(request.map_or(&[], |(_, it)| &it.parents));
                past.extend([incarnation, save.id]);
                past
            },
        );
        pasts.reduce(|a, b| &a & &b).unwrap_or_default()
    }

    fn judge_write(&mut self, write: &StringWrite<'_>, earlier: &[StringWrite<'_>]) {
        let Some((_, request)) = self.clients.request_of(write.recorded) else {
            return;
        };
        self.count_write(write, request);
        let mut answer = (self.clients).blank_answer("its owner".to_owned(), write.recorded.at_ms);
        answer.time_ms = request.earliest_ms..=write.id.timestamp.ms();
        let mut past = self.past_after(&request.parents);
        let own = earlier.iter().filter(|it| it.id.writer == write.id.writer);
        past.extend(own.map(|it| it.id));
        let mut reading = Reading::new(&answer, earlier, &past);
        let name = if !write.fulfils(request) {
            "wrong write for the request"
        } else if !write.has_deadline_of(request) {
            "wrong deadline"
        } else if !self.explain(&mut reading, |found| suits(write, request, found, earlier)) {
            "wrong write for the key's state"
        } else {
            return;
        };
        let story = story(&answer, earlier, &past);
        self.report(name, format!("{:?} became {write} {story}", request.write));
    }

    /// True if some possible state passes `test`, which gets `None` for an absent key.
    fn explain(
        &mut self,
        reading: &mut Reading<'_>,
        test: impl Fn(Option<&Leader<'_>>) -> bool,
    ) -> bool {
        for (allows_merges, event) in [
            (false, "string states judged"),
            (true, "string states excused by a merge"),
        ] {
            reading.allows_merges = allows_merges;
            if test(None) && reading.may_be_absent()
                || reading.live_leaders().iter().any(|it| test(Some(it)))
            {
                self.count(event);
                return true;
            }
        }
        false
    }

    fn past_after(&self, answers: &[usize]) -> Past {
        let pasts = answers.iter().filter_map(|it| self.pasts.get(*it));
        pasts.flatten().copied().collect()
    }

    fn count_write(&mut self, write: &StringWrite<'_>, request: &Request) {
        if !write.ended.is_empty() {
            self.count("saves that ended other lives");
        }
        self.count(match (write.form, &request.write.change) {
            (Form::Creation, _) => "saves that began a life",
            (Form::Overwrite, _) => "saves over a string cell",
            (Form::Rewrite, _) => "saves over a version",
            (Form::Touch, Change::Save(_)) => "saves that were touches",
            (Form::Put, Change::Save(_)) => "saves that were PUTs",
            _ => "other writes of strings",
        });
    }

    fn count(&mut self, event: &'static str) {
        *self.verdict.counts.entry(event).or_default() += 1;
    }

    fn report(&mut self, name: &str, text: String) {
        self.verdict.violations.push(Violation::new(name, text));
    }
}

/// True if an owner that has `found` this state may make `write` for `request`. `earlier` are the
/// key's earlier writes.
fn suits(
    write: &StringWrite<'_>,
    request: &Request,
    found: Option<&Leader<'_>>,
    earlier: &[StringWrite<'_>],
) -> bool {
    let options = request.write.options;
    let text = match &request.write.change {
        Change::Put(_) | Change::Delete => return true,
        Change::Patch(_) | Change::Edit(_) | Change::Copy(_) => return false,
        Change::Touch => return found.is_some_and(|it| write.is_active_in(it.incarnation)),
        Change::Save(value) => Text::decode(value),
    };
    let old_deadline_ms = found.map_or(NEVER, |it| it.deadline_ms);
    if options.expire.is_none() && write.deadline_ms != old_deadline_ms {
        return false;
    }
    let Some(found) = found else {
        return matches!(write.form, Form::Put | Form::Creation) && !options.if_exists;
    };
    let is_equal = found.save.text() == text;
    let is_lasting = old_deadline_ms == NEVER && write.deadline_ms == NEVER;
    let has_had_deadline = (earlier.iter())
        .any(|it| it.id.writer == write.id.writer && it.overridden.contains(&found.incarnation));
    let needs_put = is_cached(&write.recorded.key) || is_lasting && !has_had_deadline;
    // The owner makes a PUT if the removal of the deadline is stable, and for a new integer until
    // its upgrade check has passed. The history shows neither.
    let allows_put = is_lasting || matches!(text, Some(Text::Integer(_))) && !is_equal;
    match write.form {
        Form::Put => needs_put || allows_put,
        Form::Touch => !needs_put && is_equal && write.is_active_in(found.incarnation),
        _ => {
            !needs_put && write.saves(found.incarnation) && (!is_equal || options.expire.is_none())
        }
    }
}

/// Describes an answer and the writes before it. A star marks those that its client depends on.
fn story(answer: &Answer, writes: &[StringWrite<'_>], past: &Past) -> String {
    let Answer { source, at_ms, .. } = answer;
    let times = relative_ms(*answer.time_ms.start())..=relative_ms(*answer.time_ms.end());
    let mut lines = vec![format!("for {source} at {at_ms} ms, by {times:?}, after")];
    for write in writes.iter().filter(|it| it.recorded.at_ms <= *at_ms) {
        let mark = if past.contains(&write.id) { '*' } else { ' ' };
        lines.push(format!("{mark} {write}"));
    }
    lines.join("\n")
}
