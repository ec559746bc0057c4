//! The state that a node starts with: recovered from its data directory, or empty.

use std::rc::Rc;

use crate::config::Settings;
use crate::core::id::writer::{Generation, Member};
use crate::core::membership::cluster::ClusterState;
use crate::core::membership::view::MemberNotes;
use crate::core::redis::home::SiteNotes;
use crate::core::replica::ReplicaCheckpoint;
use crate::core::sharding::map::MapOrigin;
use crate::core::store::Store;
use crate::disk::{Disk, RecoveredState};

/// The state that the actors start with: recovered from a previous run, or empty.
#[derive(Debug)]
pub(super) struct InitialState {
    pub(super) generation: Generation,
    pub(super) cluster: ClusterState,
    /// The node's address and generation (run ID) when it wrote the checkpoint; `None` if there is
    /// no checkpoint.
    pub(super) previous_identity: Option<(Member, Generation)>,
    pub(super) checkpoint: Option<ReplicaCheckpoint>,
    pub(super) notes: MemberNotes,
    pub(super) site_notes: SiteNotes,
    pub(super) versions: Store,
    pub(super) disk: Option<Rc<dyn Disk>>,
    /// The ID of the data directory. `None` if the node keeps no data on disk.
    pub(super) directory_id: Option<String>,
}

impl InitialState {
    /// Builds the initial state. `recovered` is the content of the data directory, or `None` if the
    /// node keeps no data on disk. A recovered shard map takes precedence over the settings.
    pub(super) fn new(
        recovered: Option<RecoveredState>,
        settings: &Settings,
        wall_ms: u64,
        random: u64,
    ) -> Self {
        let Some(mut recovered) = recovered else {
            return Self::empty(settings, Generation::new(wall_ms, random));
        };
        let own = Member::new(settings.address);
        let mut state = Self::empty(settings, recovered.generation);
        if let Some(checkpoint) = &recovered.checkpoint {
            let known = ClusterState::clone(&checkpoint.cluster);
            state.cluster = known.resumed(own, recovered.generation, &members(settings));
            let old_member = checkpoint.member;
            let old_generation = checkpoint.generation;
            if old_member != own {
                log::info!("{old_member} has moved to {own} with all of its data");
                let origin = MapOrigin {
                    author: own,
                    wall_ms,
                };
                state
                    .cluster
                    .record_address_change(old_member, old_generation, origin);
            }
            state.previous_identity = Some((old_member, old_generation));
            let deletes = recovered.versions.recent_deletes_mut();
            deletes.mark_incomplete_upto(checkpoint.collected_upto());
        }
        Self {
            checkpoint: recovered.checkpoint,
            notes: recovered.notes,
            site_notes: recovered.site_notes,
            versions: recovered.versions,
            disk: Some(recovered.disk),
            directory_id: Some(recovered.directory_id),
            ..state
        }
    }

    fn empty(settings: &Settings, generation: Generation) -> Self {
        let own = Member::new(settings.address);
        let map = settings.shard_map();
        let map = map.expect("settings are validated before a node starts");
        Self {
            generation,
            cluster: ClusterState::new(own, generation, &members(settings), map),
            previous_identity: None,
            checkpoint: None,
            notes: MemberNotes::default(),
            site_notes: SiteNotes::default(),
            versions: Store::default(),
            disk: None,
            directory_id: None,
        }
    }
}

fn members(settings: &Settings) -> Vec<Member> {
    settings.view.iter().copied().map(Member::new).collect()
}
