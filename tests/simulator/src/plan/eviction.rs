//! Adds a cache to a plan: evictable keys that take about twice the room of the stores.

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::builder::PlanBuilder;
use super::{Action, MetadataSource, Plan};

/// These include the pages, keys that many requests compete for, and about half of the patch
/// clients' keys.
const PREFIXES: [&str; 3] = ["k1", "k4", "p1"];
const FIRST_PAGE: u32 = 4_000;
const PAGES_PER_SHARD: u32 = 70;
/// A page fits into the room between the threshold and the ceiling of evictable keys.
const PAGE_BYTES: usize = 5_000;

pub(super) fn with_eviction(plan: Plan) -> Plan {
    let mut builder = PlanBuilder::extending(ChaCha8Rng::seed_from_u64(plan.seed ^ 0xE71C), plan);
    builder.plan.cluster.evictable = PREFIXES.map(str::to_owned).into();
    builder.limit_stores();
    let shards = builder.plan.cluster.shards.as_ref();
    let pages = PAGES_PER_SHARD * shards.map_or(1, |it| u32::from(it.count));
    let end_ms = builder.plan.faults_end_ms;
    // An early start leaves time for evictions during most faults.
    for page in FIRST_PAGE..FIRST_PAGE + pages {
        let until_ms = if page % 2 == 0 { end_ms / 4 } else { end_ms };
        (builder.put_between(500, until_ms, page, None, PAGE_BYTES)).metadata = MetadataSource::Own;
        let read = builder.rng.random_range(FIRST_PAGE..FIRST_PAGE + pages);
        let request = builder.put_between(end_ms / 4, end_ms, read, None, 0);
        request.action = Action::Get;
        request.metadata = MetadataSource::Own;
        request.options = None;
    }
    builder.sort();
    builder.plan
}
