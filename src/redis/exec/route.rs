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
    /// True if it only reads or adds, so that any site may run it on its own copy of a queue.
    pub(crate) is_additive: bool,
}

impl Route {
    /// That of a read, or of an empty transaction.
    pub(crate) const LEAST: Self = Self {
        home: KeyHome::Site,
        is_decision: false,
        writes: false,
        is_additive: true,
    };

    /// A command that `only_adds` is still not additive as a decision or an increment.
    pub(crate) fn new(home: KeyHome, usage: Usage, only_adds: bool) -> Self {
        Self {
            home,
            is_decision: usage.is_decision() || usage == Usage::Add && home == KeyHome::Global,
            writes: usage.writes(),
            is_additive: (only_adds || !usage.writes())
                && !usage.is_decision()
                && usage != Usage::Add,
        }
    }

    /// Returns the route of both together.
    pub(crate) fn join(self, other: Self) -> Self {
        Self {
            home: self.home.join(other.home),
            is_decision: self.is_decision || other.is_decision,
            writes: self.writes || other.writes,
            is_additive: self.is_additive && other.is_additive,
        }
    }

    /// Returns the scope of the history with which it runs. Assigned keys have that of their site.
    pub(crate) fn history(self) -> Scope {
        match self.home.scope() {
            Scope::Global => Scope::Global,
            Scope::Site | Scope::Assigned => Scope::Site,
        }
    }

    /// Returns that scope if it is a decision.
    pub(crate) fn decides(self) -> Option<Scope> {
        self.is_decision.then(|| self.history())
    }

    /// True if it passes the home of `scope` as a decision. A global one passes its site's home
    /// like a plain command.
    pub(crate) fn is_decision_in(self, scope: Scope) -> bool {
        self.is_decision && (scope != Scope::Site || self.home != KeyHome::Global)
    }
}
