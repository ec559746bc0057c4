//! Plays the peers' part in the actor's repairs.

use causet::core::clock::Clock;
use causet::core::id::writer::WriteId;
use causet::core::wire::{RepairPage, RepairPart, RepairResponse};
use causet::core::write::Write;
use causet::messages::causality::RepairFetched;
use causet::messages::peers::FetchRepair;

use super::{Harness, ToBroadcaster, only};

impl Harness {
    /// Takes the repair requests that the actor has sent.
    pub(crate) fn fetches(&self) -> Vec<FetchRepair> {
        take!(self.broadcaster, ToBroadcaster::FetchRepair)
    }

    /// Delivers two heartbeats in which peer `n` reports these writes, and takes the repair request
    /// that the actor sends as a result.
    pub(crate) async fn provoke_repair(&self, n: u8, applied: &[WriteId]) -> FetchRepair {
        self.hear(n, applied).await;
        self.hear(n, applied).await;
        only(self.fetches())
    }

    /// Returns a repair page from peer `n` that carries `writes` and reports that the peer has
    /// applied the writes in `applied`.
    pub(crate) fn page(&self, n: u8, applied: &[WriteId], writes: Vec<Write>) -> RepairPage {
        let part = RepairPart {
            range_state: only(self.report(n, applied).range_states),
            collected: Clock::default(),
            full: false,
        };
        RepairPage {
            parts: vec![part],
            writes,
            ..RepairPage::default()
        }
    }

    /// Tells the actor that its repair request has ended with this result.
    pub(crate) async fn end_repair(
        &self,
        fetch: &FetchRepair,
        result: Result<Option<RepairResponse>, String>,
    ) {
        let fetched = RepairFetched {
            from: fetch.peer,
            request_id: (fetch.request.from.generation, fetch.request.number),
            result,
        };
        self.send(fetched).await;
    }

    /// Answers a repair request with a page.
    pub(crate) async fn answer_repair(&self, fetch: &FetchRepair, page: RepairPage) {
        let response = RepairResponse::Page(page);
        self.end_repair(fetch, Ok(Some(response))).await;
    }
}
