//! Handles clients' requests: checks their dependencies, and serves or refuses them. Each accepted
//! write becomes a new version of its key.

use actix::{Context, Handler};

use super::Causality;
use crate::core::clock::wall_time::{TimeSupport, WallTime};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{ShardRange, WriteId};
use crate::core::metadata::Metadata;
use crate::core::replica::{Admission, AdmitError, RequestScope};
use crate::core::snapshot::AdmittedQuery;
use crate::core::wire::forward::{PartQuery, Wait};
use crate::core::write::Content;
use crate::core::write::PushedWrite;
use crate::messages::causality::{
    ClientOutcome, ClientRefusal, ClientReply, ClientRequest, ClientWrite, NodeStatus, Operation,
    ReadStatus, StoreLimitCrossed,
};
use crate::messages::mailbox::Mail;
use crate::messages::peers::PushWrite;
use crate::messages::store::{
    ApplyLocalWrite, CheckCondition, ConditionConfirmed, PendingPatch, ReadKey, ReadPart,
};

impl Causality {
    /// Performs a request, refuses it, or holds it until its dependencies arrive. The actor calls
    /// this function again when it retries a held request.
    pub(super) fn handle_request(&mut self, request: ClientRequest) {
        let is_write = matches!(request.operation, Operation::Write(_));
        let disk_refusal = (is_write && self.is_disk_hung()).then_some(ClientRefusal::DiskHung);
        let refusal = self.status_refusal().or(disk_refusal);
        if let Some(refusal) = refusal.or_else(|| self.overload_refusal()) {
            return self.refuse(request.reply, refusal);
        }
        // A request that is forwarded or was parked always has a wait. Without one, the client's
        // patience is unknown.
        let has_expired = |wait: Wait| self.pauses.was_paused(wait.limit_ms(), self.now());
        if is_write && request.wait.is_some_and(has_expired) {
            return self.refuse(request.reply, ClientRefusal::Paused);
        }
        let wall = self.wall_time();
        if wall.support == TimeSupport::Pending {
            return self.await_time(request);
        }
        let scope = request.operation.subject();
        match self.replica.admit(scope, &request.metadata) {
            Ok(admission) => self.perform(request, admission, wall),
            Err(AdmitError::Unmet(missing)) => self.park_or_refuse(request, missing, wall),
            Err(error) => self.refuse(request.reply, error.into()),
        }
    }

    /// Returns a refusal if the mailbox of `Store` or `Broadcaster` is full.
    pub(super) fn overload_refusal(&self) -> Option<ClientRefusal> {
        let edges = &self.parts.edges;
        let room = edges.apply_local_write.has_room() && edges.push_write.has_room();
        (!room).then_some(ClientRefusal::Overloaded)
    }

    /// Carries out a request whose dependencies are met.
    fn perform(&mut self, request: ClientRequest, admission: Admission, wall: WallTime) {
        let ClientRequest {
            operation,
            metadata,
            mut reply,
            ..
        } = request;
        // A feed that depends on lost writes resets its watch, and reports no loss.
        if admission.has_losses() && !matches!(operation, Operation::OpenFeed(_)) {
            self.parts.metrics.responses_with_losses.inc();
            log::info!("a client depends on lost writes");
        }
        let now = self.replica.time_for(&metadata, wall);
        let metadata = admission.without_losses(metadata);
        reply.record_admission(Admission { now, ..admission }, self.replica.shard());
        if matches!(&operation, Operation::Write(change) if !self.claim_room_for_client(change)) {
            return self.refuse(reply, ClientRefusal::StoreFull);
        }
        let edges = &self.parts.edges;
        match operation {
            Operation::Get { key } => edges.read_key.tell(ReadKey { key, now, reply }),
            Operation::Write(ClientWrite {
                key,
                patch: Some(patch),
                ttl_ms,
                if_unchanged,
                ..
            }) => self.start_patch(Box::new(PendingPatch {
                key,
                patch,
                ttl_ms,
                if_unchanged,
                metadata,
                reply,
            })),
            Operation::Write(change) if change.value.is_some() && change.if_unchanged.is_none() => {
                self.write(change, &metadata, reply, wall);
            }
            Operation::Write(change) => self.check_condition(change, metadata, reply, wall),
            Operation::ReadPart(query) => self.read_part(*query, metadata, reply),
            Operation::OpenFeed(start) => self.open_feed(*start, reply, wall),
            Operation::CheckDependencies => reply.send(ClientOutcome::DependenciesMet),
        }
    }

    fn read_part(&self, query: PartQuery, cut: Metadata, reply: ClientReply) {
        let writer = self.replica.writer();
        let Some(writer) = writer.filter(|it| it.range == query.shard_range) else {
            return self.refuse(reply, ClientRefusal::Moved);
        };
        let read = Box::new(AdmittedQuery {
            query,
            cut: cut.deps,
            writer,
            coverage: self.replica.coverage(),
        });
        self.parts.edges.read_part.tell(ReadPart { read, reply });
    }

    pub(super) fn owns_range(&self, range: ShardRange) -> bool {
        let writer = self.replica.writer();
        writer.is_some_and(|writer| writer.range == range)
    }

    /// Asks `Store` whether a write's condition holds. A DELETE requires that the key exists, and a
    /// conditional write requires that the key is unchanged. If the condition holds, `Store` sends
    /// [`ConditionConfirmed`]. Otherwise `Store` answers the client.
    fn check_condition(
        &self,
        change: ClientWrite,
        metadata: Metadata,
        reply: ClientReply,
        wall: WallTime,
    ) {
        let now = self.replica.time_for(&metadata, wall);
        let change_counter = self.replica.write_counter(&change.key);
        self.parts.edges.check_condition.tell(CheckCondition {
            write: change,
            metadata,
            now,
            write_counter: change_counter,
            reply,
        });
    }

    /// Makes a client's PUT or DELETE.
    fn write(
        &mut self,
        change: ClientWrite,
        metadata: &Metadata,
        reply: ClientReply,
        wall: WallTime,
    ) {
        let deadline = |ttl_ms| {
            let now = self.replica.time_for(metadata, wall);
            Timestamp::from_ms(now.ms().saturating_add(ttl_ms))
        };
        let content = match (change.value, change.ttl_ms) {
            (None, _) => Content::Tombstone,
            (Some(value), None) => Content::Value(value),
            (Some(value), Some(ttl_ms)) => Content::Expiring(value, deadline(ttl_ms)),
        };
        self.turns.outdate(&change.key);
        self.commit((change.key, |_| content), metadata, reply, wall);
    }

    /// Assigns a write ID to a client's write, and sends the write to `Store` and to the key's
    /// other owners. `Store` answers the client.
    pub(super) fn commit(
        &mut self,
        (key, content): (Key, impl FnOnce(WriteId) -> Content),
        metadata: &Metadata,
        reply: ClientReply,
        wall: WallTime,
    ) {
        let ahead_ms = self.replica.skew_ms(metadata, wall.ms);
        if ahead_ms > self.parts.config.replica.max_drift_ms {
            return self.refuse(reply, ClientRefusal::ClockSkew { ahead_ms });
        }
        let written = self.replica.write_with(key, content, metadata, wall.ms);
        let Some((write, previous_timestamp)) = written else {
            return self.refuse(reply, ClientRefusal::Moved);
        };
        self.parts.metrics.writes_accepted.inc();
        #[cfg(feature = "sim")]
        super::write_tap::report(&write, metadata);
        let pushed = PushedWrite {
            write: write.clone(),
            previous_timestamp,
        };
        let edges = &self.parts.edges;
        let recipients = self.shard_peers.clone();
        edges
            .apply_local_write
            .tell(ApplyLocalWrite { write, reply });
        edges.push_write.tell(PushWrite { pushed, recipients });
        self.schedule_persist();
    }

    /// Performs a write after `Store` has confirmed its condition. If another write may have
    /// changed the key since that check, asks `Store` to check again instead.
    fn write_confirmed(&mut self, check: CheckCondition) {
        let CheckCondition {
            write: change,
            metadata,
            write_counter: change_counter,
            reply,
            ..
        } = check;
        let wall = self.wall_time();
        // Another shard map may have become active since the request was admitted.
        let admit = || {
            self.replica
                .admit(RequestScope::Key(&change.key), &metadata)
        };
        let refusal = self
            .status_refusal()
            .or_else(|| admit().err().map(ClientRefusal::from));
        match refusal {
            // A client that has disconnected may have written again since.
            _ if reply.is_closed() => {}
            Some(refusal) => self.refuse(reply, refusal),
            None if change_counter != self.replica.write_counter(&change.key) => {
                self.check_condition(change, metadata, reply, wall);
            }
            None => self.write(change, &metadata, reply, wall),
        }
    }

    /// Sends a refusal to the client, and counts the refusal in the metrics under its reason.
    pub(super) fn refuse(&self, reply: ClientReply, refusal: ClientRefusal) {
        let reason = match &refusal {
            ClientRefusal::UnmetDependencies { .. } => "unmet",
            ClientRefusal::Starting => "starting",
            ClientRefusal::Removed => "removed",
            ClientRefusal::Stopping => "stopping",
            ClientRefusal::Paused => "paused",
            ClientRefusal::Moved => "moved",
            ClientRefusal::ClockSkew { .. } => "clock_skew",
            ClientRefusal::StoreFull => "store_full",
            ClientRefusal::DiskHung => "disk_hung",
            ClientRefusal::LevelBlocked(_) => "level",
            ClientRefusal::Overloaded | ClientRefusal::ValuesTooLarge(_) => "overloaded",
        };
        let refused = &self.parts.metrics.refused;
        refused.with_label_values(&[reason]).inc();
        reply.send(ClientOutcome::Refused(refusal));
    }
}

impl Handler<Mail<ClientRequest>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ClientRequest>, ctx: &mut Context<Self>) {
        let request = mail.open();
        // A client that has disconnected may have written again since.
        if !request.reply.is_closed() {
            self.handle_request(request);
        }
        if !self.parking.is_empty() || !self.awaiting_time.is_empty() {
            self.release_parked();
            self.check_deadlines(ctx);
        }
    }
}

impl Handler<Mail<ConditionConfirmed>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ConditionConfirmed>, _: &mut Context<Self>) {
        let ConditionConfirmed(check) = mail.open();
        self.write_confirmed(check);
        self.release_parked();
    }
}

impl Handler<Mail<ReadStatus>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadStatus>, _: &mut Context<Self>) {
        let _ = mail.open().reply.send(NodeStatus {
            serving: self.status(),
            is_disk_hung: self.is_disk_hung(),
            level: self.replica.level(),
        });
    }
}

impl Handler<Mail<StoreLimitCrossed>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<StoreLimitCrossed>, _: &mut Context<Self>) {
        self.store_full = mail.open().full;
        let state = if self.store_full {
            "full"
        } else {
            "below its limit again"
        };
        log::warn!("the store is {state}");
    }
}
