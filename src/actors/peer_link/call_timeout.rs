//! The time for which a link's calls may make no progress.
//!
//! That time follows the link's round trip. A new connection has only one sample, from its
//! handshake, which a pause or a partition can inflate to seconds. The first repair starts before
//! the next sample arrives, and would keep a timeout of up to 40 s. A call in progress therefore
//! adopts a timeout that has become much shorter.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;

use super::PeerLinkParts;
use crate::core::id::Address;
use crate::core::replication::round_trip::RoundTrip;
use crate::transport::{Call, CallError};

/// How often a call in progress compares its timeout with the link's current one.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A link's current timeout. Clones share it.
#[derive(Debug, Clone, Default)]
pub(super) struct CallTimeout(Rc<Cell<Duration>>);

impl CallTimeout {
    /// Sets the timeout to `base`, plus the allowance for `round_trip`.
    pub(super) fn update(&self, base: Duration, round_trip: &RoundTrip) {
        let allowance = Duration::from_millis(round_trip.allowance_ms());
        self.0.set(base + allowance);
    }

    /// Calls `peer` under this timeout.
    pub(super) fn call(
        &self,
        parts: &PeerLinkParts,
        peer: Address,
        (call, body): (Call, Bytes),
    ) -> impl Future<Output = Result<Bytes, CallError>> + use<> {
        let response = parts.transport.call(peer, call, body, self.0.get());
        let overdue = self.overdue(parts, peer);
        async move {
            tokio::select! {
                biased;
                result = response => result,
                timeout = overdue => Err(CallError::TimedOut(timeout)),
            }
        }
    }

    /// Completes once the timeout is below half of the one that the call began with, and no
    /// response bytes have arrived for that long. Smaller changes are left to the transport.
    fn overdue(
        &self,
        parts: &PeerLinkParts,
        peer: Address,
    ) -> impl Future<Output = Duration> + use<> {
        let (transport, uptime) = (parts.transport.clone(), parts.uptime);
        let (current, initial, sent_at) = (self.0.clone(), self.0.get(), uptime.now());
        async move {
            loop {
                sleep(CHECK_INTERVAL).await;
                let received_at = transport.last_response_bytes(peer).map(|it| uptime.at(it));
                let stalled_ms = uptime.now() - sent_at.max(received_at.unwrap_or(0));
                let timeout = current.get();
                if 2 * timeout < initial && Duration::from_millis(stalled_ms) >= timeout {
                    return timeout;
                }
            }
        }
    }
}
