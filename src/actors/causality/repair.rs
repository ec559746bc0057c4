//! Fetches missing writes from peers and applies them; this is called a repair (protocol §4). Also
//! answers peers' repair requests, exports, and requests for a summary of the replica's data.

use actix::{Context, Handler};

use super::Causality;
use crate::core::accounting::summary::StoreSummary;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Member;
use crate::core::membership::liveness::Contact;
use crate::core::replica::{EndedRepair, ReplicaEvent};
use crate::core::wire::{RepairRefusal, RepairResponse};
use crate::messages::causality::{
    DigestReport, ExportSnapshot, ReadDigest, ReadRepair, RepairFetched,
};
use crate::messages::mailbox::{Mail, Reply};
use crate::messages::store::{ReadSnapshot, ReadSummary};

impl Causality {
    /// Logs each member that has begun to keep this node from starting.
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

impl Handler<Mail<RepairFetched>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<RepairFetched>, ctx: &mut Context<Self>) {
        let fetched = mail.open();
        let ended = EndedRepair {
            peer: Member::new(fetched.from),
            request_id: fetched.request_id,
            result: fetched.result,
        };
        self.pass_to_replica(ReplicaEvent::RepairEnded(Box::new(ended)), ctx);
    }
}

impl Handler<Mail<ReadRepair>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadRepair>, ctx: &mut Context<Self>) {
        let ReadRepair { request, reply } = mail.open();
        if !self.parts.edges.read_page.has_room() {
            return drop(reply.send(RepairResponse::Refused(RepairRefusal::Busy)));
        }
        self.pass_to_replica(ReplicaEvent::RepairRequested(Box::new(request), reply), ctx);
    }
}

impl Handler<Mail<ExportSnapshot>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ExportSnapshot>, ctx: &mut Context<Self>) {
        self.pass_to_replica(ReplicaEvent::ExportRequested(mail.open()), ctx);
    }
}

impl Handler<Mail<ReadDigest>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadDigest>, ctx: &mut Context<Self>) {
        self.pass_to_replica(ReplicaEvent::SummaryRequested(mail.open().reply), ctx);
    }
}
