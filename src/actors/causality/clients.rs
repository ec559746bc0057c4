//! What clients ask for.

use std::time::Duration;

use actix::{AsyncContext, Context, Handler};

use super::Causality;
use crate::core::Millis;
use crate::core::causality::buffer::Pushed;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::parking::Awaited;
use crate::core::causality::wall_time::{Support, WallTime};
use crate::core::causality::write::{Content, Past};
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Group;
use crate::core::replication::replica::{Admitted, Subject, Unready};
use crate::messages::causality::{
    Change, ClientReply, ClientRequest, Confirmed, Operation, Outcome, ReadStatus, Refusal,
    StoreFilled, TombstonesFilled,
};
use crate::messages::mailbox::Mail;
use crate::messages::peers::Publish;
use crate::messages::store::{ApplyOwn, Probe, ReadKey, ReadList};
use crate::metrics::as_gauge;

impl Causality {
    pub(super) fn take_request(&mut self, request: ClientRequest) {
        if let Some(refusal) = self.closed().or_else(|| self.overload()) {
            return self.refuse(request.reply, refusal);
        }
        let is_write = matches!(request.operation, Operation::Change(_));
        if request
            .wait_ms
            .is_some_and(|wait| is_write && self.pauses.stood_still(wait, self.now()))
        {
            return self.refuse(request.reply, Refusal::Paused);
        }
        let wall = self.wall_time();
        if wall.support == Support::Pending {
            return self.await_time(request);
        }
        let subject = request.operation.subject();
        match self.replica.admit(subject, &request.metadata) {
            Ok(admitted) => self.perform(request, admitted, wall),
            Err(Unready::Unmet(missing)) => self.park_or_refuse(request, missing, wall),
            Err(unready) => self.refuse(request.reply, unready.into()),
        }
    }

    /// Parks a request, if its client is willing to wait.
    fn park_or_refuse(&mut self, request: ClientRequest, missing: Past, wall: WallTime) {
        let rules = &self.parts.rules;
        let latest = missing.latest().ms();
        let ahead_ms = latest.saturating_sub(wall.ms);
        if ahead_ms > rules.replica.max_drift_ms {
            return self.refuse(request.reply, Refusal::ClockSkew { ahead_ms });
        }
        let wait = request.wait_ms.unwrap_or(rules.wait_default_ms);
        let wait = wait.min(rules.wait_max_ms);
        if wait == 0 {
            return self.refuse(request.reply, Refusal::Unmet { missing });
        }
        if self.parking.is_full() {
            // Nobody waits for the answers to clients that have gone.
            self.parking
                .retain(|(request, _)| !request.reply.is_closed());
        }
        let first = missing.clock.iter().next();
        let awaited: Awaited = match first {
            Some((stream, timestamp)) => (Some(stream), timestamp),
            None => (None, missing.base),
        };
        let deadline = self.now() + wait;
        match self.parking.park((request, deadline), awaited, deadline) {
            Ok(()) => {
                self.parts.metrics.requests_parked.inc();
                self.gauge_parked();
            }
            Err((request, _)) => {
                self.parts.metrics.parked_overflows.inc();
                self.refuse(request.reply, Refusal::Unmet { missing });
            }
        }
    }

    pub(super) fn overload(&self) -> Option<Refusal> {
        let edges = &self.parts.edges;
        let room = edges.apply_own.has_room() && edges.publish.has_room();
        (!room).then_some(Refusal::Overloaded)
    }

    /// The metadata is met.
    fn perform(&mut self, request: ClientRequest, admitted: Admitted, wall: WallTime) {
        let ClientRequest {
            operation,
            metadata,
            mut reply,
            ..
        } = request;
        if admitted.tells_of_losses() {
            self.parts.metrics.lost_named.inc();
            log::info!("a client depends on writes that are lost");
        }
        let now = self.replica.time_for(&metadata, wall);
        let metadata = admitted.past_of_a_write(metadata);
        reply.admit(Admitted { now, ..admitted }, self.replica.shard());
        let edges = &self.parts.edges;
        match operation {
            Operation::Get { key } => edges.read.tell(ReadKey { key, now, reply }),
            Operation::Change(change) if change.value.is_some() && self.store_full => {
                self.refuse(reply, Refusal::StoreFull);
            }
            Operation::Change(change) if change.value.is_some() && change.unchanged.is_none() => {
                self.write(change, &metadata, reply, wall);
            }
            Operation::Change(change) => self.probe(change, metadata, reply, wall),
            Operation::List { of, .. } if !self.keeps(of) => self.refuse(reply, Refusal::Moved),
            // During a join effects may be here before their causes are.
            Operation::List { .. } if self.replica.is_joining() => {
                self.refuse(reply, Refusal::Starting);
            }
            Operation::List { wanted, of } => edges.list.tell(ReadList {
                wanted,
                of,
                now,
                stable: self.replica.stable().clone(),
                reply,
            }),
            Operation::Check => reply.send(Outcome::Met),
        }
    }

    fn keeps(&self, group: Group) -> bool {
        let stream = self.replica.stream();
        stream.is_some_and(|stream| stream.group == group)
    }

    /// Has the store see what the key has, of which this write makes a condition.
    fn probe(&self, change: Change, metadata: Metadata, reply: ClientReply, wall: WallTime) {
        let now = self.replica.time_for(&metadata, wall);
        let turn = self.replica.turn(&change.key);
        self.parts.edges.probe.tell(Probe {
            change,
            metadata,
            now,
            turn,
            reply,
        });
    }

    fn write(&mut self, change: Change, metadata: &Metadata, reply: ClientReply, wall: WallTime) {
        let wall_ms = wall.ms;
        let end = |ttl_ms| {
            let now = self.replica.time_for(metadata, wall);
            Timestamp::at(now.ms().saturating_add(ttl_ms))
        };
        let content = match (change.value, change.ttl_ms) {
            (None, _) => Content::Tombstone,
            (Some(value), None) => Content::Value(value),
            (Some(value), Some(ttl_ms)) => Content::Expiring(value, end(ttl_ms)),
        };
        let ahead_ms = self.replica.skew(metadata, wall_ms);
        if ahead_ms > self.parts.rules.replica.max_drift_ms {
            return self.refuse(reply, Refusal::ClockSkew { ahead_ms });
        }
        let Some((write, after)) = self.replica.write(change.key, content, metadata, wall_ms)
        else {
            return self.refuse(reply, Refusal::Moved);
        };
        self.parts.metrics.writes_accepted.inc();
        let pushed = Pushed {
            write: write.clone(),
            after,
        };
        self.parts.edges.apply_own.tell(ApplyOwn { write, reply });
        let to = self.shard_peers.clone();
        self.parts.edges.publish.tell(Publish { pushed, to });
        self.save();
    }

    pub(super) fn refuse(&self, reply: ClientReply, refusal: Refusal) {
        let reason = match &refusal {
            Refusal::Unmet { .. } => "unmet",
            Refusal::Starting => "starting",
            Refusal::Removed => "removed",
            Refusal::Stopping => "stopping",
            Refusal::Paused => "paused",
            Refusal::Moved => "moved",
            Refusal::ClockSkew { .. } => "clock_skew",
            Refusal::StoreFull => "store_full",
            Refusal::Overloaded => "overloaded",
        };
        let refused = &self.parts.metrics.refused;
        refused.with_label_values(&[reason]).inc();
        reply.send(Outcome::Refused(refusal));
    }

    /// Lets go what has waited for what has come by now. To be called when the clock has risen, after the store was
    /// told of what it covers. In rounds, not by recursion: a released write may release another one.
    pub(super) fn release_parked(&mut self) {
        while !self.parking.is_empty() {
            let replica = &self.replica;
            let released = self.parking.release(|(request, _), awaited| {
                replica.has_come(request.operation.subject(), awaited)
            });
            if released.is_empty() {
                break;
            }
            self.take_again(released);
        }
        self.gauge_parked();
    }

    fn take_again(&mut self, released: Vec<(ClientRequest, Millis)>) {
        let now = self.now();
        for (mut request, deadline) in released {
            // A client that has gone is not written for behind its back.
            if !request.reply.is_closed() {
                request.wait_ms = Some(deadline.saturating_sub(now));
                self.take_request(request);
            }
        }
    }

    /// Refuses what has waited for long enough, and has this done again when the next is due.
    pub(super) fn mind_deadlines(&mut self, ctx: &mut Context<Self>) {
        let now = self.now();
        let expired = self.parking.expire(now);
        if !expired.is_empty() {
            self.take_again(expired);
            self.gauge_parked();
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
        if self.alarm.is_some_and(|(alarm, _)| alarm <= due) {
            return;
        }
        // One alarm at a time: each that is left over would set another one when it rings.
        if let Some((_, later)) = self.alarm.take() {
            ctx.cancel_future(later);
        }
        let wait = Duration::from_millis(due.saturating_sub(now));
        let ring = ctx.run_later(wait, |causality, ctx| {
            causality.alarm = None;
            causality.mind_deadlines(ctx);
        });
        self.alarm = Some((due, ring));
    }

    pub(super) fn refuse_parked(&mut self) {
        let parked = self.parking.drain().into_iter().map(|(request, _)| request);
        for request in parked.chain(std::mem::take(&mut self.awaiting_time)) {
            let refusal = self.closed().unwrap_or(Refusal::Overloaded);
            self.refuse(request.reply, refusal);
        }
        self.gauge_parked();
    }

    /// Another map is in force: whoever routed these finds who has them now.
    pub(super) fn move_parked(&mut self) {
        for (request, _) in self.parking.drain() {
            self.refuse(request.reply, Refusal::Moved);
        }
        self.gauge_parked();
    }

    pub(super) fn gauge_parked(&self) {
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
            self.take_request(request);
        }
        if !self.parking.is_empty() || !self.awaiting_time.is_empty() {
            self.release_parked();
            self.mind_deadlines(ctx);
        }
    }
}

impl Handler<Mail<Confirmed>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<Confirmed>, _: &mut Context<Self>) {
        let Confirmed(Probe {
            change,
            metadata,
            turn,
            reply,
            ..
        }) = mail.open();
        let wall = self.wall_time();
        // Another shard map may have become active since the request was admitted.
        let admitted = || self.replica.admit(Subject::Key(&change.key), &metadata);
        let refusal = self
            .closed()
            .or_else(|| admitted().err().map(Refusal::from));
        match refusal {
            // A client that has gone is not written for behind its back.
            _ if reply.is_closed() => {}
            Some(refusal) => self.refuse(reply, refusal),
            None if turn != self.replica.turn(&change.key) => {
                self.probe(change, metadata, reply, wall);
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

impl Handler<Mail<StoreFilled>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<StoreFilled>, _: &mut Context<Self>) {
        self.store_full = mail.open().full;
        let state = if self.store_full {
            "full"
        } else {
            "below its limit again"
        };
        log::warn!("the store is {state}");
    }
}

impl Handler<Mail<TombstonesFilled>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<TombstonesFilled>, _: &mut Context<Self>) {
        self.tombstones_full = mail.open().full;
        if self.tombstones_full {
            log::warn!("as many tombstones as tombstones-max allows");
        } else {
            log::info!("fewer tombstones than tombstones-max allows again");
        }
    }
}
