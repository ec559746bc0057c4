//! Holds each request whose dependencies are missing, until they arrive or its deadline passes.

use std::time::Duration;

use actix::{AsyncContext, Context};

use super::Causality;
use crate::core::Millis;
use crate::core::clock::wall_time::WallTime;
use crate::core::gate::parking::AwaitedWrite;
use crate::core::wire::forward::Wait;
use crate::core::write::Dependencies;
use crate::messages::causality::{ClientRefusal, ClientRequest};
use crate::metrics::as_gauge;

impl Causality {
    /// Holds a request until its missing dependencies arrive. Refuses the request instead if it may
    /// not wait for these dependencies, if too many requests are already waiting, or if a
    /// dependency's timestamp is too far in the future.
    pub(super) fn park_or_refuse(
        &mut self,
        mut request: ClientRequest,
        missing: Dependencies,
        wall: WallTime,
    ) {
        let config = &self.parts.config;
        let ahead_ms = missing.latest().ms().saturating_sub(wall.ms);
        if ahead_ms > config.replica.max_drift_ms {
            return self.refuse(request.reply, ClientRefusal::ClockSkew { ahead_ms });
        }
        let wait = Wait::granted(request.wait, config.wait_default_ms, config.wait_max_ms);
        let short_wait_ms = self.replica.short_wait_ms(&missing);
        let wait_ms = match wait {
            Wait::Stated(limit_ms) => limit_ms,
            Wait::Short(limit_ms) => limit_ms.min(short_wait_ms.unwrap_or(0)),
        };
        let unmet = |missing| ClientRefusal::UnmetDependencies {
            missing,
            on_their_way: short_wait_ms.is_some(),
        };
        if wait_ms == 0 {
            return self.refuse(request.reply, unmet(missing));
        }
        if self.parking.is_full() {
            // Requests of disconnected clients make room.
            self.parking
                .retain(|(request, _)| !request.reply.is_closed());
        }
        let first = missing.clock.iter().next();
        let awaited: AwaitedWrite = match first {
            Some((writer, timestamp)) => (Some(writer), timestamp),
            None => (None, missing.base),
        };
        let deadline = self.now() + wait_ms;
        request.wait = Some(wait);
        match self.parking.park((request, deadline), awaited, deadline) {
            Ok(()) => {
                self.parts.metrics.requests_parked.inc();
                self.update_parked_gauge();
            }
            Err((request, _)) => {
                self.parts.metrics.parked_overflows.inc();
                self.refuse(request.reply, unmet(missing));
            }
        }
    }

    /// Retries each waiting request once the write that it waits for is no longer missing. Call it
    /// whenever the vector clock or a watermark has advanced. Send the new writes to `Store` first.
    ///
    /// A retried request may make a write that another request waits for. This loops instead of
    /// recursing, so that a long chain cannot overflow the stack.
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

    /// Handles waiting requests again. Each keeps its original deadline.
    fn retry_parked(&mut self, requests: Vec<(ClientRequest, Millis)>) {
        let now = self.now();
        for (mut request, deadline) in requests {
            // A client that has disconnected may have written again since.
            if !request.reply.is_closed() {
                let remaining_ms = deadline.saturating_sub(now);
                request.wait = request.wait.map(|wait| wait.with_limit(remaining_ms));
                self.handle_request(request);
            }
        }
    }

    /// Answers the requests whose wait has ended, and sets a timer for the next deadline.
    pub(super) fn check_deadlines(&mut self, ctx: &mut Context<Self>) {
        let now = self.now();
        let expired = self.parking.expire(now);
        if !expired.is_empty() {
            self.retry_parked(expired);
            self.update_parked_gauge();
        }
        self.release_awaiting_time();
        let pending_until = self.replica.wall_time_pending_until();
        let pending_until = pending_until.filter(|_| !self.awaiting_time.is_empty());
        let deadlines = self.parking.next_deadline().into_iter();
        let Some(due) = deadlines.chain(pending_until).min() else {
            return;
        };
        if self
            .deadline_timer
            .is_some_and(|(fires_at, _)| fires_at <= due)
        {
            return;
        }
        // Only one timer may run: each extra one would set another when it fires.
        if let Some((_, later)) = self.deadline_timer.take() {
            ctx.cancel_future(later);
        }
        let wait = Duration::from_millis(due.saturating_sub(now));
        let timer = ctx.run_later(wait, |causality, ctx| {
            causality.deadline_timer = None;
            causality.check_deadlines(ctx);
        });
        self.deadline_timer = Some((due, timer));
    }

    /// Refuses all waiting requests, because the replica has been removed or is stopping.
    pub(super) fn refuse_parked(&mut self) {
        let parked = self.parking.drain().into_iter().map(|(request, _)| request);
        for request in parked.chain(std::mem::take(&mut self.awaiting_time)) {
            let refusal = self.status_refusal().unwrap_or(ClientRefusal::Overloaded);
            self.refuse(request.reply, refusal);
        }
        self.update_parked_gauge();
    }

    /// Refuses all requests that wait for dependencies. Call it when the active shard map has
    /// changed. The senders of the requests then route them again with the new map.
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
