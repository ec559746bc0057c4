//! The data that enters and leaves a replica: heartbeats, pushes, repairs and exports.

use std::sync::Arc;

use super::Step;
use crate::core::id::writer::{Member, Writer};
use crate::core::replica::effect::{GateNotice, Observation, ReplicaEffect};
use crate::core::replica::event::{EndedRepair, Remainder, Replies};
use crate::core::replica::persistence::PersistSchedule;
use crate::core::replica::repair::{RepairOutcome, RepairPlan};
use crate::core::wire::{
    Heartbeat, PushRefusal, RepairPage, RepairRequest, RepairResponse, ServingStatus, WriteBatch,
};
use crate::core::write::{Content, Write};

/// Heartbeats and pushes (protocol §3).
impl<R: Replies> Step<'_, R> {
    pub(super) fn receive_report(&mut self, heartbeat: Arc<Heartbeat>) {
        let shares_slots = self.replica.shares_slots(&heartbeat.report);
        self.replica.receive_heartbeat(heartbeat, self.clocks.now());
        self.publish_level();
        self.notify_gate(
            GateNotice::ClockReported,
            Remainder::FollowReport { shares_slots },
        );
    }

    pub(super) fn follow_report(&mut self, shares_slots: bool) {
        if shares_slots || !self.replica.lifecycle.has_announced_bootstrap() {
            self.emit(ReplicaEffect::ReviewCopies);
            self.start_repairs();
        }
        self.emit(ReplicaEffect::ReviewConditions);
    }

    pub(super) fn receive_push(&mut self, batch: WriteBatch, has_room: bool, reply: R::Push) {
        if self.replica.lifecycle.is_closed() {
            return self.emit(ReplicaEffect::RefusePush(PushRefusal::NotServing, reply));
        }
        if !has_room || !self.claim_disk(&batch.writes) {
            return self.emit(ReplicaEffect::RefusePush(PushRefusal::Overloaded, reply));
        }
        let remainder = Remainder::AcknowledgePush(batch.writer, reply);
        let delivery = self.replica.deliver(batch);
        self.report(Observation::Delivered {
            applied: delivery.ready.len(),
            buffered: delivery.waiting,
            dropped: delivery.dropped,
        });
        self.notify_gate(GateNotice::Delivered(delivery.ready), remainder);
    }

    pub(super) fn acknowledge_push(&mut self, writer: Writer, reply: R::Push) {
        let upto = self.replica.applied_upto(writer);
        self.emit(ReplicaEffect::AcknowledgePush(upto, reply));
        self.gather_changes();
    }

    /// Claims room for a peer's writes. Returns false if the disk has no room for their values.
    fn claim_disk(&mut self, writes: &[Write]) -> bool {
        let Some(disk) = &mut self.replica.disk else {
            return true;
        };
        let contents = writes.iter().map(|it| &it.version.content);
        let values = contents.filter(|it| !it.only_removes());
        let deletes = writes.len() - values.clone().count();
        disk.claim_room_beside_deletes(values.map(Content::bytes), deletes)
    }
}

/// This replica's repairs (protocol §4).
impl<R: Replies> Step<'_, R> {
    /// Sends the repair requests that are due, as far as those in flight leave room.
    pub(super) fn start_repairs(&mut self) {
        if self.replica.lifecycle.is_closed() || self.is_repair_held() {
            return;
        }
        while let Some((peer, request)) = self.replica.next_repair(self.clocks.now()) {
            self.emit(ReplicaEffect::FetchRepair(peer, Box::new(request)));
        }
        // The bootstrap also ends if no peer with data has been found in time.
        self.announce_bootstrap();
        self.report(Observation::SourcesReviewed);
    }

    /// Processes the result of a repair request. After a success the next request follows at once.
    /// After a failure the next request waits until a heartbeat is sent or received.
    pub(super) fn end_repair(&mut self, ended: EndedRepair) {
        let (generation, number) = ended.request_id;
        if generation != self.replica.identity().generation {
            return;
        }
        let now = self.clocks.now();
        let Some(result) = ended.result.transpose() else {
            self.replica.receive_repair(number, None, now);
            return;
        };
        let (response, failure) = match result.and_then(|it| self.fit_response(it)) {
            Ok(response) => (
                Some(response),
                "its response was a refusal or outdated".to_owned(),
            ),
            Err(failure) => (None, failure),
        };
        match self.replica.receive_repair(number, response, now) {
            RepairOutcome::Discarded => self.report(Observation::RepairFailed(ended.peer, failure)),
            RepairOutcome::ClockFetch => self.start_repairs(),
            RepairOutcome::Apply(page, released) => self.store_page(ended.peer, page, released),
        }
    }

    /// Claims room on the disk for a page, and shortens it to one step of the store.
    fn fit_response(&mut self, mut response: RepairResponse) -> Result<RepairResponse, String> {
        if let RepairResponse::Page(page) = &mut response {
            if !self.claim_disk(&page.writes) {
                return Err("this node's disk has no room for it".to_owned());
            }
            let slots = self.replica.owned_slots().len();
            let removals_max = self.replica.options.page_removals_max;
            page.shorten(self.replica.store_entries, slots, removals_max);
        }
        Ok(response)
    }

    fn store_page(&mut self, from: Member, page: RepairPage, released: Vec<Write>) {
        let is_relayed = |write: &&Write| write.id().writer.member != from;
        self.report(Observation::Repaired {
            writes: page.writes.len(),
            relayed: page.writes.iter().filter(is_relayed).count(),
        });
        if let Some(disk) = &mut self.replica.disk {
            disk.record_page(page.writes.iter().map(Write::weight).sum());
        }
        self.notify_gate(
            GateNotice::Repaired(Box::new(page), released),
            Remainder::FinishPage,
        );
    }

    pub(super) fn finish_page(&mut self) {
        self.request_checkpoint();
        self.announce_bootstrap();
        self.start_repairs();
    }

    /// True while the next page of a repair must wait for the disk.
    fn is_repair_held(&self) -> bool {
        let disk = self.replica.disk.as_ref();
        disk.is_some_and(PersistSchedule::holds_repairs)
    }
}

/// The requests of peers and tools.
impl<R: Replies> Step<'_, R> {
    pub(super) fn serve_repair(&mut self, request: RepairRequest, reply: R::Repair) {
        let page_bytes = request.page_bytes;
        let effect = match self.replica.plan_repair(request, self.clocks.now()) {
            RepairPlan::ReadPage(ranges) => ReplicaEffect::ReadPage {
                ranges,
                merge_mark: self.replica.pending_merge().unwrap_or_default(),
                page_bytes,
                reply,
            },
            RepairPlan::Respond(response) => ReplicaEffect::AnswerRepair(Box::new(response), reply),
        };
        self.emit(effect);
    }

    pub(super) fn serve_export(&mut self, reply: R::Export) {
        // During a repair, one slot may hold a write whose causes in another have not arrived.
        let is_repairing = self.replica.is_repairing() || self.is_repair_held();
        if self.replica.status() == ServingStatus::Serving && !is_repairing {
            let wall = self.wall_time();
            self.emit(ReplicaEffect::ReadSnapshot(
                self.replica.expiry_time(wall),
                reply,
            ));
        }
    }

    pub(super) fn serve_summary(&mut self, reply: R::Summary) {
        let wall = self.wall_time();
        self.emit(ReplicaEffect::ReadSummary(
            self.replica.expiry_time(wall),
            reply,
        ));
    }
}
