//! Tells which home a command needs.

use crate::core::id::Scope;
use crate::redis::state::usage::Usage;

/// The facts that decide where a command or a transaction runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Route {
    /// The scope of the home that runs it.
    pub(crate) scope: Scope,
    pub(crate) is_decision: bool,
    pub(crate) writes: bool,
}

impl Route {
    /// That of a read, or of an empty transaction.
    pub(crate) const LEAST: Self = Self {
        scope: Scope::Site,
        is_decision: false,
        writes: false,
    };

    pub(crate) fn new(scope: Scope, usage: Usage) -> Self {
        Self {
            scope,
            is_decision: usage.is_decision() || usage == Usage::Add && scope == Scope::Global,
            writes: usage.writes(),
        }
    }

    /// Returns the route of both together.
    pub(crate) fn join(self, other: Self) -> Self {
        Self {
            scope: self.scope.max(other.scope),
            is_decision: self.is_decision || other.is_decision,
            writes: self.writes || other.writes,
        }
    }

    /// Returns the scope in which it is a decision. A global one passes its site's home like a
    /// plain command.
    pub(crate) fn decides(self) -> Option<Scope> {
        self.is_decision.then_some(self.scope)
    }
}
