//! Decides whether a run may send PATCH requests.
//!
//! The first PATCH raises a cluster's level (the set of write kinds in use), after which the nodes
//! cannot go back to a release without PATCH. A run must not take that step unless its operator
//! asks for it.

use std::fmt;

use futures::future::join_all;

use super::Run;
use crate::tools::admin::{AdminError, DenialKind};

/// The lowest cluster level that supports PATCH. In a cluster below this level, a PATCH raises the
/// level.
const PATCH_LEVEL: u64 = 2;

/// Selects the clusters in which a run checks counters and sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum PatchMode {
    /// Only if the cluster is at level 2 already
    #[default]
    Auto,
    /// Also if that raises the cluster's level, which cannot be undone
    Always,
    /// Send no PATCH
    Never,
}

/// The reason why a run checked no counters and sets. The reason's message includes the remedy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SkipReason {
    /// The plan has [`PatchMode::Never`].
    Declined,
    /// A node is at level 1, or runs a release without levels.
    LowLevel,
    /// The token may not read the level.
    NotGranted,
    /// No node reported its level.
    UnknownLevel,
}

impl fmt::Display for SkipReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const OR_ALWAYS: &str = "or pass --patches always, which raises the level for good";
        match self {
            Self::Declined => f.write_str("--patches is never"),
            Self::LowLevel => write!(
                f,
                "the cluster is at level 1; once all nodes are upgraded, run causet level 2, \
                 {OR_ALWAYS}"
            ),
            Self::NotGranted => write!(
                f,
                "the token may not read the cluster's level; use one with --monitor, {OR_ALWAYS}"
            ),
            Self::UnknownLevel => write!(f, "no node reported its level; run again, {OR_ALWAYS}"),
        }
    }
}

/// Returns the reason why the run must send no PATCH, if there is one. In the mode `Auto`, at least
/// one node must report its level, and all reported levels must be [`PATCH_LEVEL`] or higher.
pub(super) async fn reason_to_skip(run: &Run<'_>) -> Option<SkipReason> {
    match run.plan.patches {
        PatchMode::Auto => {}
        PatchMode::Always => return None,
        PatchMode::Never => return Some(SkipReason::Declined),
    }
    let levels = run.plan.nodes.iter().map(|node| run.client.level(node));
    let mut is_raised = false;
    let mut reason = SkipReason::UnknownLevel;
    for level in join_all(levels).await {
        match level {
            Ok(PATCH_LEVEL..) => is_raised = true,
            Ok(_) => return Some(SkipReason::LowLevel),
            Err(AdminError::Denied { denial, .. }) if denial.kind == DenialKind::NotGranted => {
                reason = SkipReason::NotGranted;
            }
            Err(_) => {}
        }
    }
    (!is_raised).then_some(reason)
}
