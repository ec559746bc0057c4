//! Passes frames between two peers whose direct link is broken. Such a connection through this node
//! is called a *detour*.
//!
//! Invariant: if a message of a detour is lost, the detour closes, and both peers learn that it
//! has.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::mpsc;

use crate::budget::{Charge, ResponseBudget};
use crate::core::id::Address;
use crate::core::wire::relay::{DetourId, DetourStep};
use crate::messages::relay_channel::RelayChannel;

/// The bytes that a queued detour message counts against the memory budget, in addition to the
/// frame that it carries.
const STEP_BYTES: usize = 64;

/// The queue of messages to one of the two peers between which this node relays a detour. Dropping
/// the queue sends that peer the queued messages, and then `Close`.
#[derive(Debug)]
struct Leg {
    link: Arc<RelayChannel>,
    queue: mpsc::UnboundedSender<(DetourStep, Charge)>,
}

impl Leg {
    fn start(id: DetourId, link: &Arc<RelayChannel>) -> Self {
        let (queue, mut steps) = mpsc::unbounded_channel();
        let receiver = link.clone();
        actix_rt::spawn(async move {
            while let Some((step, _charge)) = steps.recv().await {
                receiver.send_detour(id, step).await;
            }
            receiver.send_detour(id, DetourStep::Close).await;
        });
        Self {
            link: link.clone(),
            queue,
        }
    }
}

/// The detours that this node relays. Each connects two other nodes whose own link is broken.
#[derive(Debug)]
pub(super) struct Transits {
    /// The two outgoing queues of each detour. There is at most one detour from any one node to any
    /// other.
    legs: BTreeMap<DetourId, [Leg; 2]>,
    /// The memory budget for queued messages. A detour closes if one of its messages does not fit.
    budget: ResponseBudget,
}

impl Transits {
    pub(super) fn new(budget: ResponseBudget) -> Self {
        Self {
            legs: BTreeMap::new(),
            budget,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.legs.is_empty()
    }

    pub(super) fn open(&mut self, id: DetourId, ends: [&Arc<RelayChannel>; 2]) {
        self.legs
            .retain(|it, _| (it.opener, it.target) != (id.opener, id.target));
        self.legs.insert(id, ends.map(|link| Leg::start(id, link)));
        self.pass(id.opener, id, DetourStep::Open);
    }

    pub(super) fn pass(&mut self, sender: Address, id: DetourId, step: DetourStep) {
        let mut legs = self.legs.get(&id).into_iter().flatten();
        let Some(leg) = legs.find(|it| it.link.peer != sender) else {
            return;
        };
        let mut charge = self.budget.charge();
        let goes_on = match &step {
            DetourStep::Open | DetourStep::Accept => true,
            DetourStep::Carry(frame) => charge.set(STEP_BYTES + frame.len()),
            DetourStep::Decline | DetourStep::Close => false,
        };
        if leg.queue.send((step, charge)).is_err() || !goes_on {
            self.legs.remove(&id);
        }
    }

    /// Closes each detour for which this node's link to either peer has ended.
    pub(super) fn prune(&mut self) {
        self.legs
            .retain(|_, legs| !legs.iter().any(|it| it.link.has_ended()));
    }
}
