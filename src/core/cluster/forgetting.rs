//! Decisions to forget a member, and what becomes of two nodes that meet after them.
//!
//! Nobody waits for a member that is forgotten: what only it had is given up, and deletes are thrown away without it. So when it returns it
//! empties itself, and fetches what there is. If two sides of a cut have forgotten each other, the larger decision stands, and the other side
//! does that.

use serde::{Deserialize, Serialize};

use super::Cluster;
use crate::core::name::{Life, Member};
use crate::core::stamp::Stamp;

/// How much later than by the maker's clock a life may have begun that a decision means: clocks differ.
const MARGIN_MS: u64 = 100;

/// A decision to forget a member. Of two about one member the later one counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Decision {
    /// When it was taken.
    pub at: Stamp,
    /// By whom.
    pub by: Member,
    /// How many members that one saw up, itself included.
    pub up: u16,
}

/// Who speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stranger {
    /// Who.
    pub member: Member,
    /// In which life.
    pub life: Life,
    /// Whether it has what others had when it began, or found nobody who had anything.
    pub joined: bool,
}

/// What comes of a word of another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Meeting {
    /// Both go on together.
    Heed,
    /// It is forgotten, or gives way to this node: nothing of it counts until it has begun a new life.
    Ignore,
    /// This node is forgotten, or gives way to the other one: it empties itself.
    BeginAnew,
}

impl Cluster {
    /// Has everybody forget a member: all its lives until now, seen or not; and those of whoever was forgotten before, too: on the other side of a
    /// cut one of them may have begun a life that nobody here has waited for.
    pub fn forget(&mut self, member: Member, decision: Decision) {
        let until = Life::starting(decision.at.ms() + MARGIN_MS, u64::MAX);
        self.standings.entry(member).or_default().forgotten = true;
        for standing in self.standings.values_mut().filter(|it| it.forgotten) {
            standing.life = standing.life.max(until);
        }
        self.decisions.insert(member, decision);
        self.limit_forgotten();
    }

    /// Who was forgotten last, by whom.
    pub fn decisions(&self) -> impl Iterator<Item = (Member, Decision)> + '_ {
        let decisions = self.decisions.iter();
        decisions.map(|(member, decision)| (*member, *decision))
    }

    /// A node has said what it knows. `own` is this one, which has what others gave it since the life `begun`.
    pub fn hear(&mut self, own: Stranger, begun: Life, from: Stranger, theirs: &Self) -> Meeting {
        if !self.forgets(from.member, from.life) && self.life(from.member) > from.life {
            return Meeting::Ignore;
        }
        // Who decided without knowing a memory did not wait for what is in it.
        let unmet = theirs.life(own.member) < begun && theirs.news(self).next().is_some();
        let unmet_it = self.life(from.member) < from.life && self.news(theirs).next().is_some();
        let forgot_it = self.forgets(from.member, from.life) || unmet_it;
        // Who was forgotten, and has served since without knowing of it, has what nobody waits for.
        let unaware = theirs.decisions.get(&own.member) > self.decisions.get(&own.member);
        let is_over = theirs.forgets(own.member, own.life) || theirs.life(own.member) > own.life;
        let forgot_me = is_over || unmet || own.joined && unaware;
        let mut gives_way = self.excludes(theirs) || unmet && unmet_it;
        if (gives_way || forgot_it || forgot_me) && own.joined != from.joined {
            // Who has nothing gives way to who has something.
            if own.joined {
                return Meeting::Ignore;
            }
            gives_way = true;
        } else if gives_way && self.news(theirs).max() > theirs.news(self).max() {
            return Meeting::Ignore;
        }
        if gives_way {
            let removals = std::mem::take(&mut self.removals);
            *self = theirs.clone();
            self.removals.extend(removals);
            self.learn_removals(theirs);
            Meeting::BeginAnew
        } else if forgot_me {
            self.learn(theirs);
            Meeting::BeginAnew
        } else if forgot_it {
            Meeting::Ignore
        } else {
            self.learn(theirs);
            self.meet(from.member, from.life);
            Meeting::Heed
        }
    }

    /// The decisions that this one knows and the other one does not, by their weight: how many members were up, when, by whom, about whom.
    fn news<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = (u16, Stamp, Member, Member)> + 'a {
        let newer = |(whom, decision): &(Member, Decision)| {
            other
                .decisions
                .get(whom)
                .is_none_or(|known| known < decision)
        };
        let news = self.decisions().filter(newer);
        news.map(|(whom, it)| (it.up, it.at, it.by, whom))
    }

    /// Whether one of the two knows a decision to forget the maker of one that only the other one knows.
    fn excludes(&self, other: &Self) -> bool {
        self.news(other).any(|(_, _, by, whom)| {
            let mut theirs = other.news(self);
            theirs.any(|(_, _, their, other)| whom == their || other == by)
        })
    }
}
