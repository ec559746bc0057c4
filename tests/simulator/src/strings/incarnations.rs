//! The states that one key can have in one answer, by the rules of strings.
//!
//! A DEL or PUT erases the incarnations that began before it. Each other incarnation has the text
//! of its latest save, and the deadline of its latest TTL override. The incarnation with the latest
//! save or touch *leads*, and gives the key's value even when it has expired.
//!
//! An answer must include some writes and may include others, so several states can be possible. A
//! final read includes all, and has one. Collection changes no state, except in a merge.

use std::collections::BTreeSet;

use causet::core::id::writer::WriteId;

use super::clients::Answer;
use super::texts::is_cached;
use super::writes::{Form, NEVER, StringWrite};
use crate::plan::Text;
use crate::reach::MARGIN_MS;

/// A set of writes that includes the causes of each.
pub(super) type Past = BTreeSet<WriteId>;

/// A possible state of the leading incarnation.
pub(super) struct Leader<'a> {
    pub(super) incarnation: WriteId,
    pub(super) save: &'a StringWrite<'a>,
    pub(super) deadline_ms: u64,
}

/// One key in one answer.
pub(super) struct Reading<'a> {
    answer: &'a Answer,
    /// The writes that the answer may include.
    possible: Vec<&'a StringWrite<'a>>,
    /// Those that it must include.
    required: Vec<&'a StringWrite<'a>>,
    /// True if the price of a merge may explain the answer.
    pub(super) allows_merges: bool,
}

impl<'a> Reading<'a> {
    pub(super) fn new(answer: &'a Answer, writes: &'a [StringWrite<'a>], past: &Past) -> Self {
        let mut possible: Vec<_> = writes.iter().collect();
        possible.retain(|it| {
            it.recorded.at_ms <= answer.at_ms && !(answer.is_final && it.excuses.is_lost)
        });
        let mut required = possible.clone();
        required.retain(|it| {
            let has_survived = !it.excuses.is_lost && !it.excuses.may_be_reverted;
            has_survived && (answer.is_final || past.contains(&it.id) && !it.is_separated())
        });
        Self {
            answer,
            possible,
            required,
            allows_merges: false,
        }
    }

    /// Returns the states in which the key exists.
    pub(super) fn live_leaders(&self) -> Vec<Leader<'a>> {
        let mut leaders = self.leaders();
        leaders.retain(|it| *self.answer.time_ms.start() < it.deadline_ms);
        leaders
    }

    pub(super) fn may_be_absent(&self) -> bool {
        let has_expired = |it: &Leader<'_>| it.deadline_ms <= *self.answer.time_ms.end();
        self.lasting_incarnations()
            .all(|it| self.may_be_erased(it, None))
            || self.leaders().iter().any(has_expired)
    }

    /// Names the rule that an impossible answer breaks.
    pub(super) fn diagnose(&self, shown: Option<Text>) -> &'static str {
        let source = self.possible.iter().rfind(|it| it.text() == shown);
        match source.and_then(|save| Some((save, save.saved?.0))) {
            None if shown.is_none() => "string lost",
            None => "string invented",
            Some((_, incarnation)) if self.is_erased(incarnation) => "erased string returned",
            Some((save, incarnation)) if self.is_replaced(save, incarnation) => {
                "overwritten string returned"
            }
            _ if self.leaders().iter().any(|it| it.save.text() == shown) => "expired string shown",
            _ => "outvoted string shown",
        }
    }

    fn leaders(&self) -> Vec<Leader<'a>> {
        let rivals: Vec<_> = self.lasting_incarnations().collect();
        let mut leaders = Vec::new();
        for &save in &self.possible {
            let incarnation = save.saved.map(|(incarnation, _)| incarnation);
            let Some(incarnation) =
                incarnation.filter(|it| !self.is_replaced(save, *it) && !self.is_erased(*it))
            else {
                continue;
            };
            let rivals = (rivals.iter())
                .filter(|it| **it != incarnation && !self.may_be_erased(**it, Some(incarnation)));
            let activities = rivals.filter_map(|rival| self.last(|it| it.is_active_in(*rival)));
            let to_beat = activities.max();
            let terms = self.terms(save, incarnation);
            let terms = terms.filter(|it| Some(it.id.max(save.id)) >= to_beat);
            leaders.extend(terms.map(|it| Leader {
                incarnation,
                save,
                deadline_ms: it.deadline_ms,
            }));
        }
        leaders
    }

    /// Returns the writes of which one gives `incarnation` its deadline while it has the text of
    /// `save`.
    fn terms(
        &self,
        save: &StringWrite<'_>,
        incarnation: WriteId,
    ) -> impl Iterator<Item = &StringWrite<'a>> {
        let own = save.overridden.contains(&incarnation).then_some(save.id);
        let last = self
            .last(|it| it.overridden.contains(&incarnation))
            .max(own);
        self.possible.iter().copied().filter(move |it| {
            let is_ttl_override =
                it.overridden.contains(&incarnation) && !it.replaces(save, incarnation);
            is_ttl_override && Some(it.id) >= last || last.is_none() && it.id == save.id
        })
    }

    /// Returns the latest required write that passes `test`.
    fn last(&self, test: impl Fn(&StringWrite<'_>) -> bool) -> Option<WriteId> {
        self.required
            .iter()
            .filter(|it| test(it))
            .map(|it| it.id)
            .max()
    }

    /// Returns the incarnations that the answer must include, unless a DEL or PUT has erased them.
    fn lasting_incarnations(&self) -> impl Iterator<Item = WriteId> {
        let incarnations = self.required.iter().filter(|it| it.saves(it.id));
        incarnations.map(|it| it.id).filter(|incarnation| {
            let saved = self.last(|it| it.saves(*incarnation));
            let ends =
                |it: &&StringWrite<'_>| it.ended.contains(incarnation) && Some(it.id) > saved;
            !(self.possible.iter().any(ends)
                || self.allows_merges && self.may_be_collected(*incarnation))
        })
    }

    /// True if some write erases `incarnation`, and leaves the incarnation `spared`, or else no
    /// incarnation at all.
    fn may_be_erased(&self, incarnation: WriteId, spared: Option<WriteId>) -> bool {
        let mut resets = self.possible.iter().filter(|it| it.erases(incarnation));
        resets.any(|it| match spared {
            Some(spared) => !it.erases(spared) || self.may_undo(spared, it),
            None => it.form == Form::Removal || self.allows_merges && self.may_be_collected(it.id),
        })
    }

    fn is_replaced(&self, save: &StringWrite<'_>, incarnation: WriteId) -> bool {
        self.required
            .iter()
            .any(|it| it.replaces(save, incarnation))
    }

    fn is_erased(&self, incarnation: WriteId) -> bool {
        (self.required.iter()).any(|it| it.erases(incarnation) && !self.may_undo(incarnation, it))
    }

    /// The price of a merge: true if `reset`, or a later one, may have been collected while the
    /// first write of `incarnation` was out of reach. A later save of the incarnation earns no
    /// excuse.
    fn may_undo(&self, incarnation: WriteId, reset: &StringWrite<'_>) -> bool {
        let first = self.possible.iter().filter(|it| it.id == incarnation);
        let mut separations = first.flat_map(|it| &it.excuses.separations);
        self.allows_merges
            && separations.any(|separation| {
                let mut resets =
                    (self.possible.iter()).filter(|it| it.erases(incarnation) && it.id >= reset.id);
                resets.any(|it| {
                    let is_removal = it.form == Form::Removal;
                    let is_protected =
                        is_cached(&it.recorded.key) || is_removal && !it.excuses.was_over_budget;
                    let written_ms = it.recorded.at_ms;
                    (is_removal || self.may_be_collected(it.id))
                        && self.answer.at_ms >= separation.from_ms.max(written_ms + MARGIN_MS)
                        && separation.allows_collection(written_ms, is_protected)
                })
            })
    }

    /// The price of a merge: true if a replica may have collected `incarnation` while it missed a
    /// write of the key. For that replica, the incarnation was ended, had expired, or had an
    /// expired leader.
    fn may_be_collected(&self, incarnation: WriteId) -> bool {
        self.possible
            .iter()
            .filter(|it| it.id >= incarnation)
            .any(|last| {
                let end_ms = if last.ended.contains(&incarnation) {
                    last.id.timestamp.ms()
                } else {
                    last.deadline_ms
                };
                let is_missed = |it: &StringWrite<'_>| {
                    it.is_separated() || it.excuses.may_be_late && it.id.timestamp.ms() >= end_ms
                };
                let revives = |it: &StringWrite<'_>| {
                    if last.ended.contains(&incarnation) {
                        it.saves(incarnation)
                    } else if last.is_active_in(incarnation) {
                        it.overridden.contains(&incarnation)
                    } else {
                        it.is_active_in(incarnation)
                    }
                };
                end_ms != NEVER
                    && last.excuses.was_collected(end_ms..)
                    && self.possible.iter().any(|it| is_missed(it))
                    && self.last(|it| revives(it) && !is_missed(it)) <= Some(last.id)
            })
    }
}
