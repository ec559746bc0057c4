//! What clients ask for.

use std::time::Duration;

use actix::{AsyncContext, Context, Handler};

use super::Causality;
use crate::core::Millis;
use crate::core::causality::buffer::PushedWrite;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::parking::AwaitedWrite;
use crate::core::causality::wall_time::{TimeSupport, WallTime};
use crate::core::causality::write::{Content, Dependencies};
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::ShardRange;
use crate::core::replication::replica::{Admission, AdmitError, RequestScope};
use crate::messages::causality::{
    ClientOutcome, ClientRefusal, ClientReply, ClientRequest, ClientWrite, ConditionConfirmed,
    Operation, ReadStatus, StoreLimitCrossed, TombstoneLimitCrossed,
};
use crate::messages::mailbox::Mail;
use crate::messages::peers::PushWrite;
use crate::messages::store::{ApplyLocalWrite, CheckCondition, ReadKey, ReadList};
use crate::metrics::as_gauge;

impl Causality {
    pub(super) fn handle_request(&mut self, request: ClientRequest) {
        if let Some(refusal) = self.status_refusal().or_else(|| self.overload_refusal()) {
            return self.refuse(request.reply, refusal);
        }
        let is_write = matches!(request.operation, Operation::Write(_));
        if request
            .wait_ms
            .is_some_and(|wait| is_write && self.pauses.was_paused(wait, self.now()))
        {
            return self.refuse(request.reply, ClientRefusal::Paused);
        }
        let wall = self.wall_time();
        if wall.support == TimeSupport::Pending {
            return self.await_time(request);
        }
        let subject = request.operation.subject();
        match self.replica.admit(subject, &request.metadata) {
            Ok(admitted) => self.perform(request, admitted, wall),
            Err(AdmitError::Unmet(missing)) => self.park_or_refuse(request, missing, wall),
            Err(unready) => self.refuse(request.reply, unready.into()),
        }
    }

    /// Parks a request, if its client is willing to wait.
    fn park_or_refuse(&mut self, request: ClientRequest, missing: Dependencies, wall: WallTime) {
        let rules = &self.parts.config;
        let latest = missing.latest().ms();
        let ahead_ms = latest.saturating_sub(wall.ms);
        if ahead_ms > rules.replica.max_drift_ms {
            return self.refuse(request.reply, ClientRefusal::ClockSkew { ahead_ms });
        }
        let wait = request.wait_ms.unwrap_or(rules.wait_default_ms);
        let wait = wait.min(rules.wait_max_ms);
        if wait == 0 {
            return self.refuse(request.reply, ClientRefusal::UnmetDependencies { missing });
        }
        if self.parking.is_full() {
            // Nobody waits for the answers to clients that have gone.
            self.parking
                .retain(|(request, _)| !request.reply.is_closed());
        }
        let first = missing.clock.iter().next();
        let awaited: AwaitedWrite = match first {
            Some((stream, timestamp)) => (Some(stream), timestamp),
            None => (None, missing.base),
        };
        let deadline = self.now() + wait;
        match self.parking.park((request, deadline), awaited, deadline) {
            Ok(()) => {
                self.parts.metrics.requests_parked.inc();
                self.update_parked_gauge();
            }
            Err((request, _)) => {
                self.parts.metrics.parked_overflows.inc();
                self.refuse(request.reply, ClientRefusal::UnmetDependencies { missing });
            }
        }
    }

    pub(super) fn overload_refusal(&self) -> Option<ClientRefusal> {
        let edges = &self.parts.edges;
        let room = edges.apply_local_write.has_room() && edges.push_write.has_room();
        (!room).then_some(ClientRefusal::Overloaded)
    }

    /// The metadata is met.
    fn perform(&mut self, request: ClientRequest, admitted: Admission, wall: WallTime) {
        let ClientRequest {
            operation,
            metadata,
            mut reply,
            ..
        } = request;
        if admitted.has_losses() {
            self.parts.metrics.responses_with_losses.inc();
            log::info!("a client depends on writes that are lost");
        }
        let now = self.replica.time_for(&metadata, wall);
        let metadata = admitted.without_losses(metadata);
        reply.record_admission(Admission { now, ..admitted }, self.replica.shard());
        let edges = &self.parts.edges;
        match operation {
            Operation::Get { key } => edges.read_key.tell(ReadKey { key, now, reply }),
            Operation::Write(change) if change.value.is_some() && self.store_full => {
                self.refuse(reply, ClientRefusal::StoreFull);
            }
            Operation::Write(change) if change.value.is_some() && change.if_unchanged.is_none() => {
                self.write(change, &metadata, reply, wall);
            }
            Operation::Write(change) => self.check_condition(change, metadata, reply, wall),
            Operation::List {
                shard_range: of, ..
            } if !self.owns_range(of) => self.refuse(reply, ClientRefusal::Moved),
            // During a join effects may be here before their causes are.
            Operation::List { .. } if self.replica.is_repairing() => {
                self.refuse(reply, ClientRefusal::Starting);
            }
            Operation::List {
                query: wanted,
                shard_range: of,
            } => edges.read_list.tell(ReadList {
                query: wanted,
                shard_range: of,
                now,
                stable_watermark: self.replica.stable().clone(),
                reply,
            }),
            Operation::CheckDependencies => reply.send(ClientOutcome::DependenciesMet),
        }
    }

    fn owns_range(&self, group: ShardRange) -> bool {
        let stream = self.replica.writer();
        stream.is_some_and(|stream| stream.range == group)
    }

    /// Has the store see what the key has, of which this write makes a condition.
    fn check_condition(
        &self,
        change: ClientWrite,
        metadata: Metadata,
        reply: ClientReply,
        wall: WallTime,
    ) {
        let now = self.replica.time_for(&metadata, wall);
        let turn = self.replica.write_counter(&change.key);
        self.parts.edges.check_condition.tell(CheckCondition {
            change,
            metadata,
            now,
            change_counter: turn,
            reply,
        });
    }

    fn write(
        &mut self,
        change: ClientWrite,
        metadata: &Metadata,
        reply: ClientReply,
        wall: WallTime,
    ) {
        let wall_ms = wall.ms;
        let end = |ttl_ms| {
            let now = self.replica.time_for(metadata, wall);
            Timestamp::from_ms(now.ms().saturating_add(ttl_ms))
        };
        let content = match (change.value, change.ttl_ms) {
            (None, _) => Content::Tombstone,
            (Some(value), None) => Content::Value(value),
            (Some(value), Some(ttl_ms)) => Content::Expiring(value, end(ttl_ms)),
        };
        let ahead_ms = self.replica.skew_ms(metadata, wall_ms);
        if ahead_ms > self.parts.config.replica.max_drift_ms {
            return self.refuse(reply, ClientRefusal::ClockSkew { ahead_ms });
        }
        let Some((write, after)) = self.replica.write(change.key, content, metadata, wall_ms)
        else {
            return self.refuse(reply, ClientRefusal::Moved);
        };
        self.parts.metrics.writes_accepted.inc();
        let pushed = PushedWrite {
            write: write.clone(),
            previous_timestamp: after,
        };
        self.parts
            .edges
            .apply_local_write
            .tell(ApplyLocalWrite { write, reply });
        let to = self.shard_peers.clone();
        self.parts.edges.push_write.tell(PushWrite {
            pushed,
            recipients: to,
        });
        self.schedule_persist();
    }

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
            ClientRefusal::Overloaded => "overloaded",
        };
        let refused = &self.parts.metrics.refused;
        refused.with_label_values(&[reason]).inc();
        reply.send(ClientOutcome::Refused(refusal));
    }

    /// Lets go what has waited for what has come by now. To be called when the clock has risen, after the store was
    /// told of what it covers. In rounds, not by recursion: a released write may release another one.
    pub(super) fn release_parked(&mut self) {
        while !self.parking.is_empty() {
            let replica = &self.replica;
            let released = self.parking.release(|(request, _), awaited| {
                replica.is_met(request.operation.subject(), awaited)
            });
            if released.is_empty() {
                break;
            }
            self.retry_parked(released);
        }
        self.update_parked_gauge();
    }

    fn retry_parked(&mut self, released: Vec<(ClientRequest, Millis)>) {
        let now = self.now();
        for (mut request, deadline) in released {
            // A client that has gone is not written for behind its back.
            if !request.reply.is_closed() {
                request.wait_ms = Some(deadline.saturating_sub(now));
                self.handle_request(request);
            }
        }
    }

    /// Refuses what has waited for long enough, and has this done again when the next is due.
    pub(super) fn check_deadlines(&mut self, ctx: &mut Context<Self>) {
        let now = self.now();
        let expired = self.parking.expire(now);
        if !expired.is_empty() {
            self.retry_parked(expired);
            self.update_parked_gauge();
        }
        self.release_awaiting_time();
        let time_known = self.replica.wall_time_pending_until();
        let time_known = time_known.filter(|_| !self.awaiting_time.is_empty());
        let Some(due) = self
            .parking
            .next_deadline()
            .into_iter()
            .chain(time_known)
            .min()
        else {
            return;
        };
        if self.deadline_timer.is_some_and(|(alarm, _)| alarm <= due) {
            return;
        }
        // One alarm at a time: each that is left over would set another one when it rings.
        if let Some((_, later)) = self.deadline_timer.take() {
            ctx.cancel_future(later);
        }
        let wait = Duration::from_millis(due.saturating_sub(now));
        let ring = ctx.run_later(wait, |causality, ctx| {
            causality.deadline_timer = None;
            causality.check_deadlines(ctx);
        });
        self.deadline_timer = Some((due, ring));
    }

    pub(super) fn refuse_parked(&mut self) {
        let parked = self.parking.drain().into_iter().map(|(request, _)| request);
        for request in parked.chain(std::mem::take(&mut self.awaiting_time)) {
            let refusal = self.status_refusal().unwrap_or(ClientRefusal::Overloaded);
            self.refuse(request.reply, refusal);
        }
        self.update_parked_gauge();
    }

    /// Another map is in force: whoever routed these finds who has them now.
    pub(super) fn refuse_parked_as_moved(&mut self) {
        for (request, _) in self.parking.drain() {
            self.refuse(request.reply, ClientRefusal::Moved);
        }
        self.update_parked_gauge();
    }

    pub(super) fn update_parked_gauge(&self) {
        let parked = as_gauge(self.parking.len() + self.awaiting_time.len());
        self.parts.metrics.parked_requests.set(parked);
    }
}

impl Handler<Mail<ClientRequest>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ClientRequest>, ctx: &mut Context<Self>) {
        let request = mail.open();
        // Who has stopped waiting may have written anew.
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
        let ConditionConfirmed(CheckCondition {
            change,
            metadata,
            change_counter: turn,
            reply,
            ..
        }) = mail.open();
        let wall = self.wall_time();
        // Another shard map may have become active since the request was admitted.
        let admitted = || {
            self.replica
                .admit(RequestScope::Key(&change.key), &metadata)
        };
        let refusal = self
            .status_refusal()
            .or_else(|| admitted().err().map(ClientRefusal::from));
        match refusal {
            // A client that has gone is not written for behind its back.
            _ if reply.is_closed() => {}
            Some(refusal) => self.refuse(reply, refusal),
            None if turn != self.replica.write_counter(&change.key) => {
                self.check_condition(change, metadata, reply, wall);
            }
            None => self.write(change, &metadata, reply, wall),
        }
        self.release_parked();
    }
}

impl Handler<Mail<ReadStatus>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadStatus>, _: &mut Context<Self>) {
        let _ = mail.open().reply.send(self.status());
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

impl Handler<Mail<TombstoneLimitCrossed>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<TombstoneLimitCrossed>, _: &mut Context<Self>) {
        self.tombstones_full = mail.open().full;
        if self.tombstones_full {
            log::warn!("as many tombstones as tombstones-max allows");
        } else {
            log::info!("fewer tombstones than tombstones-max allows again");
        }
    }
}
