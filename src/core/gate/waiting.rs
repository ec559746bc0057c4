//! The requests that wait before their admission: for a missing dependency, or until the node has
//! checked its wall clock against its peers' clocks (protocol §15), which takes at most 500 ms.
//!
//! Invariant: a request keeps its first deadline, however often it is parked again.

use super::GateConfig;
use super::effect::{Effects, GateEffect, GateMetric};
use super::node_state::NodeState;
use super::parking::ParkingLot;
use super::request::{GateRequest, ReplyChannel};
use crate::core::Millis;
use crate::core::replica::{AdmitError, AwaitedWrite, Replica};
use crate::core::request::ClientRefusal;
use crate::core::wire::forward::Wait;
use crate::core::write::Dependencies;

/// A request that waits for a dependency, and the time at which the request's wait ends.
#[derive(Debug)]
struct ParkedRequest<C> {
    request: GateRequest<C>,
    deadline: Millis,
}

impl<C> ParkedRequest<C> {
    /// Returns the request, with its wait limit reduced to the time that remains until the
    /// deadline.
    fn resume(mut self, now: Millis) -> GateRequest<C> {
        let remaining_ms = self.deadline.saturating_sub(now);
        self.request.wait = self.request.wait.map(|wait| wait.with_limit(remaining_ms));
        self.request
    }
}

/// The requests that wait for a missing dependency, or for the node to learn the wall time.
#[derive(Debug)]
pub(super) struct ParkedRequests<C> {
    parked: ParkingLot<ParkedRequest<C>>,
    awaiting_time: Vec<GateRequest<C>>,
    config: GateConfig,
}

impl<C: ReplyChannel> ParkedRequests<C> {
    pub(super) fn new(config: GateConfig) -> Self {
        Self {
            parked: ParkingLot::new(config.parked_max),
            awaiting_time: Vec::new(),
            config,
        }
    }

    /// Holds a request until its missing dependencies arrive. Refuses the request instead if it may
    /// not wait for these dependencies, if too many requests are already waiting, or if a
    /// dependency's timestamp is too far ahead of `wall_ms`.
    pub(super) fn park(
        &mut self,
        mut request: GateRequest<C>,
        missing: Dependencies,
        wall_ms: u64,
        node: &NodeState<'_>,
        effects: &mut Effects<C>,
    ) {
        let config = &self.config;
        let ahead_ms = missing.latest().ms().saturating_sub(wall_ms);
        if ahead_ms > config.max_drift_ms {
            return effects.refuse(request.reply, ClientRefusal::ClockSkew { ahead_ms });
        }
        let wait = Wait::granted(request.wait, config.wait_default_ms, config.wait_max_ms);
        let short_wait_ms = node.replica.short_wait_ms(&missing);
        let wait_ms = match wait {
            Wait::Stated(limit_ms) => limit_ms,
            Wait::Short(limit_ms) => limit_ms.min(short_wait_ms.unwrap_or(0)),
        };
        let unmet = |missing| ClientRefusal::UnmetDependencies {
            missing,
            on_their_way: short_wait_ms.is_some(),
        };
        if wait_ms == 0 {
            return effects.refuse(request.reply, unmet(missing));
        }
        if self.parked.is_full() {
            // Drop the requests of disconnected clients, to make room for this one.
            self.parked
                .retain(|it| !it.request.reply.channel.is_closed());
        }
        let awaited: AwaitedWrite = match missing.clock.iter().next() {
            Some((writer, timestamp)) => (Some(writer), timestamp),
            None => (None, missing.base),
        };
        let deadline = node.now + wait_ms;
        request.wait = Some(wait);
        match self
            .parked
            .park(ParkedRequest { request, deadline }, awaited, deadline)
        {
            Ok(()) => effects.push(GateEffect::Count(GateMetric::Parked)),
            Err(refused) => {
                effects.push(GateEffect::Count(GateMetric::ParkingFull));
                effects.refuse(refused.request.reply, unmet(missing));
            }
        }
    }

    /// Holds a request until the wall time is known, unless too many are already waiting.
    ///
    /// A request is refused at once if it may not wait for dependencies and lacks one that is not
    /// already in transit. Its sender, such as a peer that tries each owner in turn, would
    /// otherwise wait only to get the same refusal.
    pub(super) fn await_time(
        &mut self,
        request: GateRequest<C>,
        replica: &Replica,
        effects: &mut Effects<C>,
    ) {
        if request.wait == Some(Wait::NEVER)
            && let Err(AdmitError::Unmet(missing)) =
                replica.admit(request.operation.subject(), &request.metadata)
            && replica.short_wait_ms(&missing).is_none()
        {
            return effects.refuse(request.reply, AdmitError::Unmet(missing).into());
        }
        if self.awaiting_time.len() >= self.config.parked_max {
            return effects.refuse(request.reply, ClientRefusal::Overloaded);
        }
        self.awaiting_time.push(request);
    }

    /// Removes the parked requests whose awaited dependency is met.
    pub(super) fn take_released(&mut self, replica: &Replica, now: Millis) -> Vec<GateRequest<C>> {
        let released = self
            .parked
            .release(|it, awaited| replica.is_met(it.request.operation.subject(), awaited));
        released.into_iter().map(|it| it.resume(now)).collect()
    }

    /// Removes the parked requests whose wait has ended.
    pub(super) fn take_expired(&mut self, now: Millis) -> Vec<GateRequest<C>> {
        let expired = self.parked.expire(now);
        expired.into_iter().map(|it| it.resume(now)).collect()
    }

    pub(super) fn take_parked(&mut self) -> Vec<GateRequest<C>> {
        let parked = self.parked.drain();
        parked.into_iter().map(|it| it.request).collect()
    }

    pub(super) fn take_awaiting_time(&mut self) -> Vec<GateRequest<C>> {
        std::mem::take(&mut self.awaiting_time)
    }

    /// Returns the earliest time at which a wait ends.
    pub(super) fn next_deadline(&self, replica: &Replica) -> Option<Millis> {
        let pending_until = replica.wall_time_pending_until();
        let pending_until = pending_until.filter(|_| self.awaits_time());
        self.parked
            .next_deadline()
            .into_iter()
            .chain(pending_until)
            .min()
    }

    pub(super) fn has_parked(&self) -> bool {
        !self.parked.is_empty()
    }

    pub(super) fn awaits_time(&self) -> bool {
        !self.awaiting_time.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.parked.len() + self.awaiting_time.len()
    }
}
