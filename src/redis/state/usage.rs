//! The ways in which commands use keys.

/// How a command uses its keys. This decides the grants and the kind of key lock that it needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Usage {
    /// Uses no keys, and works before AUTH.
    Login,
    /// Uses no keys.
    Nothing,
    /// Uses no keys, but the causal metadata of its site's home.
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
    /// Like `Replace`, but a decision (it can grant a lock), so it needs a site, or a key under
    /// `redis-local`.
    LocalReplace,
    /// Like `Update`, but a decision.
    LocalUpdate,
    /// Like `Update`, but adds to a number through a share, as in a PN-counter. It is a decision
    /// only for a key under `redis-global`, or in a queue.
    Add,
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

    /// True if two nodes that ran the command at once could both grant one lock.
    pub(crate) fn is_decision(self) -> bool {
        matches!(
            self,
            Self::LocalReplace | Self::LocalUpdate | Self::Script | Self::ReadScript
        )
    }

    pub(crate) fn needs_script_grant(self) -> bool {
        matches!(self, Self::Script | Self::ReadScript | Self::ScriptCache)
    }

    /// True if the client's own node answers the command, even in a site.
    pub(crate) fn stays_at_node(self) -> bool {
        matches!(self, Self::Login | Self::Nothing | Self::Subscription)
    }

    /// True if a command with this usage and this number of `keys` needs exclusive locks.
    pub(crate) fn is_exclusive(self, keys: usize) -> bool {
        matches!(self, Self::Combine | Self::ReadScript)
            || self.writes() && (keys > 1 || !matches!(self, Self::Write | Self::Count))
    }
}
