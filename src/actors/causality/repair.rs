//! Fetches missing writes from peers and applies them; this is called a repair (protocol §4). Also
//! answers peers' repair requests, exports, and requests for a summary of the replica's data.

use actix::{Context, Handler};

use super::Causality;
use crate::core::gate::GateEvent;
use crate::core::id::writer::Member;
use crate::core::membership::liveness::Contact;
use crate::core::replica::{RepairOutcome, RepairPlan};
use crate::core::store::StoreSummary;
use crate::core::wire::{RepairPage, RepairRefusal, RepairRequest, RepairResponse, ServingStatus};
use crate::core::write::Write;
use crate::messages::causality::{
    DigestReport, ExportSnapshot, ReadDigest, ReadRepair, RepairFetched,
};
use crate::messages::mailbox::{Mail, Reply};
use crate::messages::peers::FetchRepair;
use crate::messages::store::{ReadPage, ReadSnapshot, ReadSummary};

impl Causality {
    /// Sends the repair requests that are due, as far as those in flight leave room.
    pub(super) fn start_repair(&mut self) {
        if self.removed || self.stopping || self.is_repair_held() {
            return;
        }
        while let Some((member, request)) = self.replica.next_repair(self.now()) {
            let peer = member.address();
            log::debug!("requesting a repair from {peer}");
            let fetch = FetchRepair { peer, request };
            self.parts.edges.fetch_repair.tell(fetch);
        }
        // The bootstrap also ends if no peer with data has been found in time.
        self.report_bootstrap_state();
        self.log_bootstrap_blockers();
    }

    /// Logs each member that has begun to keep this node from starting.
    fn log_bootstrap_blockers(&mut self) {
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

    /// Answers a peer's repair request, or passes it on to `Store`.
    fn serve_repair(&mut self, request: RepairRequest, reply: Reply<RepairResponse>) {
        let page_bytes = request.page_bytes;
        match self.replica.plan_repair(request, self.now()) {
            RepairPlan::ReadPage(ranges) => self.parts.edges.read_page.tell(ReadPage {
                ranges,
                merge_mark: self.replica.pending_merge().unwrap_or_default(),
                page_bytes,
                reply,
            }),
            RepairPlan::Respond(response) => drop(reply.send(response)),
        }
    }

    /// Processes the result of a repair request. After a success the next request follows at once.
    /// After a failure the next request waits until a heartbeat is sent or received.
    fn finish_repair(&mut self, fetched: RepairFetched) {
        let RepairFetched {
            from,
            request_id: (generation, number),
            result,
        } = fetched;
        if generation != self.generation() {
            return;
        }
        let now = self.now();
        let (response, failure) = match result {
            Ok(Some(RepairResponse::Page(page))) if !self.claim_room_for_peer(&page.writes) => {
                (None, "this node's disk has no room for it".to_owned())
            }
            Ok(Some(mut response)) => {
                if let RepairResponse::Page(page) = &mut response {
                    let slots = self.replica.owned_slots().len();
                    page.shorten(
                        self.store_entries,
                        slots,
                        self.parts.config.page_removals_max,
                    );
                }
                (
                    Some(response),
                    "its response was a refusal or outdated".to_owned(),
                )
            }
            Ok(None) => {
                self.replica.receive_repair(number, None, now);
                return;
            }
            Err(failure) => (None, failure),
        };
        let repairs = &self.parts.metrics.repairs;
        match self.replica.receive_repair(number, response, now) {
            RepairOutcome::Discarded => {
                repairs.with_label_values(&["failed"]).inc();
                return log::info!("a repair from {from} failed: {failure}");
            }
            RepairOutcome::ClockFetch => {}
            RepairOutcome::Apply(page, released) => {
                repairs.with_label_values(&["ok"]).inc();
                self.apply_repair_page(Member::new(from), page, released);
            }
        }
        self.start_repair();
    }

    /// Sends `Store` a page of writes fetched from a peer, and then the writes in `released`. Those
    /// writes were buffered until this page supplied their dependencies.
    fn apply_repair_page(&mut self, from: Member, page: RepairPage, released: Vec<Write>) {
        let relayed = page.writes.iter();
        let relayed = relayed.filter(|write| write.id().writer.member != from);
        let metrics = &self.parts.metrics;
        metrics.relayed_keys.inc_by(relayed.count() as u64);
        metrics.repaired_keys.inc_by(page.writes.len() as u64);
        if let Some(schedule) = &mut self.persistence {
            schedule.record_page(page.writes.iter().map(Write::weight).sum());
        }
        self.pass_to_gate(GateEvent::Repaired(page, released));
        self.update_buffer_gauges();
        self.schedule_persist();
        self.report_merge(false);
        self.report_bootstrap_state();
    }
}

impl Handler<Mail<RepairFetched>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<RepairFetched>, _: &mut Context<Self>) {
        self.finish_repair(mail.open());
    }
}

impl Handler<Mail<ReadRepair>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadRepair>, _: &mut Context<Self>) {
        let ReadRepair { request, reply } = mail.open();
        if !self.parts.edges.read_page.has_room() {
            return drop(reply.send(RepairResponse::Refused(RepairRefusal::Busy)));
        }
        self.serve_repair(request, reply);
    }
}

impl Handler<Mail<ExportSnapshot>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ExportSnapshot>, _: &mut Context<Self>) {
        let ExportSnapshot { reply } = mail.open();
        // During a repair, one slot may hold a write whose causes in another have not arrived.
        let is_repairing = self.replica.is_repairing() || self.is_repair_held();
        if self.status() == ServingStatus::Serving && !is_repairing {
            let slots = self.replica.owned_slots();
            let now = self.expiry_time();
            self.parts.edges.read_snapshot.tell(ReadSnapshot {
                slots,
                now,
                coverage: self.replica.coverage(),
                reply,
            });
        }
    }
}

impl Handler<Mail<ReadDigest>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadDigest>, _: &mut Context<Self>) {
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
        let reply = mail.open().reply;
        let now = self.expiry_time();
        let read = ReadSummary { report, now, reply };
        self.parts.edges.read_summary.tell(read);
    }
}
