//! Copies the keys of a running Redis or Valkey into the cluster, and only reads from it (ADR 50).
//!
//! One run is a *pass*. A journal in the cluster lets a later pass tell the import's copies from
//! the keys that clients of causet have written, which it leaves alone.
//!
//! | module | job |
//! |---|---|
//! | `address`, `source`, `keys` | the server's URL; a connection; its keys in bounded groups |
//! | `field_deadlines` | the hashes that lose the TTLs of their fields |
//! | `cluster`, `readiness`, `writes` | a session with the cluster; its fitness; the writes' text |
//! | `record`, `journal` | the owner of a key; the stored records |
//! | `mirror`, `update`, `tally` | the pass over one database; a key's change; the counts |
//! | `survey`, `assessment` | a dry run's sums; its report |

mod address;
mod assessment;
mod cluster;
mod field_deadlines;
mod journal;
mod keys;
mod mirror;
mod readiness;
mod record;
mod source;
mod survey;
mod tally;
mod update;
mod writes;

use redis_client::cmd;

pub(crate) use self::address::{SourceAddress, SourceCredentials};
use self::assessment::{Assessment, ClusterFacts, SourceFacts};
use self::cluster::ClusterSession;
use self::journal::Journal;
use self::mirror::{Mirror, Pass};
use self::source::{ServerInfo, Source};
use self::survey::KeySurvey;
use self::tally::{Omission, Omissions, Tally};
use crate::core::store::DATABASES;
use crate::prose::{and_list, pluralize};
use crate::terminal::confirm;
use crate::terminal::progress::KeyCounter;
use crate::terminal::ticker::Ticker;
use crate::tools::admin::{Patience, Target, with_hint};

/// The fate of the copies whose keys the source has deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Deletion {
    Never,
    AfterQuestion,
    Confirmed,
}

/// The user's choices for one pass.
pub(crate) struct CopyOptions {
    pub(crate) address: SourceAddress,
    /// The cluster's database for the one that the address names. `None` keeps its number.
    pub(crate) into: Option<u32>,
    pub(crate) deletion: Deletion,
    /// True if the source also replaces what clients of causet have written.
    pub(crate) overwrites: bool,
}

/// A database of the source, and the one of the cluster that takes its keys.
struct DatabasePair {
    from: u32,
    to: u32,
    /// The number of keys at the source.
    keys: u64,
}

impl CopyOptions {
    async fn connect(&self) -> Result<(Source, ServerInfo), String> {
        let address = &self.address;
        let source = Source::connect(address, address.database.unwrap_or(0)).await?;
        let mut ticker = Ticker::start();
        let mut info = source.info("default").await?;
        while info.number("loading") == 1 {
            ticker.tick(|| format!("waiting until {address} has loaded its data"));
            Patience::pause().await;
            info = source.info("default").await?;
        }
        info.check_is_whole()
            .map_err(|defect| format!("{address} {defect}"))?;
        Ok((source, info))
    }

    /// Fails unless the pass may go on, and delete `count` keys. `doubts` are the signs that the
    /// source is the wrong one, or has lost data.
    fn confirm(&self, count: u64, doubts: &[String]) -> Result<(), String> {
        if self.deletion == Deletion::Confirmed {
            if doubts.is_empty() || self.overwrites {
                return Ok(());
            }
            return Err(format!(
                "stopped, because {}; if this is the right Redis, and it has lost no data, confirm \
                 at a terminal without --yes",
                and_list(doubts)
            ));
        }
        KeyCounter::overwrite("the source has been compared with the earlier passes");
        warn(doubts);
        let question = match count {
            0 => "Copy from this source?".to_owned(),
            _ => format!("Delete {}?", stale_keys(count)),
        };
        confirm::ask(&question)
            .then_some(())
            .ok_or("stopped without a confirmation".to_owned())
    }

    /// Returns the databases to copy. Empty ones are among them, because they may have had keys.
    async fn pairs(
        &self,
        info: &ServerInfo,
        omissions: &mut Omissions,
    ) -> Result<Vec<DatabasePair>, String> {
        let mut sizes = info.databases();
        for number in (0..DATABASES.into()).chain(self.address.database) {
            sizes.entry(number).or_default();
        }
        let mut pairs = Vec::new();
        for (from, keys) in sizes {
            let to = self.into.unwrap_or(from);
            if self.address.database.is_some_and(|it| it != from) {
                if keys > 0 {
                    let keys = pluralize(keys, "key");
                    KeyCounter::overwrite(&format!(
                        "note: the URL leaves out database {from}, which has {keys}"
                    ));
                }
                continue;
            }
            if to < DATABASES.into() {
                pairs.push(DatabasePair { from, to, keys });
            } else {
                let reason =
                    "causet has the databases 0 to 15; copy a higher one alone, with --into";
                omissions.add(
                    Omission::LeftOut(reason),
                    keys,
                    format!("all of database {from}"),
                );
            }
        }
        for &DatabasePair { from, .. } in &pairs {
            if let count @ 1.. = info.hashes_with_deadlines(from) {
                let source = Source::connect(&self.address, from).await?;
                field_deadlines::report(&source, from, count, omissions).await?;
            }
        }
        Ok(pairs)
    }
}

fn stale_keys(count: u64) -> String {
    format!("{} that the source no longer has", pluralize(count, "key"))
}

fn warn(doubts: &[String]) {
    for doubt in doubts {
        KeyCounter::overwrite(&format!("warning: {doubt}"));
    }
}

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
    match super::check_access(target).await {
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
        evictable_prefixes: evictable_prefixes(target).await,
    }
}

async fn evictable_prefixes(target: &Target) -> Vec<String> {
    let gauges = target.client().gauges(&target.node).await;
    gauges.unwrap_or_default().evictable_prefixes
}

/// Runs one pass, and reports on standard error. Fails unless the cluster then has every key.
pub(crate) async fn copy(target: &Target, options: &CopyOptions) -> Result<(), String> {
    let (_, info) = options.connect().await?;
    super::check_access(target)
        .await
        .map_err(|error| with_hint(&error))?;
    let mut pass = Pass {
        cluster: ClusterSession::new(readiness::destination(target, 0).await?),
        tally: Tally::default(),
        evictable_prefixes: evictable_prefixes(target).await,
        overwrites: options.overwrites,
    };
    // This node must know of every logout at the others.
    readiness::await_replicas(target)
        .await
        .map_err(|reason| format!("{reason}; nothing was copied"))?;
    let mut mirrors = Vec::new();
    for pair in options.pairs(&info, &mut pass.tally.omissions).await? {
        let source = format!("{}/{}", options.address, pair.from);
        let journal = Journal::load(&mut pass.cluster, pair.to, source).await?;
        mirrors.push((Mirror::new(pair.to, journal), pair));
    }
    let result = run_pass(&mut pass, &mut mirrors, options).await;
    pass.tally.print();
    result.map_err(|reason| {
        format!("{reason}; the pass is incomplete, so repeat it before you switch")
    })?;
    readiness::await_replicas(target)
        .await
        .map_err(|reason| format!("{reason}; repeat the pass before you switch"))?;
    match pass.tally.omissions.count() {
        0 => Ok(()),
        count => Err(format!(
            "the pass is complete, apart from the {} above, where causet may differ from the source",
            pluralize(count, "key")
        )),
    }
}

async fn run_pass(
    pass: &mut Pass,
    mirrors: &mut [(Mirror, DatabasePair)],
    options: &CopyOptions,
) -> Result<(), String> {
    let source_keys = mirrors.iter().map(|(_, pair)| pair.keys).sum();
    let keys = pluralize(source_keys, "key");
    KeyCounter::overwrite(&format!("reading {keys} from {}", options.address));
    let mut doubts: Vec<_> = mirrors
        .iter()
        .filter_map(|(it, _)| it.doubt_about_address(pass))
        .collect();
    if source_keys == 0 {
        doubts.push("the source is empty".to_owned());
    }
    if options.deletion == Deletion::Never {
        warn(&doubts);
    } else {
        // Deleting first makes room for the copies, and finds a wrong source before any write.
        for (mirror, pair) in mirrors.iter_mut().filter(|(_, pair)| pair.keys > 0) {
            let source = Source::connect(&options.address, pair.from).await?;
            mirror.compare_names(&source).await?;
        }
        delete_stale(pass, mirrors, options, doubts).await?;
        for (mirror, _) in &mut *mirrors {
            mirror.rewind();
        }
    }
    for (mirror, pair) in mirrors.iter_mut().filter(|(_, pair)| pair.keys > 0) {
        let source = Source::connect(&options.address, pair.from).await?;
        Box::pin(mirror.copy(pass, &source)).await?;
    }
    // Keys may have ended at the source during the copy.
    delete_stale(pass, mirrors, options, Vec::new()).await
}

/// Deletes the copies of the keys that the last scan has not found, if the user allows it.
async fn delete_stale(
    pass: &mut Pass,
    mirrors: &mut [(Mirror, DatabasePair)],
    options: &CopyOptions,
    mut doubts: Vec<String>,
) -> Result<(), String> {
    let mut stale = 0;
    for (mirror, _) in &mut *mirrors {
        let count = mirror.sweep(pass, false).await?;
        doubts.extend(mirror.doubt_about_deleting(pass, count));
        stale += count;
    }
    match options.deletion {
        _ if stale == 0 && doubts.is_empty() => {}
        Deletion::Never => KeyCounter::overwrite(&format!(
            "note: without --delete, causet keeps {}, which can undo logouts",
            stale_keys(stale)
        )),
        Deletion::AfterQuestion | Deletion::Confirmed => {
            options.confirm(stale, &doubts)?;
            for (mirror, _) in &mut *mirrors {
                mirror.sweep(pass, true).await?;
            }
        }
    }
    if options.overwrites {
        for (mirror, _) in mirrors {
            mirror.forget_absent(&mut pass.cluster).await?;
        }
    }
    Ok(())
}
