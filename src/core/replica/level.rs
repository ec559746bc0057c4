//! The replica's level, which decides whether it may write patches (protocol §23).
//!
//! Repairs relay writes, so a patch can reach any member. A node therefore raises the level only
//! while it has a link in a new version to all of them. It adopts a higher level from any heartbeat
//! or patch that it receives. With a data directory, it announces a level only once that has the
//! level's format, so no restart takes an announcement back.
//!
//! Invariant: neither the level nor the announced level ever falls.

use super::peers::Peers;
use crate::core::id::writer::Member;
use crate::core::wire::Level;
use crate::core::write::Write;

/// The level in use, and that of the data directory.
#[derive(Debug, Default)]
pub(super) struct Levels {
    level: Level,
    /// The level whose format the data directory has. `None` without a directory.
    persisted: Option<Level>,
}

impl Levels {
    pub(super) fn resumed(level: Level) -> Self {
        Self {
            level,
            persisted: Some(level),
        }
    }

    /// Records that the node has a data directory.
    pub(super) fn enable_persistence(&mut self) {
        self.persisted.get_or_insert(Level::Plain);
    }

    /// Raises the level to at least `level`.
    ///
    /// # Errors
    /// The members, including those that are away, that have no link in a version with that level.
    pub(super) fn raise(&mut self, peers: &Peers, level: Level) -> Result<(), Vec<Member>> {
        if level <= self.level {
            return Ok(());
        }
        let members = peers.others().chain(peers.cluster().away_members());
        let lacks_level = |it: &Member| peers.link(*it).version < Some(level.oldest_version());
        let mut blockers: Vec<_> = members.filter(lacks_level).collect();
        blockers.retain(|member| *member != peers.own());
        blockers.sort_unstable();
        if !blockers.is_empty() {
            return Err(blockers);
        }
        self.level = level;
        Ok(())
    }

    /// Adopts the level of a peer's heartbeat, if it is higher.
    pub(super) fn adopt(&mut self, level: Level) {
        self.level = self.level.max(level);
    }

    /// Adopts the level that a peer's writes need. They may overtake the peer's heartbeat.
    pub(super) fn learn_from(&mut self, writes: &[Write]) {
        if self.level < Level::Mergeable && writes.iter().any(Write::is_patch) {
            self.level = Level::Mergeable;
        }
    }

    pub(super) fn mark_persisted(&mut self, level: Level) {
        debug_assert!((self.persisted.unwrap_or_default()..=self.level).contains(&level));
        self.persisted = Some(level);
    }

    pub(super) fn current(&self) -> Level {
        self.level
    }

    pub(super) fn announced(&self) -> Level {
        self.persisted.unwrap_or(self.level)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::membership::liveness::LinkStatus;
    use crate::core::testing::{member, replica};

    #[test]
    fn the_level_rises_only_while_every_member_has_a_link_that_supports_it() {
        let mut peers = replica(1, &[2, 3]).peers;
        let mut levels = Levels::default();
        let link = |level: Level| {
            Some(LinkStatus {
                version: Some(level.oldest_version()),
                ..LinkStatus::default()
            })
        };
        peers.set_link(member(2), link(Level::Plain));
        assert_eq!(
            levels.raise(&peers, Level::Mergeable),
            Err(vec![member(2), member(3)])
        );
        assert_eq!(levels.current(), Level::Plain);
        for n in [2, 3] {
            peers.set_link(member(n), link(Level::Mergeable));
        }
        assert_eq!(levels.raise(&peers, Level::Mergeable), Ok(()));
        levels.adopt(Level::Plain);
        assert_eq!(levels.announced(), Level::Mergeable);
    }

    #[test]
    fn a_node_with_a_data_directory_announces_a_level_once_it_is_persisted() {
        let mut levels = Levels::default();
        levels.enable_persistence();
        levels.adopt(Level::Mergeable);
        assert_eq!(levels.announced(), Level::Plain);
        levels.mark_persisted(Level::Mergeable);
        assert_eq!(levels.announced(), Level::Mergeable);
    }
}
