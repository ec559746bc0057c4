//! Tells whether this node has caught up since its start, for the readiness probe of a rolling
//! update.

use crate::core::id::Address;
use crate::core::replica::CatchUpStatus;
use crate::service::error::ServiceError;
use crate::service::handle::NodeHandle;

/// Returns the members that this node is still waiting for, sorted, or `None` once it has caught
/// up.
///
/// # Errors
/// If the actors are overloaded or have stopped.
pub async fn awaited_members(handle: &NodeHandle) -> Result<Option<Vec<Address>>, ServiceError> {
    Ok(match handle.catch_up_status().await? {
        CatchUpStatus::Awaiting(members) => Some(members.iter().map(|it| it.address()).collect()),
        CatchUpStatus::CaughtUp => None,
    })
}
