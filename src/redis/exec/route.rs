//! Tells which node must run a command: the *home* of the command's keys.

use crate::core::id::Scope;
use crate::core::roles::KeyHome;
use crate::redis::state::usage::Usage;

/// The facts that decide where a command or a transaction runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) home: KeyHome,
    pub(crate) is_decision: bool,
    pub(crate) writes: bool,
}

impl Route {
    /// The least demanding route, which a read or an empty transaction has.
    pub(crate) const LEAST: Self = Self {
        home: KeyHome::Site,
        is_decision: false,
        writes: false,
    };

    pub(crate) fn new(home: KeyHome, usage: Usage) -> Self {
        Self {
            home,
            is_decision: usage.is_decision() || usage == Usage::Add && home == KeyHome::Global,
            writes: usage.writes(),
        }
    }

    /// Returns the route of a command on the keys of a job queue. A write to such keys is a
    /// decision, which means that only one node may run it. The exception is a write that removes
    /// nothing (`only_adds`) and is not an increment.
    pub(crate) fn in_queue(home: KeyHome, usage: Usage, only_adds: bool) -> Self {
        Self {
            home,
            is_decision: usage.is_decision() || usage == Usage::Add || usage.writes() && !only_adds,
            writes: usage.writes(),
        }
    }

    /// Returns the route for two commands that run together.
    pub(crate) fn join(self, other: Self) -> Self {
        Self {
            home: self.home.join(other.home),
            is_decision: self.is_decision || other.is_decision,
            writes: self.writes || other.writes,
        }
    }

    /// Returns the scope whose causal history the command uses. Global keys have their own history.
    /// All other keys use the site's history, even keys that are assigned to one site.
    pub(crate) fn history(self) -> Scope {
        match self.home.scope() {
            Scope::Global => Scope::Global,
            Scope::Site | Scope::Assigned => Scope::Site,
        }
    }

    /// Like `history`, but returns `None` unless the command is a decision (one that can grant a
    /// lock).
    pub(crate) fn decides(self) -> Option<Scope> {
        self.is_decision.then(|| self.history())
    }

    /// True if the home (the executing node) of `scope` must treat the command as a decision, which
    /// no other node may run in the home's place. A decision on global keys is an ordinary command
    /// for the site's home, which only forwards the command.
    pub(crate) fn is_decision_in(self, scope: Scope) -> bool {
        self.is_decision && (scope != Scope::Site || self.home != KeyHome::Global)
    }
}
