//! The permits of a home, and the requests that wait for a change of the home.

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

#[derive(Debug, Default)]
pub(super) struct Handovers {
    permits: [Option<HomePermit>; Scope::ALL.len()],
    /// For each scope, the permits that have not returned, including the present one.
    issued: [usize; Scope::ALL.len()],
    requests: Vec<HandoverRequest>,
    departure: Option<Departure>,
    /// True while a long span is open. Its groups keep their home until they end.
    pub(super) is_in_long_span: bool,
}

/// A successor's request for this node's history.
#[derive(Debug)]
struct HandoverRequest {
    channel: Arc<RelayChannel>,
    id: RelayId,
    scope: Scope,
    deadline: Millis,
}

/// A planned stop.
#[derive(Debug)]
struct Departure {
    former_roles: [HomeRole; 2],
    reply: Reply<()>,
    deadline: Millis,
}

impl Handovers {
    /// Issues or withdraws the permit for the node's `role`. For a new one, returns a channel that
    /// closes when it [returns](Self::permit_returned).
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

/// Asks a peer for its handover. Returns true once the port has adopted its history, or false when
/// the next attempt may follow.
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
