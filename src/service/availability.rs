//! Runs requests with `Prefer: available` (protocol §7).
//!
//! The node that receives the request lowers its metadata, and restores that of the response. The
//! owners see an ordinary request, so they may run an earlier release.

use super::error::ServiceError;
use super::handle::NodeHandle;
use super::router::Router;
use crate::core::causality::clock::Clock;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::waiver::Waiver;
use crate::core::store::ListQuery;
use crate::core::wire::forward::{KvsOutcome, KvsRequest, KvsResponse, ListPage};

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

/// Like [`Router::kvs`], without the waived dependencies.
///
/// A conditional write keeps them, because it would compare with an outdated version. So does a
/// DELETE that finds no key, because its 404 would hide that the key may return.
///
/// # Errors
/// Those of [`Router::kvs`].
pub async fn kvs(
    router: &Router,
    request: KvsRequest,
    waiver: Waiver,
) -> Result<Served<KvsResponse>, ServiceError> {
    if !waiver.missing.is_empty() && !request.is_conditional() {
        let mut lowered = request.clone();
        waiver.lower(&mut lowered.metadata);
        let mut response = router.kvs(lowered).await?;
        if !(request.operation.is_write() && response.outcome == KvsOutcome::Absent) {
            waiver.restore(&mut response.metadata);
            let missing = waiver.missing;
            return Ok(Served { response, missing });
        }
    }
    Ok(router.kvs(request).await?.into())
}

/// Like [`Router::list`], without the waived dependencies.
///
/// # Errors
/// Those of [`Router::list`].
pub async fn list(
    router: &Router,
    (query, wait_ms): (&ListQuery, Option<u64>),
    mut metadata: Metadata,
    waiver: Waiver,
) -> Result<Served<ListPage>, ServiceError> {
    waiver.lower(&mut metadata);
    let mut response = router.list(query, &metadata, wait_ms).await?;
    waiver.restore(&mut response.metadata);
    let missing = waiver.missing;
    Ok(Served { response, missing })
}
