//! The dry run of an import from a running Redis. `survey` measures the source's keys, `advice`
//! recommends flags for the causet nodes, and `assessment` builds the report.

mod advice;
mod assessment;
mod survey;

use std::collections::BTreeSet;

use redis_client::cmd;

use self::assessment::{Assessment, ClusterFacts, SourceFacts};
use self::survey::KeySurvey;
pub(crate) use self::survey::shows_sorted_queue;
use super::options::CopyOptions;
use super::readiness;
use super::source::Source;
use crate::core::accounting::databases::DATABASES;
use crate::prose::pluralize;
use crate::terminal::progress::KeyCounter;
use crate::tools::admin::Target;
use crate::tools::import::destination::check_access;

/// Reports whether the applications of the source Redis would work with causet. Needs no cluster,
/// and writes nothing.
pub(crate) async fn assess(target: &Target, options: &CopyOptions) -> Result<Assessment, String> {
    let (source, info) = options.connect().await?;
    let statistics = source.info("commandstats").await?;
    // Hosted servers often refuse CONFIG.
    let events = source
        .query::<(String, String)>(cmd("CONFIG").arg(&["GET", "notify-keyspace-events"]))
        .await;
    let has_keyspace_events = events.ok().map(|(_, it)| it.contains(['K', 'E']));
    let mut keys = KeySurvey::default();
    let only_database = options.into.or(options.address.database);
    keys.only_database = only_database.filter(|it| *it < DATABASES.into());
    if only_database.is_none() {
        keys.with_workers = survey::databases_of_workers(&source).await;
    }
    for pair in options.pairs(&info, &mut keys.omissions).await? {
        if pair.keys > 0 {
            let source = Source::connect(&options.address, pair.from).await?;
            keys.add_database(&source, &options.filter, pair.to).await?;
        }
    }
    let count = keys.databases.values().map(|it| it.keys).sum();
    KeyCounter::overwrite(&format!("{} read", pluralize(count, "key")));
    let facts = SourceFacts {
        info,
        statistics,
        has_keyspace_events,
        is_filtered: options.filter.has_patterns(),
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
    let responses = readiness::reports(target).await.ok();
    let has_one_site = responses.as_ref().is_some_and(|responses| {
        let sites = responses
            .reports()
            .filter_map(|it| it.gauges.redis_site.as_ref());
        sites.collect::<BTreeSet<_>>().len() == 1
    });
    let store_limit = responses.and_then(|responses| {
        let least = responses
            .reports()
            .filter_map(|it| it.gauges.store_limit)
            .min()?;
        Some(least.saturating_mul(responses.status.shard_count.into()))
    });
    let gauges = target.client().gauges(&target.node).await;
    let gauges = gauges.unwrap_or_default();
    let assignments = gauges.redis_assignments.iter();
    let assigned = assignments.filter_map(|it| Some(it.split_once('=')?.1.to_owned()));
    ClusterFacts::Fit {
        queue_prefixes: assigned.chain(gauges.redis_global_prefixes).collect(),
        has_one_site,
        store_limit,
        evictable_prefixes: gauges.evictable_prefixes,
    }
}
