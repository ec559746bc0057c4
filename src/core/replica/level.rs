//! The replica's level, which decides whether it may write patches (protocol §23).
//!
//! Repairs relay writes, so a patch can reach any member. A node therefore raises the level only
//! while it has a link in a new version to all of them. It adopts a higher level from any heartbeat
//! or patch that it receives. With a data directory, it announces a level only once that has the
//! level's format, so no restart takes an announcement back.

use super::Replica;
use crate::core::id::writer::Member;
use crate::core::wire::Level;
use crate::core::write::Write;

impl Replica {
    /// Returns the kinds of write in use.
    pub fn level(&self) -> Level {
        self.level
    }

    /// Raises the level to at least `level`.
    ///
    /// # Errors
    /// The members, including those that are away, that have no link in a version with that level.
    pub fn raise_level(&mut self, level: Level) -> Result<(), Vec<Member>> {
        if level <= self.level {
            return Ok(());
        }
        let members = self.other_members().chain(self.cluster.away_members());
        let lacks_level = |it: &Member| self.link(*it).version < Some(level.oldest_version());
        let mut blockers: Vec<_> = members.filter(lacks_level).collect();
        blockers.retain(|member| *member != self.own);
        blockers.sort_unstable();
        if !blockers.is_empty() {
            return Err(blockers);
        }
        self.level = level;
        Ok(())
    }

    /// Returns the level that heartbeats carry, and by which the links refuse older nodes.
    pub fn announced_level(&self) -> Level {
        match self.persisted_report {
            Some(_) => self.persisted_level,
            None => self.level,
        }
    }

    /// Records that the data directory has the format of `level`.
    pub fn mark_level_persisted(&mut self, level: Level) {
        debug_assert!((self.persisted_level..=self.level).contains(&level));
        self.persisted_level = level;
    }

    /// True if this node and all peers that are up have announced `level`.
    pub fn is_level_everywhere(&self, level: Level) -> bool {
        self.announced_level() >= level && self.all_up_and_linked(|peer| peer.latest.level >= level)
    }

    /// Adopts the level that a peer's writes need. They may overtake the peer's heartbeat.
    pub(super) fn learn_level_from(&mut self, writes: &[Write]) {
        if self.level < Level::Mergeable && writes.iter().any(Write::is_patch) {
            self.level = Level::Mergeable;
        }
    }
}
