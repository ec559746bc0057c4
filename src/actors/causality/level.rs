//! Handles an operator's request to raise the cluster's level (the set of write kinds in use), and
//! reports the level in the log and the metrics.

use super::Causality;
use super::inputs::{ReplicaInput, ReplicaMessage};
use crate::core::replica::ReplicaEvent;
use crate::core::wire::Level;
use crate::messages::causality::RaiseLevel;

impl Causality {
    pub(super) fn report_level(&self, level: Level) {
        self.update_level_gauge();
        let number = level.number();
        let release = level.oldest_release();
        log::info!("the cluster is at level {number}; nodes before {release} cannot join it");
    }

    pub(super) fn update_level_gauge(&self) {
        let offered = self.replica.offered_level();
        self.parts.metrics.level.set(offered.number().into());
    }
}

impl ReplicaMessage for RaiseLevel {
    fn into_input(self, _: &mut Causality) -> ReplicaInput {
        ReplicaInput::of(ReplicaEvent::LevelRequested(self.level, self.reply))
    }
}
