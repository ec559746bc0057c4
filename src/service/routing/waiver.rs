//! The dependencies that a request with `Prefer: available` skips (protocol §7).

use crate::core::id::timestamp::Timestamp;
use crate::core::metadata::Metadata;
use crate::core::metadata::waiver::Waiver;
use crate::core::sharding::routing::Topology;
use crate::core::write::Dependencies;
use crate::service::error::ServiceError;
use crate::service::handle::NodeHandle;

/// A response, together with the causal dependencies that the request has skipped under
/// `Prefer: available`.
#[derive(Debug)]
pub struct Served<T> {
    /// The response. Its metadata includes `missing`.
    pub response: T,
    /// The dependencies that the request has skipped.
    pub missing: Dependencies,
}

impl<T> From<T> for Served<T> {
    fn from(response: T) -> Self {
        let missing = Dependencies::default();
        Self { response, missing }
    }
}

/// Returns the dependencies in `metadata` that a request with `Prefer: available` skips: the
/// missing writes that only down members can supply.
///
/// # Errors
/// If the actors are overloaded or have stopped.
pub async fn waiver(handle: &NodeHandle, metadata: &Metadata) -> Result<Waiver, ServiceError> {
    if metadata.deps.base == Timestamp::ZERO && are_writers_up(metadata, &handle.topology()) {
        return Ok(Waiver::default());
    }
    handle.waiver(metadata.deps.clone()).await
}

/// True if all writers that `metadata` names are up.
pub(in crate::service) fn are_writers_up(metadata: &Metadata, topology: &Topology) -> bool {
    let mut entries = metadata.deps.clock.iter();
    entries.all(|(writer, _)| {
        let address = writer.member.address();
        topology.view.contains(&address) && !topology.down_since.contains_key(&address)
    })
}
