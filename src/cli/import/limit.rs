//! Finds out whether a key or a body is within a limit of the replica, without writing anything.
//!
//! The replica applies its limits to a GET as to a PUT, so a GET of the same size shows whether an
//! entry fits. Far beyond the limit on bodies, the replica closes the connection before the client
//! can read the refusal. Each probe is therefore at most twice as large as an allowed one.

use awc::http::Method;

use crate::admin_client::{AdminClient, Endpoint, KeyRequest};

/// A probe of this size fits into the socket's buffer, so its refusal always arrives.
const FIRST_PROBE_MAX: usize = 1_024;

/// The quantity that a [`Limit`] bounds.
#[derive(Debug, Clone, Copy)]
pub(super) enum Quantity {
    KeyChars,
    BodyBytes,
}

/// The bounds within which a limit of the replica is known to lie.
pub(super) struct Limit {
    quantity: Quantity,
    largest_allowed: usize,
    smallest_refused: usize,
}

impl Limit {
    pub(super) fn unknown(quantity: Quantity) -> Self {
        Self {
            quantity,
            largest_allowed: 0,
            smallest_refused: usize::MAX,
        }
    }

    pub(super) fn assume(&mut self, limit: usize) {
        (self.largest_allowed, self.smallest_refused) = (limit, limit + 1);
    }

    /// True if `size` is within the limit. Probes `node` only if the bounds leave the answer open.
    pub(super) async fn allows(&mut self, size: usize, node: &Endpoint) -> Result<bool, String> {
        while self.largest_allowed < size && size < self.smallest_refused {
            let step = size.min(FIRST_PROBE_MAX.max(2 * self.largest_allowed));
            if probe(node, self.quantity, step).await? {
                self.largest_allowed = step;
            } else {
                self.smallest_refused = step;
            }
        }
        Ok(size <= self.largest_allowed)
    }
}

/// Sends a GET whose key or body has this size, and returns whether the replica allows it.
async fn probe(node: &Endpoint, quantity: Quantity, size: usize) -> Result<bool, String> {
    let mut request = KeyRequest {
        value: Some("0"),
        metadata: None,
        ..KeyRequest::new(Method::GET, "?")
    };
    let filler;
    match quantity {
        Quantity::KeyChars => {
            filler = "?".repeat(size);
            request.key = &filler;
        }
        Quantity::BodyBytes => {
            filler = " ".repeat(size.saturating_sub(request.body().len())) + "0";
            request.value = Some(&filler);
        }
    }
    let client = AdminClient::new().without_timeout();
    let response = client.send_key_request(node, &request).await;
    let response = response.map_err(|error| format!("no response from {node}: {error}"))?;
    match response.http.status {
        200 | 404 => Ok(true),
        400 | 413 => Ok(false),
        _ => Err(format!("{node} returned {}", response.http.summary())),
    }
}
