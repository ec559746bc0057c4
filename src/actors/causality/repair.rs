//! Fetches missing writes from peers and applies them; this is called a repair (protocol §4). Also
//! answers peers' repair requests, exports, and requests for a summary of the replica's data.

use super::Causality;
use super::inputs::{ReplicaInput, ReplicaMessage};
use crate::core::accounting::summary::StoreSummary;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Member;
use crate::core::membership::liveness::Contact;
use crate::core::replica::{EndedRepair, ReplicaEvent};
use crate::core::wire::{RepairRefusal, RepairResponse};
use crate::messages::causality::{
    DigestReport, ExportSnapshot, ReadDigest, ReadRepair, RepairFetched,
};
use crate::messages::mailbox::Reply;
use crate::messages::store::{ReadSnapshot, ReadSummary};

impl Causality {
    /// Logs a warning for each member that newly blocks this node's start. Such a member may have
    /// this node's data, but is incompatible or has another cluster secret.
    pub(super) fn log_bootstrap_blockers(&mut self) {
        let blockers = self.replica.bootstrap_blockers();
        for peer in blockers.difference(&self.reported.bootstrap_blockers) {
            let cause = match self.replica.link(*peer).contact {
                Contact::OtherSecret => "does not share this node's cluster secret",
                _ => "runs an incompatible protocol version",
            };
            log::warn!(
                "waiting for the data of {peer}, which {cause}; \
                 this node stays not ready rather than start empty"
            );
        }
        self.reported.bootstrap_blockers.clone_from(blockers);
    }

    pub(super) fn read_snapshot(&self, now: Timestamp, request: ExportSnapshot) {
        self.parts.edges.read_snapshot.tell(ReadSnapshot {
            slots: self.replica.owned_slots(),
            now,
            coverage: self.replica.coverage(),
            reply: request.reply,
        });
    }

    pub(super) fn read_summary(&self, now: Timestamp, reply: Reply<DigestReport>) {
        let report = DigestReport {
            writer: self.replica.writer(),
            range_states: self.replica.held_states().cloned().collect(),
            owned_slots: self.replica.owned_slots(),
            handoff_slots: self.replica.handoff_slots(),
            merge_mark: self.replica.pending_merge(),
            closed_timestamp: self.replica.closed_timestamp(),
            probed_members: self.replica.cluster().probed_members().collect(),
            summary: StoreSummary::default(),
        };
        let read = ReadSummary { report, now, reply };
        self.parts.edges.read_summary.tell(read);
    }
}

impl ReplicaMessage for RepairFetched {
    fn into_input(self, _: &mut Causality) -> ReplicaInput {
        let ended = EndedRepair {
            peer: Member::new(self.from),
            request_id: self.request_id,
            result: self.result,
        };
        ReplicaInput::of(ReplicaEvent::RepairEnded(Box::new(ended)))
    }
}

impl ReplicaMessage for ReadRepair {
    fn into_input(self, causality: &mut Causality) -> ReplicaInput {
        let Self { request, reply } = self;
        if !causality.parts.edges.read_page.has_room() {
            drop(reply.send(RepairResponse::Refused(RepairRefusal::Busy)));
            return ReplicaInput::default();
        }
        ReplicaInput::of(ReplicaEvent::RepairRequested(Box::new(request), reply))
    }
}

impl ReplicaMessage for ExportSnapshot {
    fn into_input(self, _: &mut Causality) -> ReplicaInput {
        ReplicaInput::of(ReplicaEvent::ExportRequested(self))
    }
}

impl ReplicaMessage for ReadDigest {
    fn into_input(self, _: &mut Causality) -> ReplicaInput {
        ReplicaInput::of(ReplicaEvent::SummaryRequested(self.reply))
    }
}
