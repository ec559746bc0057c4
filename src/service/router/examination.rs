//! Gathers statistics on how keys are stored, such as their memory usage, from one owner of each
//! shard (ADR 43).

use std::collections::BTreeMap;
use std::ops::Range;

use super::Router;
use crate::core::accounting::databases::DatabaseSizes;
use crate::core::accounting::usage::UsageTally;
use crate::core::crdt::PatchedForm;
use crate::core::id::Key;
use crate::core::id::writer::ShardRange;
use crate::core::sharding::placement::{SLOTS, Slot, slot_of};
use crate::core::snapshot::Snapshot;
use crate::core::store::{Examination, Examined};
use crate::core::wire::forward::{ExamineRequest, ForwardResponse, ForwardedOperation, Wait};
use crate::service::error::ServiceError;
use crate::service::reads::snapshot::RequestContext;
use crate::service::routing::forward::{Deadline, into_error};
use crate::service::routing::scatter;
use crate::service::routing::waiver::waiver;

/// Tallies the keys with `prefix` in these slots. The result is not a consistent snapshot.
///
/// # Errors
/// The error of the first shard that fails.
pub async fn usage(
    router: &Router,
    prefix: &str,
    slots: Range<Slot>,
) -> Result<UsageTally, ServiceError> {
    let of_shard = async |range: ShardRange| {
        let mut tally = UsageTally::default();
        let mut left = slots.clone();
        while left.clone().any(|slot| range.contains(slot)) {
            let question = Examination::Usage(prefix.into(), left.clone());
            match ask(router, range, question, &RequestContext::default()).await? {
                Examined::Usage(part, next) if next > left.start => {
                    tally.merge(*part);
                    left.start = next;
                }
                _ => return Err(ServiceError::NoOwnerAvailable),
            }
        }
        Ok(tally)
    };
    let mut all = UsageTally::default();
    for tally in scatter::for_all_shards(router.handle(), of_shard).await? {
        all.merge(tally);
    }
    Ok(all)
}

/// Returns the storage form (`PatchedForm`) of each key in `snapshot` that has been patched. The
/// forms may be newer than the snapshot. `context` is the context of the request that read the
/// snapshot.
///
/// # Errors
/// The error of the first shard that fails.
pub async fn forms(
    router: &Router,
    snapshot: &Snapshot,
    mut context: RequestContext,
) -> Result<BTreeMap<Key, PatchedForm>, ServiceError> {
    context.metadata = snapshot.metadata.clone();
    if context.waiver.is_some() {
        waiver(router.handle(), &context.metadata)
            .await?
            .lower(&mut context.metadata);
    }
    let of_shard = async |range: ShardRange| {
        let with_cells = snapshot.entries.iter().filter(|it| it.merged.is_some());
        let keys: Vec<Key> = with_cells
            .map(|it| it.key.clone())
            .filter(|key| range.contains(slot_of(key)))
            .collect();
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        match ask(router, range, Examination::Forms(keys), &context).await? {
            Examined::Forms(forms) => Ok(forms),
            Examined::Usage(..) | Examined::Databases(..) => Err(ServiceError::NoOwnerAvailable),
        }
    };
    let shards = scatter::for_all_shards(router.handle(), of_shard).await?;
    Ok(shards.into_iter().flatten().collect())
}

/// Returns the sizes of the Redis databases in all shards. The result is not a consistent snapshot.
pub(in crate::service) async fn databases(
    router: &Router,
    mut context: RequestContext,
) -> Result<DatabaseSizes, ServiceError> {
    if let Some(waiver) = &context.waiver {
        waiver.lower(&mut context.metadata);
    }
    let of_shard = async |range| {
        let mut sizes = DatabaseSizes::default();
        let mut first = 0;
        while first < SLOTS {
            match ask(router, range, Examination::Databases(first), &context).await? {
                Examined::Databases(part, next) if next > first => {
                    sizes.merge(&part);
                    first = next;
                }
                _ => return Err(ServiceError::NoOwnerAvailable),
            }
        }
        Ok(sizes)
    };
    let mut all = DatabaseSizes::default();
    for sizes in scatter::for_all_shards(router.handle(), of_shard).await? {
        all.merge(&sizes);
    }
    Ok(all)
}

async fn ask(
    router: &Router,
    shard_range: ShardRange,
    examination: Examination,
    context: &RequestContext,
) -> Result<Examined, ServiceError> {
    let metadata = context.metadata.clone();
    let operation = ForwardedOperation::Examine(ExamineRequest {
        shard_range,
        examination,
        metadata,
        wait: None,
    });
    let deadline = Deadline::granted(context.wait_ms.map(Wait::Stated), router.handle());
    match scatter::at_one_owner(router.handle(), &router.forwarder, &operation, deadline).await? {
        ForwardResponse::Examined(answer) => Ok(answer),
        other => Err(into_error(other)),
    }
}
