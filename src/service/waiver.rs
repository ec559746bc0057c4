//! The dependencies that a request with `Prefer: available` does without (protocol §7).

use super::error::ServiceError;
use super::handle::NodeHandle;
use crate::core::clock::Clock;
use crate::core::metadata::Metadata;
use crate::core::metadata::waiver::Waiver;

/// A response, and the dependencies without which it was served.
#[derive(Debug)]
pub struct Served<T> {
    /// The response. Its metadata includes `missing`.
    pub response: T,
    /// The waived entries of the request's metadata.
    pub missing: Clock,
}

impl<T> From<T> for Served<T> {
    fn from(response: T) -> Self {
        let missing = Clock::default();
        Self { response, missing }
    }
}

/// Returns the entries of `metadata` that only members which are down can satisfy.
///
/// # Errors
/// If the actors are overloaded or have stopped.
pub async fn waiver(handle: &NodeHandle, metadata: &Metadata) -> Result<Waiver, ServiceError> {
    let view = &handle.topology().view;
    let mut writers = metadata.deps.clock.iter().map(|(writer, _)| writer);
    if writers.all(|writer| view.contains(&writer.member.address())) {
        return Ok(Waiver::default());
    }
    handle.waiver(metadata.deps.clone()).await
}
