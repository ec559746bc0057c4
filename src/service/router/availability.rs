//! Runs requests for one key with `Prefer: available` (protocol §7).
//!
//! The node that receives the request removes the dependencies that the request may skip from the
//! request's metadata, and adds them back to the response's metadata. The owners see an ordinary
//! request.

use super::Router;
use crate::core::metadata::waiver::Waiver;
use crate::core::wire::forward::{KvsOperation, KvsRequest, KvsResponse};
use crate::service::error::ServiceError;
pub use crate::service::routing::waiver::{Served, waiver};

/// Like [`Router::kvs`], but skips the dependencies in `waiver`, for `Prefer: available`.
///
/// A write skips those dependencies only if it [may waive](KvsRequest::may_waive) them. The write
/// runs again with all its dependencies if a skipped write could change its outcome, for example if
/// a DELETE found no key.
///
/// # Errors
/// Those of [`Router::kvs`].
pub async fn kvs(
    router: &Router,
    request: KvsRequest,
    waiver: Waiver,
) -> Result<Served<KvsResponse>, ServiceError> {
    if !waiver.missing.is_empty() && request.may_waive() {
        let mut lowered = request.clone();
        waiver.lower(&mut lowered.metadata);
        if let KvsOperation::Write(write) = &mut lowered.operation {
            write.waive(waiver.missing.latest());
        }
        let mut response = router.kvs(lowered).await?;
        let write = request.operation.as_write();
        if !write.is_some_and(|write| write.is_waiver_voided_by(response.outcome)) {
            waiver.restore(&mut response.metadata);
            let missing = waiver.missing;
            return Ok(Served { response, missing });
        }
    }
    Ok(router.kvs(request).await?.into())
}
