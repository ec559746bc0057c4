//! Joins, the only repair: a replica asks for what another one has of some slots and it has not.
//!
//! That is how an empty one begins, how cuts heal, how lost pushes are made up for, and how slots move. An answer has all that is lacking of
//! the first slots that were asked for, and is taken over as it is; the rest is asked for anew.

use std::sync::Arc;

use super::Replica;
use crate::core::Millis;
use crate::core::everybody::Heard;
use crate::core::holding::Holding;
use crate::core::losses::Losses;
use crate::core::name::{Life, Member};
use crate::core::sharding::placement::slot_of;
use crate::core::slots::Slots;
use crate::core::stamp::Stamp;
use crate::core::store::Asked;
use crate::core::wire::{JoinRefusal, JoinRequest, Page, Want};
use crate::core::write::Write;

/// A join that is under way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Asking {
    /// Who was asked.
    pub whom: Member,
    /// In which life. What an ended one had is not to come back after the floors have passed it.
    pub life: Life,
    /// When.
    pub at: Millis,
    /// By which request.
    pub number: u64,
}

impl Replica {
    /// Whom to ask for what, if anything is lacking and nobody is being asked.
    pub fn next_join(&mut self, now: Millis) -> Option<(Member, JoinRequest)> {
        let is_asking = |asking: Asking| now - asking.at < self.rules.answer_ms;
        if self.asking.is_some_and(is_asking) {
            return None;
        }
        let (whom, slots) = self.source(now)?;
        let life = self.cluster.life(whom);
        self.joins += 1;
        self.asking = Some(Asking {
            whom,
            life,
            at: now,
            number: self.joins,
        });
        let wants = self.holdings.within(&slots).map(|holding| Want {
            slots: holding.slots,
            covered: holding.covered,
        });
        let request = JoinRequest {
            from: self.stranger(),
            number: self.joins,
            decided: self.cluster.decided(),
            wants: wants.collect(),
        };
        Some((whom, request))
    }

    /// Whether it is being told what it lacks.
    pub fn is_joining(&self) -> bool {
        self.asking.is_some()
    }

    /// Somebody who has something that is lacking here, and in which slots.
    fn source(&mut self, now: Millis) -> Option<(Member, Slots)> {
        let unjoined = self.unjoined();
        let has_waited = now - self.lacking_since >= self.rules.bootstrap_ms;
        let is_alone = || {
            let since = now.saturating_sub(self.rules.silence_ms);
            self.everybody.heard_since(since).is_empty()
        };
        // It comes back with all that it keeps to another address, and nobody is there to tell.
        if !self.is_named && unjoined.is_empty() && has_waited && is_alone() {
            self.is_named = true;
        }
        if !unjoined.is_empty() {
            let joined = |heard: &Heard| {
                let holdings = heard.latest.report.holdings.iter();
                let joined = holdings.filter(|holding| holding.joined);
                joined.fold(Slots::none(), |slots, it| {
                    slots.or(&it.slots.and(&unjoined))
                })
            };
            if let Some(source) = self.one_of(now, joined) {
                return Some(source);
            }
            if has_waited {
                // Nobody who is up has anything of them. Who has died may have told what it had, and not given all of it: better to tell of too
                // many losses than of too few.
                self.holdings.be_joined(&unjoined);
                let mut losses = std::mem::take(&mut self.losses);
                Arc::make_mut(&mut losses)
                    .forget(|stream| self.slots_of(stream.group).meets(&unjoined));
                self.losses = losses;
                self.is_named = true;
            }
        }
        self.one_of(now, |heard| {
            let before = heard.before.as_deref();
            before.map_or_else(Slots::none, |report| self.lacks(&report.holdings))
        })
    }

    pub(super) fn unjoined(&self) -> Slots {
        self.holdings.slots_where(|holding| !holding.joined)
    }

    /// The slots of which another one has something that is lacking here.
    fn lacks(&self, other: &[Holding]) -> Slots {
        let pairs = self
            .holdings
            .iter()
            .flat_map(|own| other.iter().map(move |it| (own, it)));
        let lacking = pairs.filter(|(own, other)| !own.has_all_of(other));
        lacking.fold(Slots::none(), |slots, (own, other)| {
            slots.or(&own.slots.and(&other.slots))
        })
    }

    /// One of those who were heard lately and have any of the slots that `of` finds, each in its turn.
    fn one_of(&self, now: Millis, of: impl Fn(&Heard) -> Slots) -> Option<(Member, Slots)> {
        let members = self.cluster.members();
        let heard = members.filter_map(|member| {
            let heard = self.everybody.heard(member, &self.cluster)?;
            (now - heard.at < self.rules.silence_ms).then_some((member, heard))
        });
        let slots = heard.map(|(member, heard)| (member, of(heard)));
        let mut sources: Vec<_> = slots.filter(|(_, slots)| !slots.is_empty()).collect();
        let count = u64::try_from(sources.len()).ok()?;
        let at = usize::try_from(self.joins.checked_rem(count)?).ok()?;
        Some(sources.swap_remove(at))
    }

    /// What is here of the slots that another one asks for.
    ///
    /// # Errors
    /// [`JoinRefusal`] if the two would not go on together.
    pub fn asked(&mut self, request: JoinRequest, now: Millis) -> Result<Vec<Asked>, JoinRefusal> {
        let from = request.from;
        let is_over = self.cluster.life(from.member) > from.life
            || self.cluster.forgets(from.member, from.life);
        if is_over || request.decided != self.cluster.decided() {
            return Err(JoinRefusal::OtherCluster);
        }
        self.answered = Some(now);
        let mut asked = Vec::new();
        for Want { slots, covered } in request.wants {
            let held = self.holdings.within(&slots);
            let held = held.chain(self.leftovers.within(&slots));
            asked.extend(held.map(|holding| Asked {
                holding,
                had: covered.clone(),
            }));
        }
        Ok(asked)
    }

    /// What this replica remembers of losses.
    pub fn losses(&self) -> &Arc<Losses> {
        &self.losses
    }

    /// The join of this number has ended: takes over what it has brought. Returns what the store is to take over, in this order. `None` if it is not to be used.
    pub fn joined(
        &mut self,
        number: u64,
        page: Option<Page>,
        now: Millis,
    ) -> Option<(Page, Vec<Write>)> {
        let asking = self.asking.take_if(|asking| asking.number == number)?;
        let is_late = now - asking.at >= self.rules.answer_ms;
        let Asking { whom, life, .. } = asking;
        let goes_on = self.cluster.has(whom) && self.cluster.life(whom) == life;
        let mut page = page.filter(|_| !is_late && goes_on)?;
        // Of what has come meanwhile by other ways the tombstones may be gone already.
        let whole = page.parts.iter().filter(|part| part.whole);
        let whole = whole.fold(Slots::none(), |slots, it| slots.or(&it.holding.slots));
        page.writes.retain(|write| {
            let slot = slot_of(&write.key);
            let holding = self.holdings.of(slot);
            whole.has(slot) || holding.is_some_and(|it| !it.covered.covers(&write.name()))
        });
        let stamps = page.writes.iter().map(|write| write.name().stamp);
        self.time = stamps.fold(self.time, Stamp::max);
        if page.losses != Losses::default() {
            Arc::make_mut(&mut self.losses).merge(&page.losses);
        }
        for part in &page.parts {
            self.holdings.merge(&part.holding);
        }
        self.turns.note_all();
        Some((page, self.release()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use super::*;
    use crate::core::cluster::Cluster;
    use crate::core::id::Key;
    use crate::core::metadata::Metadata;
    use crate::core::replica::Subject;
    use crate::core::testing::{member, name, replica, stream};
    use crate::core::wire::{Part, Status};

    /// An empty replica that has asked the other one at 20 ms, and the number of its question.
    fn asking() -> (Replica, u64) {
        let (mut newcomer, mut source) = (replica(1, &[2]), replica(2, &[1]));
        source.next_join(10);
        newcomer.hear(Arc::new(source.heartbeat(Status::Serving, 20)), 20);
        let (_, request) = newcomer.next_join(20).unwrap();
        (newcomer, request.number)
    }

    #[test]
    fn a_replica_serves_once_it_has_what_the_others_have() {
        let (mut newcomer, number) = asking();
        assert!(!newcomer.has_joined());
        let mut holding = newcomer.held().next().unwrap().clone();
        holding.joined = true;
        let mut page = Page::default();
        page.parts.push(Part {
            holding,
            whole: true,
        });
        newcomer.joined(number, Some(page), 21).unwrap();
        assert!(newcomer.has_joined());
    }

    #[test]
    fn only_the_answer_to_the_last_question_is_used() {
        let (mut newcomer, first) = asking();
        newcomer.joined(first, None, 21);
        let (_, second) = newcomer.next_join(22).unwrap();
        let mut is_used = |number| newcomer.joined(number, Some(Page::default()), 23).is_some();
        assert!(!is_used(first));
        assert!(is_used(second.number));
    }

    #[test]
    fn the_answer_of_a_member_that_has_restarted_since_is_void() {
        let (mut newcomer, number) = asking();
        let mut cluster = Cluster::clone(newcomer.cluster());
        cluster.meet(member(2), Life::starting(9_000, 0));
        newcomer.set_cluster(Arc::new(cluster), BTreeSet::new(), 21);
        assert!(newcomer.joined(number, Some(Page::default()), 22).is_none());
    }

    #[test]
    fn what_the_only_source_had_when_it_died_in_the_middle_of_a_join_is_told_to_be_lost() {
        let mut source = replica(2, &[1]);
        assert_eq!(source.next_join(10), None, "nobody has anything");
        let mut newcomer = replica(1, &[2]);
        newcomer.hear(Arc::new(source.heartbeat(Status::Serving, 20)), 20);
        let (whom, request) = newcomer.next_join(20).unwrap();
        assert_eq!(whom, member(2));
        let read = Key::new("read").unwrap();
        let mut slots = Slots::none();
        slots.insert((slot_of(&read) + 1) % 2);
        let mut page = Page::default();
        page.losses.note(stream(3), Stamp::at(7));
        page.parts.push(Part {
            holding: Holding {
                slots,
                ..source.holdings.iter().next().unwrap().clone()
            },
            whole: true,
        });
        assert!(newcomer.joined(request.number, Some(page), 21).is_some());

        let alone = replica(1, &[]).cluster;
        newcomer.set_cluster(alone, BTreeSet::new(), 40);
        assert_eq!(newcomer.next_join(60), None);
        newcomer.progress(60, 1_000);
        let mut metadata = Metadata::default();
        let seen = name(3, 7);
        Arc::make_mut(&mut metadata.past)
            .clock
            .raise(seen.stream, seen.stamp);
        let admitted = newcomer.admit(Subject::Key(&read), &metadata).unwrap();
        assert_eq!(
            admitted.lost.get(&seen.stream),
            Some(&(Stamp::ZERO, seen.stamp))
        );
    }
}
