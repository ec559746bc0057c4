//! Carries the detours of other nodes: passes frames between two peers whose own link is broken.
//!
//! Invariant: if a step of a detour is lost, the detour ends, and both of its ends learn that.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::mpsc;

use crate::budget::{Charge, ResponseBudget};
use crate::core::id::Address;
use crate::core::wire::relay::{DetourId, DetourStep};
use crate::messages::relay_channel::RelayChannel;

/// The memory of a queued step beyond its frame.
const STEP_BYTES: usize = 64;

/// The queue of steps for one end of a detour. Dropping it closes the detour at that end, after the
/// queued steps.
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

/// The detours in which this node is the third node.
#[derive(Debug)]
pub(super) struct Transits {
    /// At most one detour for each opener and target.
    legs: BTreeMap<DetourId, [Leg; 2]>,
    /// The memory budget for queued steps. A detour ends if one of its steps does not fit.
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

    /// Ends the detours that have lost a link.
    pub(super) fn prune(&mut self) {
        self.legs
            .retain(|_, legs| !legs.iter().any(|it| it.link.has_ended()));
    }
}
