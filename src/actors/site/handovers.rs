//! Hands the role of the home over to another node: tracks the permits of running commands, and the
//! requests that wait for a change of the home.

use std::convert::Infallible;
use std::sync::Arc;

use tokio::sync::oneshot;
use tokio::time::sleep;

use super::TICK;
use crate::core::Millis;
use crate::core::id::Scope;
use crate::core::redis::home::{HANDOVER_MS, Homes};
use crate::core::wire::relay::{HomeRole, RelayId, decode_head};
use crate::messages::mailbox::Reply;
use crate::messages::relay_channel::RelayChannel;
use crate::messages::site::{HomePermit, SiteEvent, SitePort};

/// The permits that this node has issued as a home, and the handovers that wait for them.
#[derive(Debug, Default)]
pub(super) struct Handovers {
    permits: [Option<HomePermit>; Scope::ALL.len()],
    /// For each scope, the number of permits that have not been dropped yet, including the current
    /// one.
    issued: [usize; Scope::ALL.len()],
    requests: Vec<HandoverRequest>,
    departure: Option<Departure>,
    /// True while a long span is open. Its groups keep their home until they end.
    pub(super) is_in_long_span: bool,
}

/// A new home's request for this node's causal history.
#[derive(Debug)]
struct HandoverRequest {
    channel: Arc<RelayChannel>,
    id: RelayId,
    scope: Scope,
    deadline: Millis,
}

/// A planned stop of this node, which waits until the new homes are ready.
#[derive(Debug)]
struct Departure {
    former_roles: [HomeRole; 2],
    reply: Reply<()>,
    deadline: Millis,
}

impl Handovers {
    /// Issues or withdraws the permit for `scope`, as the node's `role` requires. For a new permit,
    /// returns a channel that closes once all its clones are dropped. The caller must then call
    /// [`permit_returned`](Self::permit_returned).
    pub(super) fn update_permit(
        &mut self,
        scope: Scope,
        role: HomeRole,
    ) -> Option<oneshot::Receiver<Infallible>> {
        let present = &mut self.permits[scope as usize];
        if role == HomeRole::Sender {
            *present = None;
        } else if present.is_none() {
            let (permit, returned) = HomePermit::new();
            *present = Some(permit);
            self.issued[scope as usize] += 1;
            return Some(returned);
        }
        None
    }

    pub(super) fn permit_returned(&mut self, scope: Scope) {
        self.issued[scope as usize] -= 1;
    }

    pub(super) fn permits(&self) -> [Option<HomePermit>; Scope::ALL.len()] {
        self.permits.clone()
    }

    pub(super) fn add_request(
        &mut self,
        channel: Arc<RelayChannel>,
        id: RelayId,
        scope: Scope,
        now: Millis,
    ) {
        // The node remains the home of its own site's keys, under a new permit.
        if scope == Scope::Assigned {
            self.permits[scope as usize] = None;
        }
        self.requests.push(HandoverRequest {
            channel,
            id,
            scope,
            deadline: now + HANDOVER_MS,
        });
    }

    pub(super) fn await_successors(
        &mut self,
        former_roles: [HomeRole; 2],
        reply: Reply<()>,
        now: Millis,
    ) {
        self.departure = Some(Departure {
            former_roles,
            reply,
            deadline: now + HANDOVER_MS,
        });
    }

    /// Answers the waiting requests whose condition holds, or whose time is up.
    pub(super) fn answer_due(&mut self, homes: &Homes, port: &SitePort, now: Millis) {
        let is_released = |scope: Scope| {
            let is_kept = scope == Scope::Assigned && self.permits[scope as usize].is_some();
            self.issued[scope as usize] == usize::from(is_kept)
        };
        let is_due = |it: &mut HandoverRequest| {
            is_released(it.scope) || now >= it.deadline && !self.is_in_long_span
        };
        for request in self.requests.extract_if(.., is_due) {
            port.tell(SiteEvent::HomeReleased(
                request.channel,
                request.id,
                request.scope,
            ));
        }
        let is_due =
            |it: &mut Departure| homes.are_successors_ready(it.former_roles) || now >= it.deadline;
        if let Some(departure) = self.departure.take_if(is_due) {
            let _ = departure.reply.send(());
        }
    }
}

/// Asks a peer to hand `scope` over. Returns true once the Redis port has adopted the peer's causal
/// history. After a failure, waits for one tick and returns false, so that the caller can retry.
pub(super) async fn fetch_history(
    channel: Arc<RelayChannel>,
    scope: Scope,
    port: SitePort,
) -> bool {
    if let Ok(response) = channel.ask_for_handover(scope).await
        && let Some((history, _)) = decode_head(&response.bytes)
    {
        let (reply, adopted) = oneshot::channel();
        port.tell(SiteEvent::HistoryReceived(scope, history, reply));
        if adopted.await.is_ok() {
            return true;
        }
    }
    sleep(TICK).await;
    false
}
