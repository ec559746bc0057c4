//! The dry run of a copy: `survey` sums up the source's keys, and `assessment` makes the report.

mod assessment;
mod survey;

use redis_client::cmd;

use self::assessment::{Assessment, ClusterFacts, SourceFacts};
use self::survey::KeySurvey;
use super::options::CopyOptions;
use super::readiness;
use super::source::Source;
use crate::prose::pluralize;
use crate::terminal::progress::KeyCounter;
use crate::tools::admin::Target;
use crate::tools::import::destination::check_access;

/// Tells whether the source's users would work with causet. Needs no cluster, and writes nothing.
pub(crate) async fn assess(target: &Target, options: &CopyOptions) -> Result<Assessment, String> {
    let (source, info) = options.connect().await?;
    let statistics = source.info("commandstats").await?;
    // Hosted servers often refuse CONFIG.
    let events = source
        .query::<(String, String)>(cmd("CONFIG").arg(&["GET", "notify-keyspace-events"]))
        .await;
    let has_keyspace_events = events.is_ok_and(|(_, classes)| classes.contains(['K', 'E']));
    let mut keys = KeySurvey::default();
    for pair in options.pairs(&info, &mut keys.omissions).await? {
        if pair.keys > 0 {
            let source = Source::connect(&options.address, pair.from).await?;
            keys.add_database(&source, pair.to).await?;
        }
    }
    let count = keys.databases.values().map(|it| it.keys).sum();
    KeyCounter::overwrite(&format!("{} read", pluralize(count, "key")));
    let facts = SourceFacts {
        info,
        statistics,
        has_keyspace_events,
    };
    Ok(Assessment::of(&facts, &keys, examine(target, &keys).await))
}

async fn examine(target: &Target, keys: &KeySurvey) -> ClusterFacts {
    match check_access(target).await {
        Err(error) if error.denial().is_none() => return ClusterFacts::Absent(error.to_string()),
        Err(error) => return ClusterFacts::Unfit(error.to_string()),
        Ok(()) => {}
    }
    if let Err(reason) = readiness::destination(target, keys.largest_bytes).await {
        return ClusterFacts::Unfit(reason);
    }
    if let Err(reason) = readiness::await_replicas(target).await {
        return ClusterFacts::Unfit(reason);
    }
    let store_limit = readiness::reports(target).await.ok().and_then(|responses| {
        let least = responses
            .reports()
            .filter_map(|it| it.gauges.store_limit)
            .min()?;
        Some(least.saturating_mul(responses.status.shard_count.into()))
    });
    ClusterFacts::Fit {
        store_limit,
        evictable_prefixes: readiness::evictable_prefixes(target).await,
    }
}
