//! What a replica begins with: what it had, or nothing.

use std::rc::Rc;

use crate::config::Settings;
use crate::core::id::writer::{Generation, Member};
use crate::core::membership::cluster::ClusterState;
use crate::core::replication::replica::ReplicaCheckpoint;
use crate::core::sharding::map::MapOrigin;
use crate::core::store::Store;
use crate::disk::{Disk, RecoveredState};

/// See the module.
#[derive(Debug)]
pub(super) struct Beginning {
    pub(super) generation: Generation,
    pub(super) cluster: ClusterState,
    /// Who it was when it made its memory, and in which life.
    pub(super) before: Option<(Member, Generation)>,
    pub(super) memory: Option<ReplicaCheckpoint>,
    pub(super) winners: Store,
    pub(super) disk: Option<Rc<dyn Disk>>,
    /// That of its data directory.
    pub(super) id: Option<String>,
}

impl Beginning {
    /// That of a replica that keeps nothing, or of one that saves, and may have begun before: then what it knew of shards holds, whatever its
    /// settings say.
    pub(super) fn of(
        kept: Option<RecoveredState>,
        settings: &Settings,
        wall_ms: u64,
        random: u64,
    ) -> Self {
        let Some(kept) = kept else {
            return Self::with_nothing(settings, Generation::new(wall_ms, random));
        };
        let own = Member::new(settings.address);
        let mut beginning = Self::with_nothing(settings, kept.generation);
        if let Some(memory) = &kept.checkpoint {
            let known = ClusterState::clone(&memory.cluster);
            beginning.cluster = known.resumed(own, kept.generation, &members(settings));
            let (old, ended) = (memory.member, memory.generation);
            if old != own {
                log::info!("{old} has moved to {own}, with all that it has");
                let made = MapOrigin {
                    author: own,
                    wall_ms,
                };
                beginning.cluster.record_address_change(old, ended, made);
            }
            beginning.before = Some((old, ended));
        }
        Self {
            memory: kept.checkpoint,
            winners: kept.versions,
            disk: Some(kept.disk),
            id: Some(kept.directory_id),
            ..beginning
        }
    }

    fn with_nothing(settings: &Settings, generation: Generation) -> Self {
        let (own, map) = (Member::new(settings.address), settings.shard_map());
        let map = map.expect("settings are validated before a node starts");
        Self {
            generation,
            cluster: ClusterState::new(own, generation, &members(settings), map),
            before: None,
            memory: None,
            winners: Store::default(),
            disk: None,
            id: None,
        }
    }
}

fn members(settings: &Settings) -> Vec<Member> {
    settings.view.iter().copied().map(Member::new).collect()
}
