//! Scripted scenarios of a few replicas, one topic to a module. The steps are those of
//! [`crate::harness::scripted`].

mod bootstrap;
mod catch_up;
mod coverage;
mod distance;
mod lag;
mod merging;
mod origins;
mod outages;
mod patches;
mod repairs;
mod watching;

use causet::core::Millis;

/// How long a node waits for a source that has fallen silent, before it serves an incomplete copy.
const SOURCE_PATIENCE_MS: Millis = 30_000;
