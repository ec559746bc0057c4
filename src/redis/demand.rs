//! Tells which home a command needs, before the command is checked.

use super::names::Database;
use super::request::Request;
use super::signature::Usage;
use super::site::Site;
use super::table::{self, COMMANDS};
use crate::core::id::Scope;

/// The facts that decide where a command or a transaction runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Demand {
    /// The scope of the home that runs it.
    pub(super) scope: Scope,
    pub(super) is_decision: bool,
    pub(super) writes: bool,
}

impl Demand {
    /// That of a read, or of an empty transaction.
    pub(super) const LEAST: Self = Self {
        scope: Scope::Site,
        is_decision: false,
        writes: false,
    };

    pub(super) fn new(scope: Scope, usage: Usage) -> Self {
        Self {
            scope,
            is_decision: usage.is_decision(),
            writes: usage.writes(),
        }
    }

    /// Returns `None` for a command that its client's node answers.
    pub(super) fn of(request: &Request, database: Database, site: &Site) -> Option<Self> {
        let signature = &COMMANDS[table::find(request.argument(0))?].signature;
        if signature.usage.stays_at_node() || !signature.takes(request.count()) {
            return None;
        }
        let is_global = |name| {
            site.global
                .iter()
                .any(|it| database.key_starts_with(name, it))
        };
        let scope = if !site.global.is_empty() && signature.key_names(request).any(is_global) {
            Scope::Global
        } else {
            Scope::Site
        };
        Some(Self::new(scope, signature.usage_in(request)))
    }

    /// Returns the demand of both together.
    pub(super) fn join(self, other: Self) -> Self {
        Self {
            scope: self.scope.max(other.scope),
            is_decision: self.is_decision || other.is_decision,
            writes: self.writes || other.writes,
        }
    }

    /// Returns the scope in which it is a decision. A global one passes its site's home like a plain
    /// command.
    pub(super) fn decides(self) -> Option<Scope> {
        self.is_decision.then_some(self.scope)
    }
}
