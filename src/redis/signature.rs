//! The facts about a command that are checked before it runs or is queued.

use super::request::{Request, is_word};
use crate::core::write::boxes::integer;

/// The places of a command's keys among its arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyPlaces {
    Keyless,
    First,
    Each,
    /// Each key is followed by its value.
    Pairs,
    /// The key follows the subcommand USAGE. Any other has none.
    AfterUsage,
    /// The keys follow a script and their number.
    Counted,
}

/// A command's use of its keys, which decides its grants and its kind of turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    /// Uses no keys, and works before AUTH.
    Login,
    /// Uses no keys.
    Nothing,
    /// Uses no keys, but the metadata of its site's home.
    History,
    Read,
    /// Reads keys that may be too large for one snapshot.
    Combine,
    /// Writes in one step. The reply tells at most whether the key existed.
    Write,
    /// Like `Write`, after a read that the reply does not show.
    Replace,
    /// Writes in one step, and the reply shows the value.
    Count,
    /// Reads and then writes, and the reply depends on the value.
    Update,
    /// Like `Replace`, but a decision: it needs a site, or a key under `redis-local`.
    LocalReplace,
    /// Like `Update`, but a decision.
    LocalUpdate,
    /// Like `LocalUpdate`, for a key under `redis-global`.
    GlobalUpdate,
    /// Runs a script, whose calls check their own grants.
    Script,
    /// Like `Script`, without any write.
    ReadScript,
    /// Uses no keys, but the scripts of its site's home.
    ScriptCache,
    /// Changes the subscriptions of its connection.
    Subscription,
}

impl Usage {
    pub(super) fn reads(self) -> bool {
        matches!(
            self,
            Self::Read
                | Self::Combine
                | Self::Count
                | Self::Update
                | Self::LocalUpdate
                | Self::GlobalUpdate
        )
    }

    pub(super) fn writes(self) -> bool {
        !matches!(
            self,
            Self::Login
                | Self::Nothing
                | Self::History
                | Self::Read
                | Self::Combine
                | Self::ReadScript
                | Self::ScriptCache
                | Self::Subscription
        )
    }

    /// True if two nodes that ran the command at once could both grant one lock.
    pub(super) fn is_decision(self) -> bool {
        matches!(
            self,
            Self::LocalReplace
                | Self::LocalUpdate
                | Self::GlobalUpdate
                | Self::Script
                | Self::ReadScript
        )
    }

    pub(super) fn needs_script_grant(self) -> bool {
        matches!(self, Self::Script | Self::ReadScript | Self::ScriptCache)
    }

    /// True if the client's own node answers the command, even in a site.
    pub(super) fn stays_at_node(self) -> bool {
        matches!(self, Self::Login | Self::Nothing | Self::Subscription)
    }

    /// True if no other command may use any of the `keys` meanwhile.
    pub(super) fn is_exclusive(self, keys: usize) -> bool {
        matches!(self, Self::Combine | Self::ReadScript)
            || self.writes() && (keys > 1 || !matches!(self, Self::Write | Self::Count))
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Signature {
    /// In capitals.
    pub(super) name: &'static str,
    /// The number of arguments with the name. A negative number -N means at least N.
    pub(super) arity: i8,
    pub(super) keys: KeyPlaces,
    /// The usage without options.
    pub(super) usage: Usage,
}

impl Signature {
    pub(super) fn takes(&self, count: usize) -> bool {
        let least = usize::from(self.arity.unsigned_abs());
        count == least || self.arity < 0 && count > least
    }

    pub(super) fn key_names<'a>(
        &self,
        request: &'a Request,
    ) -> impl ExactSizeIterator<Item = &'a [u8]> + use<'a> {
        let (first, step, count) = match self.keys {
            KeyPlaces::Keyless => (1, 1, 0),
            KeyPlaces::First => (1, 1, 1),
            KeyPlaces::Each => (1, 1, usize::MAX),
            KeyPlaces::Pairs => (1, 2, usize::MAX),
            KeyPlaces::Counted => {
                let count = integer(request.argument(2)).and_then(|it| it.try_into().ok());
                (3, 1, count.unwrap_or(0))
            }
            KeyPlaces::AfterUsage => (2, 1, is_word(request.argument(1), "USAGE").into()),
        };
        request.arguments(first).step_by(step).take(count)
    }

    /// Returns the usage with the options of SET or of an expiry, which follow its two arguments.
    pub(super) fn usage_in(&self, request: &Request) -> Usage {
        if self.usage != Usage::Write || self.keys != KeyPlaces::First || request.count() <= 3 {
            return self.usage;
        }
        let has = |option| request.arguments(3).any(|it| is_word(it, option));
        match self.name {
            "SET" if has("GET") => Usage::LocalUpdate,
            "SET" if has("NX") => Usage::LocalReplace,
            "SET" => Usage::Replace,
            _ => Usage::Update,
        }
    }
}
