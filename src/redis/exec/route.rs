//! Tells which node must run a command: the *home* of the command's keys.

use crate::core::Millis;
use crate::core::redis::home::Place;
use crate::core::roles::KeyHome;
use crate::redis::state::usage::Usage;
use crate::service::site::SiteView;

/// The facts that decide where a command or a transaction runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) home: KeyHome,
    /// True if no two sites may run the command unaware of each other. This matters only for keys
    /// that one site serves for all.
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

    /// Returns the route of a command. A write of a key that one site serves for all is a decision,
    /// unless it removes nothing (`only_adds`) and is not an increment.
    pub(crate) fn new(home: KeyHome, usage: Usage, only_adds: bool) -> Self {
        Self {
            home,
            is_decision: usage.is_decision()
                || home != KeyHome::Site && (usage == Usage::Add || usage.writes() && !only_adds),
            writes: usage.writes(),
        }
    }

    pub(crate) fn place(self, view: &SiteView, now: Millis) -> Place {
        view.homes.place(self.home, self.is_decision, now)
    }

    /// Returns the route for two commands that run together.
    pub(crate) fn join(self, other: Self) -> Self {
        Self {
            home: self.home.join(other.home),
            is_decision: self.is_decision || other.is_decision,
            writes: self.writes || other.writes,
        }
    }
}
