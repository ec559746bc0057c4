//! Tells which home a command needs.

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
    /// The route of a read, or of an empty transaction.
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

    /// Returns the route of a command whose keys have the role `queue`. There, each write is a
    /// decision, unless it `only_adds` and is not an increment.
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

    /// Returns the scope whose causal history the command uses. Assigned keys use the history of
    /// their site.
    pub(crate) fn history(self) -> Scope {
        match self.home.scope() {
            Scope::Global => Scope::Global,
            Scope::Site | Scope::Assigned => Scope::Site,
        }
    }

    /// Returns the scope of the command's history if the command is a decision, and otherwise
    /// `None`.
    pub(crate) fn decides(self) -> Option<Scope> {
        self.is_decision.then(|| self.history())
    }

    /// True if the home of `scope` treats the command as a decision. A decision on global keys
    /// passes its site's home like a plain command.
    pub(crate) fn is_decision_in(self, scope: Scope) -> bool {
        self.is_decision && (scope != Scope::Site || self.home != KeyHome::Global)
    }
}
