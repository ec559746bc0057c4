//! Hands the role of the home (the node that runs a site's Redis commands) over to another node.
//! Tracks the permits that running commands hold, and the requests that wait for the handover.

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

/// The state of handovers, in which another node replaces this one as the home that runs a site's
/// Redis commands. Each running command holds a permit, and a handover waits for all permits.
#[derive(Debug, Default)]
pub(super) struct Handovers {
    permits: [Option<HomePermit>; Scope::ALL.len()],
    /// For each scope, the number of permits that have not been dropped yet, including the current
    /// one.
    issued: [usize; Scope::ALL.len()],
    requests: Vec<HandoverRequest>,
    departure: Option<Departure>,
    /// True while a Redis transaction or script has kept a span (an atomic set of writes) open for
    /// a long time. A handover then waits beyond its deadline, so that the transaction or script
    /// can finish.
    pub(super) is_in_long_span: bool,
}

/// A request for this node's causal history, from a peer that is becoming the home (the node that
/// runs a site's Redis commands).
#[derive(Debug)]
struct HandoverRequest {
    channel: Arc<RelayChannel>,
    id: RelayId,
    scope: Scope,
    deadline: Millis,
}

/// A pending graceful shutdown. It waits until other nodes are ready to replace this node as the
/// home that runs Redis commands.
#[derive(Debug)]
struct Departure {
    former_roles: [HomeRole; 2],
    reply: Reply<()>,
    deadline: Millis,
}

impl Handovers {
    /// Issues or withdraws this node's permit to run the Redis commands of `scope`, as this node's
    /// `role` in that scope requires. For a new permit, returns a channel that closes once all
    /// clones of the permit are dropped. The caller must then call
    /// [`permit_returned`](Self::permit_returned).
    pub(super) fn update_permit(
        &mut self,
        scope: Scope,
        role: HomeRole,
    ) -> Option<oneshot::Receiver<!>> {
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
        // Even after this handover, this node keeps running the commands on the keys that are
        // assigned to its own site. Dropping the permit here makes `update_permit` issue a new one.
        // The handover then waits only for the commands that hold the old permit.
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

    /// Answers each handover request once the commands that this node was running as the home have
    /// ended. Answers a pending shutdown request once other nodes are ready to be the homes. Either
    /// kind of request is also answered at its deadline. A long-running Redis transaction or script
    /// postpones the deadline of a handover.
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

/// Asks a peer to hand over the Redis commands of `scope` to this node. Returns true once the Redis
/// port has adopted the peer's causal history. After a failure, waits for one tick and returns
/// false, so that the caller can retry.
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
