//! The replica's level, which decides which kinds of write it may make (protocol §23).
//!
//! Repairs relay writes, so a write of a new kind can reach any member. A node therefore raises the
//! level only while it has a link to every member, in a protocol version with that level. It adopts
//! a higher level from any heartbeat or cell that it receives. A node with a data directory
//! announces a level only after the directory has been upgraded to that level's format, so a
//! restart never lowers the announced level.
//!
//! A node that has started without data also raises its level automatically, in two cases:
//!
//! - The cluster is new, and takes the highest level. A cluster is new if all its members are
//!   *founding*: they started empty, and have heard only from other founding nodes.
//! - The node's settings ask for a level, and no node that it has contacted is too old for that
//!   level. This case does not need a link to every member.
//!
//! Invariant: neither the level nor the announced level ever decreases.

use super::Peers;
use crate::core::id::writer::Member;
use crate::core::membership::liveness::{Contact, LinkStatus};
use crate::core::wire::{Heartbeat, Level};
use crate::core::write::cell::CellChange;
use crate::core::write::{Content, Value, Write};

/// A replica's level (the set of write kinds in use): in memory, on disk and in the settings.
#[derive(Debug)]
pub(crate) struct Levels {
    level: Level,
    /// The level at the start, or at the last [`Levels::take_rise`].
    published: Level,
    /// The level of the data directory's format. `None` if the node has no data directory.
    persisted: Option<Level>,
    /// The level that the node's settings ask for.
    configured: Level,
    /// The oldest protocol version that any link has used since the node started without data.
    /// `None` if the node started with data.
    oldest_version: Option<u8>,
    is_founding: bool,
}

impl Levels {
    /// Returns the levels of a node that starts without a checkpoint.
    pub(crate) fn new() -> Self {
        Self {
            level: Level::Plain,
            published: Level::Plain,
            persisted: None,
            configured: Level::Plain,
            oldest_version: Some(u8::MAX),
            is_founding: true,
        }
    }

    /// Returns the levels of a node that resumes from a checkpoint with `level`. `has_writes` is
    /// false if the checkpoint holds no write.
    pub(crate) fn resumed(level: Level, has_writes: bool) -> Self {
        Self {
            level,
            published: level,
            persisted: Some(level),
            configured: Level::Plain,
            oldest_version: (!has_writes).then_some(u8::MAX),
            is_founding: !has_writes && level == Level::Plain,
        }
    }

    /// Records that the node has a data directory.
    pub(crate) fn enable_persistence(&mut self) {
        self.persisted.get_or_insert(Level::Plain);
    }

    pub(crate) fn configure(&mut self, level: Level) {
        self.configured = level;
    }

    /// Records that the node belongs to an existing cluster, so it does not take the highest level
    /// automatically.
    pub(crate) fn end_founding(&mut self) {
        self.is_founding = false;
    }

    /// Raises the level to at least `level`.
    ///
    /// # Errors
    /// Returns the members that block the rise. A member blocks it, even while away, if this node
    /// has no link to that member in a protocol version that supports `level`.
    pub(crate) fn raise(&mut self, peers: &Peers, level: Level) -> Result<(), Vec<Member>> {
        if level <= self.level {
            return Ok(());
        }
        let lacks_level = |it: &Member| peers.link(*it).version < Some(level.oldest_version());
        let mut blockers: Vec<_> = other_members(peers).filter(lacks_level).collect();
        blockers.sort_unstable();
        if !blockers.is_empty() {
            return Err(blockers);
        }
        self.level = level;
        Ok(())
    }

    /// True if [`Levels::review`] may still raise the level.
    pub(crate) fn may_rise(&self) -> bool {
        self.level < self.configured || self.is_founding && self.level < Level::HIGHEST
    }

    /// Takes the highest level in a new cluster, and otherwise the configured level, if the members
    /// allow it. The node must be serving, because before that it may not know all members.
    ///
    /// A node without peers takes the highest level only once it `has_writes`, because it may yet
    /// join a cluster that runs an older version.
    pub(crate) fn review(&mut self, peers: &Peers, has_writes: bool) {
        let is_founding = |it| peers.reports(it).is_some_and(|it| it.latest.is_founding);
        if self.is_founding
            && other_members(peers).all(is_founding)
            && (has_writes || other_members(peers).next().is_some())
        {
            let _ = self.raise(peers, Level::HIGHEST);
        }
        let may_lack_level = |member| {
            let contact = peers.link(member).contact;
            contact == Contact::Pending || contact.is_mismatch()
        };
        if self.oldest_version >= Some(self.configured.oldest_version())
            && !other_members(peers).any(may_lack_level)
        {
            self.level = self.level.max(self.configured);
        }
        let _ = self.raise(peers, self.configured);
    }

    pub(crate) fn record_link(&mut self, status: LinkStatus) {
        if let Some(version) = status.version {
            self.oldest_version = self.oldest_version.map(|oldest| oldest.min(version));
        }
    }

    /// Adopts the level of a peer's heartbeat, if that level is higher than this node's.
    pub(crate) fn record_heartbeat(&mut self, heartbeat: &Heartbeat) {
        self.level = self.level.max(heartbeat.level);
        self.is_founding &= heartbeat.is_founding;
    }

    /// Raises the level to the one that a peer's `writes` require. The writes may arrive before the
    /// heartbeat that announces that level.
    pub(crate) fn learn_from(&mut self, writes: &[Write]) {
        if self.level == Level::HIGHEST {
            return;
        }
        for write in writes {
            self.adopt(level_of(&write.version.content));
        }
    }

    /// Takes a level that another node is known to have, if that level is higher than this node's.
    pub(crate) fn adopt(&mut self, level: Level) {
        self.level = self.level.max(level);
    }

    pub(crate) fn mark_persisted(&mut self, level: Level) {
        debug_assert!((self.persisted.unwrap_or_default()..=self.level).contains(&level));
        self.persisted = Some(level);
    }

    /// True if the level has risen since the last [`Levels::take_rise`].
    pub(crate) fn has_risen(&self) -> bool {
        self.level != self.published
    }

    /// Returns the level if it has risen since the last call.
    pub(crate) fn take_rise(&mut self) -> Option<Level> {
        let risen = self.has_risen().then_some(self.level);
        self.published = self.level;
        risen
    }

    pub(crate) fn current(&self) -> Level {
        self.level
    }

    /// Returns the level at which the node would make its next write. A new node without peers
    /// would first rise to the highest level.
    pub(crate) fn offered(&self, peers: &Peers) -> Level {
        if self.is_founding() && other_members(peers).next().is_none() {
            Level::HIGHEST
        } else {
            self.level
        }
    }

    pub(crate) fn announced(&self) -> Level {
        self.persisted.unwrap_or(self.level)
    }

    /// True while the node may belong to a new cluster that has not announced the highest level.
    pub(crate) fn is_founding(&self) -> bool {
        self.is_founding && self.announced() < Level::HIGHEST
    }
}

/// Returns the lowest level at which a write with this content is allowed.
fn level_of(content: &Content) -> Level {
    let Some(changes) = content.cell_changes() else {
        let is_raw = content.value().is_some_and(Value::is_raw);
        return if is_raw { Level::Strings } else { Level::Plain };
    };
    let cells = || changes.iter().filter_map(CellChange::cell);
    if cells().any(|it| it.needs_shares()) {
        Level::Shares
    } else if cells().any(|it| it.needs_strings()) {
        Level::Strings
    } else if cells().any(|it| it.has_incarnation()) {
        Level::Incarnations
    } else {
        Level::Mergeable
    }
}

/// Returns the other members, including those that are away.
fn other_members(peers: &Peers) -> impl Iterator<Item = Member> {
    let members = peers.others().chain(peers.cluster().away_members());
    members.filter(|member| *member != peers.own())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::replica::Replica;
    use crate::core::replica::tests::bootstrapped;
    use crate::core::testing::{heartbeat, member, replica};
    use crate::core::wire::{INCARNATIONS_VERSION, PATCH_VERSION};

    fn at_level(level: Level) -> Heartbeat {
        Heartbeat {
            level,
            ..Heartbeat::clone(&heartbeat(&replica(2, &[1]), 0))
        }
    }

    /// Sets the link to member `n`. Without a version, the member is down.
    fn link(replica: &mut Replica, n: u16, version: Option<u8>) {
        let status = LinkStatus {
            contact: version.map_or(Contact::Absent, |_| Contact::Steady),
            version,
            ..LinkStatus::default()
        };
        replica.set_link(member(n), Some(status));
        replica.review_level();
    }

    fn hear(replica: &mut Replica, peer: &Replica) {
        let heartbeat = heartbeat(peer, 0);
        let mut cluster = (**replica.cluster()).clone();
        cluster.merge(&heartbeat.cluster);
        replica.set_cluster(cluster.into(), [].into(), 0);
        let link = LinkStatus {
            contact: Contact::Steady,
            version: Some(Level::HIGHEST.oldest_version()),
            ..LinkStatus::default()
        };
        replica.set_link(heartbeat.from.member, Some(link));
        replica.receive_heartbeat(heartbeat, 0);
    }

    #[test]
    fn a_cluster_takes_the_highest_level_once_all_members_are_founding() {
        for (is_last_new, expected) in [(true, Level::HIGHEST), (false, Level::Plain)] {
            let mut first = bootstrapped(1, &[2, 3]);
            hear(&mut first, &bootstrapped(2, &[1, 3]));
            assert_eq!(first.offered_level(), Level::Plain);
            let mut last = bootstrapped(3, &[1, 2]);
            if !is_last_new {
                last.levels.end_founding();
            }
            hear(&mut first, &last);
            assert_eq!(first.level(), expected);
        }
    }

    #[test]
    fn a_node_that_has_heard_an_existing_cluster_founds_none_after_its_upgrade() {
        let mut first = bootstrapped(1, &[2]);
        let mut older = bootstrapped(2, &[1]);
        older.levels.end_founding();
        hear(&mut first, &older);
        let mut restarted = bootstrapped(2, &[1]);
        hear(&mut first, &restarted);
        hear(&mut restarted, &first);
        assert_eq!([first.level(), restarted.level()], [Level::Plain; 2]);
    }

    #[test]
    fn a_new_node_that_is_alone_offers_the_highest_level_and_takes_it_with_a_write() {
        let mut joining = bootstrapped(1, &[]);
        joining.review_level();
        assert_eq!(joining.offered_level(), Level::HIGHEST);
        let mut existing = bootstrapped(2, &[1]);
        existing.levels.end_founding();
        hear(&mut joining, &existing);
        assert_eq!(
            [joining.level(), joining.offered_level()],
            [Level::Plain; 2]
        );

        let mut alone = bootstrapped(1, &[]);
        alone.raise_level_for_write(Level::Mergeable).unwrap();
        assert_eq!(alone.level(), Level::HIGHEST);
    }

    #[test]
    fn the_setting_is_enough_for_an_empty_node_unless_it_has_reached_an_older_one() {
        for (version, expected) in [
            (INCARNATIONS_VERSION, Level::Incarnations),
            (PATCH_VERSION, Level::Plain),
        ] {
            let mut node = bootstrapped(1, &[2, 3]);
            node.levels.configure(Level::Incarnations);
            link(&mut node, 2, Some(version));
            link(&mut node, 2, None);
            assert_eq!(
                node.level(),
                Level::Plain,
                "the link to member 3 is pending"
            );
            link(&mut node, 3, None);
            assert_eq!(node.level(), expected);
        }
    }

    #[test]
    fn the_setting_of_a_node_with_data_waits_for_all_members() {
        let mut node = bootstrapped(1, &[2]);
        node.levels = Levels::resumed(Level::Plain, true);
        node.levels.configure(Level::Incarnations);
        link(&mut node, 2, None);
        assert_eq!(node.level(), Level::Plain);
        link(&mut node, 2, Some(INCARNATIONS_VERSION));
        assert_eq!(node.level(), Level::Incarnations);
    }

    #[test]
    fn the_level_rises_only_while_every_member_has_a_link_that_supports_it() {
        let mut peers = replica(1, &[2, 3]).peers;
        let mut levels = Levels::new();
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
        levels.record_heartbeat(&at_level(Level::Plain));
        assert_eq!(levels.announced(), Level::Mergeable);
    }

    #[test]
    fn a_node_with_a_data_directory_announces_a_level_once_it_is_persisted() {
        let mut levels = Levels::new();
        levels.enable_persistence();
        levels.record_heartbeat(&at_level(Level::Mergeable));
        assert_eq!(levels.announced(), Level::Plain);
        levels.mark_persisted(Level::Mergeable);
        assert_eq!(levels.announced(), Level::Mergeable);
    }
}
