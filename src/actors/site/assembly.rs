//! Reassembles a peer's messages from their chunks. Incomplete messages count against the memory
//! budget for responses.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::budget::{Charge, ResponseBudget};
use crate::core::wire::relay::{Chunk, RelayId};
use crate::messages::relay_channel::RelayMessage;

/// If no further chunk of a message arrives for this long, its sender is assumed to have given up,
/// and the chunks are dropped.
const STALL_TIME: Duration = Duration::from_secs(30);

/// The error for a message whose chunks were dropped, for example because the memory budget had no
/// room for it.
#[derive(Debug)]
pub(super) struct Discarded;

/// A message whose last chunk has not arrived yet.
#[derive(Debug)]
struct PartialMessage {
    bytes: Vec<u8>,
    charge: Charge,
    extended_at: Instant,
}

/// Reassembles the chunked messages of one kind that arrive on one connection.
#[derive(Debug)]
pub(super) struct Assembly {
    partial: BTreeMap<RelayId, PartialMessage>,
    budget: ResponseBudget,
    /// A message up to this size is accepted even if it exceeds the memory budget.
    assured_bytes: usize,
    bytes_max: usize,
}

impl Assembly {
    pub(super) fn new(budget: &ResponseBudget, assured_bytes: usize, bytes_max: usize) -> Self {
        Self {
            partial: BTreeMap::new(),
            budget: budget.clone(),
            assured_bytes,
            bytes_max,
        }
    }

    /// Adds a chunk to its message. After the last chunk, returns the whole message or
    /// [`Discarded`]; before that, `None`.
    pub(super) fn add(&mut self, chunk: Chunk) -> Option<Result<RelayMessage, Discarded>> {
        let partial = match (chunk.offset, chunk.rest) {
            (0, 0) => {
                return Some(Ok(RelayMessage {
                    bytes: chunk.bytes,
                    _charge: None,
                }));
            }
            (0, rest) => self.begin(rest.saturating_add(chunk.bytes.len())),
            _ => self.partial.remove(&chunk.id),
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
            self.partial.insert(chunk.id, partial);
            return None;
        }
        Some(Ok(RelayMessage {
            bytes: partial.bytes.into(),
            _charge: Some(partial.charge),
        }))
    }

    fn begin(&self, length: usize) -> Option<PartialMessage> {
        let mut charge = self.budget.charge();
        let fits = length <= self.bytes_max && (charge.set(length) || length <= self.assured_bytes);
        fits.then(|| PartialMessage {
            bytes: Vec::with_capacity(length),
            charge,
            extended_at: Instant::now(),
        })
    }

    pub(super) fn prune(&mut self) {
        self.partial
            .retain(|_, it| it.extended_at.elapsed() < STALL_TIME);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_message_beyond_the_budget_is_discarded_and_an_abandoned_one_frees_its_room() {
        let budget = ResponseBudget::with_limit(100_000);
        let mut assembly = Assembly::new(&budget, 0, 100_000);
        let message: Bytes = (0..=250).cycle().take(60_000).collect();
        let chunks = |id| Chunk::split(id, message.clone());
        let mut results = Vec::new();
        for (first, second) in chunks(1).zip(chunks(2)) {
            results.extend(
                [first, second]
                    .into_iter()
                    .filter_map(|it| assembly.add(it)),
            );
        }
        assert!(matches!(&results[..], [Ok(it), Err(Discarded)] if it.bytes == message));

        drop(results);
        assert!(assembly.add(chunks(3).next().unwrap()).is_none());
        assert_eq!(budget.used(), 60_000);
        tokio::time::advance(STALL_TIME).await;
        assembly.prune();
        assert_eq!(budget.used(), 0);
    }
}
