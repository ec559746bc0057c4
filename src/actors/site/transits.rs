//! Passes on the frames of the detours whose third node is this one.
//!
//! Invariant: if a message of a detour is lost, the detour closes, and both ends learn that it has.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::budget::ResponseBudget;
use crate::core::id::Address;
use crate::core::wire::relay::{DetourId, DetourStep, RelayFrame};
use crate::messages::relay_channel::RelayChannel;

/// The bytes that a queued message counts against the budget, beyond the frame that it carries.
const STEP_BYTES: usize = 64;

/// The detours that pass through this node.
#[derive(Debug)]
pub(super) struct Transits {
    /// The links to the two ends of each detour. One node has at most one detour to another.
    links: BTreeMap<DetourId, [Arc<RelayChannel>; 2]>,
    /// The memory budget for queued messages. A detour closes if one of its messages does not fit.
    budget: ResponseBudget,
}

impl Transits {
    pub(super) fn new(budget: ResponseBudget) -> Self {
        let links = BTreeMap::new();
        Self { links, budget }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.links.is_empty()
    }

    pub(super) fn open(&mut self, id: DetourId, links: [Arc<RelayChannel>; 2]) {
        self.close_if(|it, _| (it.opener, it.target) == (id.opener, id.target));
        self.links.insert(id, links);
        self.pass(id.opener, id, DetourStep::Open);
    }

    pub(super) fn pass(&mut self, sender: Address, id: DetourId, step: DetourStep) {
        let mut links = self.links.get(&id).into_iter().flatten();
        let Some(link) = links.find(|it| it.peer != sender) else {
            return;
        };
        let mut charge = self.budget.charge();
        let goes_on = match &step {
            DetourStep::Open | DetourStep::Accept => true,
            DetourStep::Carry(frame) => charge.set(STEP_BYTES + frame.len()),
            DetourStep::Decline | DetourStep::Close => false,
        };
        link.post(RelayFrame::Detour(id.into(), step), Some(charge));
        if !goes_on {
            self.close_if(|it, _| it == id);
        }
    }

    /// Closes the detours that `is_over` selects by their ID, or by the link to either end.
    pub(super) fn close_if(&mut self, is_over: impl Fn(DetourId, &RelayChannel) -> bool) {
        let is_over = |id: &_, links: &mut [Arc<_>; 2]| links.iter().any(|it| is_over(*id, it));
        for (id, links) in self.links.extract_if(.., is_over) {
            for link in links {
                link.post(RelayFrame::Detour(id.into(), DetourStep::Close), None);
            }
        }
    }
}
