//! Finds out whether a key's length or a request body's size is within the replica's limit, without
//! writing anything.
//!
//! A probe is a request of the size in question that cannot write. If a body far exceeds the limit,
//! the replica closes the connection before the client can read the refusal. The probes therefore
//! start small, and each is at most twice as large as the largest size allowed so far.

use super::probe::{ProbeError, Prober, SMALL_PROBE_MAX, start_of};
use crate::config::Limits;

/// The quantity that a [`Limit`] bounds.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Quantity {
    KeyChars,
    BodyBytes,
}

/// The known bounds on a replica's limit on key length or body size: the largest size that the
/// replica has allowed, and the smallest that the replica has refused.
pub(crate) struct Limit {
    quantity: Quantity,
    largest_allowed: usize,
    smallest_refused: usize,
}

impl Limit {
    pub(crate) fn unknown(quantity: Quantity) -> Self {
        Self {
            quantity,
            largest_allowed: 0,
            smallest_refused: usize::MAX,
        }
    }

    pub(crate) fn assume(&mut self, limit: usize) {
        self.largest_allowed = limit;
        self.smallest_refused = limit + 1;
    }

    /// True if `size` is within the limit. Sends probe requests only if `size` lies between the
    /// largest size allowed and the smallest size refused so far. The probes address a prefix of
    /// `key`, because the token may lack permission for unrelated keys.
    pub(crate) async fn allows(
        &mut self,
        size: usize,
        key: &str,
        prober: &Prober<'_>,
    ) -> Result<bool, ProbeError> {
        while self.largest_allowed < size && size < self.smallest_refused {
            let step = size.min(SMALL_PROBE_MAX.max(2 * self.largest_allowed));
            let is_allowed = match self.quantity {
                Quantity::KeyChars => prober.allows_key(start_of(key, step)).await?,
                Quantity::BodyBytes => prober.allows_body(key, step).await?,
            };
            if is_allowed {
                self.largest_allowed = step;
            } else {
                self.smallest_refused = step;
            }
        }
        Ok(size <= self.largest_allowed)
    }

    /// Finds the replica's size limit for request bodies by binary search. Returns the smaller of
    /// that limit and `at_most`.
    pub(crate) async fn find(
        &mut self,
        at_most: usize,
        key: &str,
        prober: &Prober<'_>,
    ) -> Result<usize, ProbeError> {
        let usual = Limits::default().body_max_bytes;
        for size in [usual, usual + 1, at_most] {
            self.allows(size.min(at_most), key, prober).await?;
        }
        while self.largest_allowed < at_most && self.largest_allowed + 1 < self.smallest_refused {
            let middle = self.largest_allowed.midpoint(self.smallest_refused);
            self.allows(middle, key, prober).await?;
        }
        Ok(self.largest_allowed.min(at_most))
    }
}
