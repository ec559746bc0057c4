//! Decides whether a plan still holds when the store's check returns, and whether a queued patch
//! can use the plan of the patch before it.

use super::{WriteContext, takes_turns};
use crate::core::crdt::PatchContext;
use crate::core::gate::checks::Interference;
use crate::core::gate::node_state::NodeState;
use crate::core::gate::request::{ReplyChannel, scope_of};
use crate::core::gate::run::PendingRun;
use crate::core::id::timestamp::Timestamp;
use crate::core::request::{Change, ClientRefusal, ClientWrite, WriteOptions};
use crate::core::store::WritePlan;

/// The plan of a committed patch, for the patches that were queued behind it during its check.
#[derive(Debug)]
pub(super) struct SharedPlan {
    pub(super) plan: WritePlan,
    pub(super) options: WriteOptions,
    /// The number of further patches that may use the plan.
    pub(super) followers: usize,
}

impl SharedPlan {
    /// True if the first write of `run` can use this plan at `now`, without a check of its own.
    pub(super) fn serves<C: ReplyChannel>(
        &self,
        run: &PendingRun<C>,
        now: Timestamp,
        node: &NodeState<'_>,
    ) -> bool {
        let write = &run.writes[0];
        let patch = write.change.as_patch();
        self.followers > 0
            && write.options == self.options
            && self.options.expire.is_none()
            && write.if_unchanged.is_none()
            && patch.is_some_and(|it| self.plan.patch.also_serves(it, now))
            && !run.reply.channel.is_closed()
            && readmission_refusal(run, node).is_none()
    }
}

/// True if the changes of its key since the check have not outdated the `plan` of `write`.
pub(super) fn has_same_key(
    write: &ClientWrite,
    plan: &WritePlan,
    interference: Interference,
) -> bool {
    match interference {
        Interference::None => true,
        // A patch stays valid if the key was only patched during its check. Those patches came from
        // other replicas, because this node serializes its own, and they merge with this one. The
        // exceptions are a conditional patch and a patch that became a DELETE.
        Interference::Patch => {
            takes_turns(write)
                && write.if_unchanged.is_none()
                && plan.chosen != Some(Change::Delete)
        }
        Interference::Version => false,
    }
}

/// True if the changes of the node since it was in the state `checked` have not outdated the plan
/// of `write`, which belongs to `run`.
pub(super) fn has_same_node<C>(
    write: &ClientWrite,
    run: &PendingRun<C>,
    checked: PatchContext,
    context: &WriteContext<'_, '_, C>,
) -> bool {
    let replica = &*context.node.replica;
    // A patch's plan is outdated if the node's writer identity, its counter totals or the write
    // kinds in use have changed. Other writes do not depend on these.
    let has_same_context = !takes_turns(write)
        || replica
            .patch_context(context.node.now)
            .is_some_and(|it| it.continues(checked));
    // If the clock was set back since the check, the planned deadline would count from a time later
    // than the write.
    has_same_context && run.reply.now() <= replica.time_for(&run.metadata, context.wall)
}

/// Returns a refusal if the node or its shard map has changed since the run was admitted.
pub(super) fn readmission_refusal<C>(
    run: &PendingRun<C>,
    node: &NodeState<'_>,
) -> Option<ClientRefusal> {
    let scope = scope_of(run.writes.iter());
    let admit = || node.replica.admit(scope, &run.metadata);
    node.status_refusal()
        .or_else(|| admit().err().map(ClientRefusal::from))
}
