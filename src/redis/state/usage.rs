//! The ways in which commands use keys.

/// How a command uses its keys. This decides the grants and the kind of key lock that the command
/// needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Usage {
    /// Uses no keys, and works before AUTH.
    Login,
    /// Uses no keys.
    Nothing,
    /// Uses no keys, but needs the causal metadata of the node that runs the site's commands.
    History,
    Read,
    /// Reads keys that may be too large for one snapshot.
    Combine,
    /// Writes in one step. The reply tells at most whether the key existed.
    Write,
    /// Like `Write`, after a read that the reply does not show.
    Replace,
    /// Writes in one step, and the reply shows the resulting value, as with INCR.
    Count,
    /// Reads and then writes, and the reply depends on the value.
    Update,
    /// Like `Replace`, but it can acquire an application's lock, as SET NX does.
    LocalReplace,
    /// Like `Update`, but it can acquire an application's lock.
    LocalUpdate,
    /// Like `Update`, but adds to this writer's own running total, as in a PN-counter. It must run
    /// on a single node only for a key that one site serves for all.
    Add,
    /// Runs a script, whose calls check their own grants.
    Script,
    /// Runs a read-only script.
    ReadScript,
    /// Uses no keys, but needs the script cache of the node that runs the site's commands.
    ScriptCache,
    /// Changes the subscriptions of its connection.
    Subscription,
}

impl Usage {
    pub(crate) fn reads(self) -> bool {
        matches!(
            self,
            Self::Read | Self::Combine | Self::Count | Self::Update | Self::LocalUpdate | Self::Add
        )
    }

    pub(crate) fn writes(self) -> bool {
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

    /// True if the command can acquire an application's lock. If two nodes ran it at once, both
    /// could grant the same lock.
    pub(crate) fn is_decision(self) -> bool {
        matches!(
            self,
            Self::LocalReplace | Self::LocalUpdate | Self::Script | Self::ReadScript
        )
    }

    pub(crate) fn needs_script_grant(self) -> bool {
        matches!(self, Self::Script | Self::ReadScript | Self::ScriptCache)
    }

    /// True if the command is never relayed, so that the node to which the client is connected
    /// always answers it.
    pub(crate) fn stays_at_node(self) -> bool {
        matches!(self, Self::Login | Self::Nothing | Self::Subscription)
    }

    /// True if a command with this usage and this number of `keys` needs exclusive locks.
    pub(crate) fn is_exclusive(self, keys: usize) -> bool {
        matches!(self, Self::Combine | Self::ReadScript)
            || self.writes() && (keys > 1 || !matches!(self, Self::Write | Self::Count))
    }
}
