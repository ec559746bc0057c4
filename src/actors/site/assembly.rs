//! Reassembles a peer's messages from their chunks. Incomplete messages count against the memory
//! budget for responses.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::budget::{Charge, ResponseBudget};
use crate::core::wire::relay::{Chunk, MessageKind, RelayId};
use crate::messages::relay_channel::RelayMessage;
use crate::messages::site::SizeLimit;

/// If no further chunk of a message arrives for this long, its sender is assumed to have given up,
/// and the chunks are dropped.
const STALL_TIME: Duration = Duration::from_secs(30);

/// A message's chunks were dropped, for example because the budget had no room for them.
#[derive(Debug)]
pub(super) struct Discarded;

/// A message whose last chunk has not arrived yet.
#[derive(Debug)]
struct PartialMessage {
    bytes: Vec<u8>,
    charge: Charge,
    extended_at: Instant,
}

/// Reassembles the messages that arrive on one connection.
#[derive(Debug)]
pub(super) struct Assembly {
    partial: BTreeMap<(MessageKind, RelayId), PartialMessage>,
    budget: ResponseBudget,
}

impl Assembly {
    pub(super) fn new(budget: ResponseBudget) -> Self {
        let partial = BTreeMap::new();
        Self { partial, budget }
    }

    /// Adds a chunk to its message. Returns `None` unless it is the message's last.
    pub(super) fn add(
        &mut self,
        kind: MessageKind,
        chunk: Chunk,
        limit: SizeLimit,
    ) -> Option<Result<RelayMessage, Discarded>> {
        let partial = match (chunk.offset, chunk.rest) {
            (0, 0) => return Some(Ok(RelayMessage::new(chunk.bytes, None))),
            (0, rest) => self.begin(rest.saturating_add(chunk.bytes.len()), limit),
            _ => self.partial.remove(&(kind, chunk.id)),
        };
        let fits = |it: &PartialMessage| {
            it.bytes.len() == chunk.offset
                && chunk.bytes.len() <= it.bytes.capacity() - chunk.offset
        };
        let Some(mut partial) = partial.filter(fits) else {
            return (chunk.rest == 0).then_some(Err(Discarded));
        };
        partial.bytes.extend_from_slice(&chunk.bytes);
        if chunk.rest > 0 {
            partial.extended_at = Instant::now();
            self.partial.insert((kind, chunk.id), partial);
            return None;
        }
        let message = RelayMessage::new(partial.bytes.into(), Some(partial.charge));
        Some(Ok(message))
    }

    fn begin(&self, length: usize, limit: SizeLimit) -> Option<PartialMessage> {
        let mut charge = self.budget.charge();
        let fits = length <= limit.max && (charge.set(length) || length <= limit.assured);
        fits.then(|| PartialMessage {
            bytes: Vec::with_capacity(length),
            charge,
            extended_at: Instant::now(),
        })
    }

    pub(super) fn prune(&mut self) {
        (self.partial).retain(|_, it| it.extended_at.elapsed() < STALL_TIME);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_message_beyond_the_budget_is_discarded_and_an_abandoned_one_frees_its_room() {
        let budget = ResponseBudget::with_limit(100_000);
        let mut assembly = Assembly::new(budget.clone());
        let limit = SizeLimit {
            assured: 0,
            max: 100_000,
        };
        let mut add = |chunk| assembly.add(MessageKind::Request, chunk, limit);
        let message: Bytes = (0..=250).cycle().take(60_000).collect();
        let chunks = |id| Chunk::split(id, message.clone());
        let mut results = Vec::new();
        for (first, second) in chunks(1).zip(chunks(2)) {
            results.extend([first, second].into_iter().filter_map(&mut add));
        }
        assert!(matches!(&results[..], [Ok(it), Err(Discarded)] if it.bytes == message));

        drop(results);
        assert!(add(chunks(3).next().unwrap()).is_none());
        assert_eq!(budget.used(), 60_000);
        tokio::time::advance(STALL_TIME).await;
        assembly.prune();
        assert_eq!(budget.used(), 0);
    }
}
