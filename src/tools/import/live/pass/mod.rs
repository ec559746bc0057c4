//! Runs one pass (one complete copy) of the source Redis. The pass waits until the replicas are in
//! sync, deletes the copies of keys that the source lacks, and copies new and changed keys. It then
//! deletes the copies of keys that expired or were deleted meanwhile, and waits for the replicas
//! again.
//!
//! | module | job |
//! |---|---|
//! | `writes` | builds the JSON of conditional writes |
//! | `update` | writes the change that one key needs |
//! | `mirror` | copies one database |

mod mirror;
mod update;
mod writes;

use self::mirror::{Mirror, Pass};
use super::cluster::ClusterSession;
use super::journal::{Journal, Origin};
use super::options::{CopyOptions, DatabasePair, Deletion};
use super::readiness;
use super::source::replication::{Currency, Lineage};
use super::source::{ServerInfo, Source};
use super::tally::Tally;
use crate::prose::{and_list, pluralize};
use crate::terminal::confirm;
use crate::terminal::progress::KeyCounter;
use crate::tools::admin::{Target, with_hint};
use crate::tools::import::destination::check_access;

/// Copies the source Redis once, and reports on standard error. Fails unless the cluster then has
/// every key.
pub(crate) async fn copy(target: &Target, options: &CopyOptions) -> Result<(), String> {
    let (info, lineage, doubts) = examine_source(options).await?;
    check_access(target)
        .await
        .map_err(|error| with_hint(&error))?;
    let gauges = target.client().gauges(&target.node).await;
    let gauges = gauges.unwrap_or_default();
    let mut pass = Pass {
        cluster: ClusterSession::new(readiness::destination(target, 0).await?),
        tally: Tally::default(),
        evictable_prefixes: gauges.evictable_prefixes,
        session_prefixes: gauges.redis_session_prefixes,
        filter: options.filter.clone(),
        overwrites: options.overwrites,
    };
    // The selected node must first have all writes of the other nodes. Otherwise the copy could
    // bring back a key that a client has deleted at another node, such as a session after a logout.
    readiness::await_replicas(target)
        .await
        .map_err(|reason| format!("{reason}; nothing was copied"))?;
    let mut mirrors = Vec::new();
    for pair in options.pairs(&info, &mut pass.tally.omissions).await? {
        let origin = Origin {
            address: options.address.to_string(),
            database: pair.from,
            lineage: lineage.clone(),
        };
        let journal = Journal::load(&mut pass.cluster, pair.to, origin).await?;
        mirrors.push((Mirror::new(pair.to, journal), pair));
    }
    let result = run_pass(&mut pass, &mut mirrors, options, doubts).await;
    pass.tally.print();
    let stale = result.map_err(|reason| {
        format!("{reason}; the pass is incomplete, so repeat it before you switch")
    })?;
    readiness::await_replicas(target)
        .await
        .map_err(|reason| format!("{reason}; repeat the pass before you switch"))?;
    match pass.tally.omissions.count() {
        _ if stale > 0 => Err(format!(
            "the pass is complete, but causet keeps {}, which can undo logouts; repeat it with \
             --delete before you switch",
            stale_keys(stale)
        )),
        0 => Ok(()),
        count => Err(format!(
            "the pass is complete, apart from the {} above, where causet may differ from the source",
            pluralize(count, "key")
        )),
    }
}

/// Returns the source's INFO, its identity, and the warnings that the user must confirm. If the
/// import may delete keys and the source is a replica, waits until the source has caught up with
/// its master. Such an import is the last one before the applications switch to causet.
async fn examine_source(
    options: &CopyOptions,
) -> Result<(ServerInfo, Lineage, Vec<String>), String> {
    let address = &options.address;
    let (source, info) = options.connect().await?;
    let mut lineage = Lineage::of(address, &info);
    if options.deletion == Deletion::Never {
        return Ok((info, lineage, Vec::new()));
    }
    let doubts = match lineage.await_master(address, &source, &info).await? {
        Currency::Current => Vec::new(),
        Currency::Unknown(doubt) if options.deletion == Deletion::AfterQuestion => vec![doubt],
        Currency::Unknown(doubt) => {
            return Err(format!(
                "stopped, because {doubt}; name the master, or confirm at a terminal without --yes"
            ));
        }
    };
    // INFO is read again, because a replica may have gained keys while it caught up.
    Ok((source.info("default").await?, lineage, doubts))
}

/// Returns the number of copies that stay although the source lacks their keys.
async fn run_pass(
    pass: &mut Pass,
    mirrors: &mut [(Mirror, DatabasePair)],
    options: &CopyOptions,
    mut doubts: Vec<String>,
) -> Result<u64, String> {
    let source_keys = mirrors.iter().map(|(_, pair)| pair.keys).sum();
    let keys = pluralize(source_keys, "key");
    KeyCounter::overwrite(&format!("reading {keys} from {}", options.address));
    doubts.extend(
        mirrors
            .iter()
            .filter_map(|(it, _)| it.doubt_about_address(pass)),
    );
    if source_keys == 0 && options.filter.has_patterns() {
        doubts.push("no key of the source matches".to_owned());
    } else if source_keys == 0 {
        doubts.push("the source is empty".to_owned());
    }
    if options.deletion == Deletion::Never {
        warn(&doubts);
    } else {
        // Deleting first makes room for the copies, and finds a wrong source before any write.
        for (mirror, pair) in mirrors.iter_mut().filter(|(_, pair)| pair.keys > 0) {
            let source = Source::connect(&options.address, pair.from).await?;
            mirror.compare_names(&source, &options.filter).await?;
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
    // Keys may have been deleted or have expired at the source during the copy.
    delete_stale(pass, mirrors, options, Vec::new()).await
}

/// If the user allows it, deletes the cluster's copies of the keys that the last scan did not find
/// at the source. Returns the number of those that stay.
async fn delete_stale(
    pass: &mut Pass,
    mirrors: &mut [(Mirror, DatabasePair)],
    options: &CopyOptions,
    mut doubts: Vec<String>,
) -> Result<u64, String> {
    let mut stale = 0;
    for (mirror, _) in &mut *mirrors {
        let count = mirror.sweep(pass, false).await?;
        doubts.extend(mirror.doubt_about_deleting(pass, count));
        stale += count;
    }
    if options.deletion != Deletion::Never && (stale > 0 || !doubts.is_empty()) {
        confirm(options, std::mem::take(&mut stale), &doubts)?;
        for (mirror, _) in &mut *mirrors {
            mirror.sweep(pass, true).await?;
        }
    }
    // If `--match` is given, the journal's records of absent keys are not erased, because the
    // import cannot tell which of these keys are selected. A record holds only a hash of its key,
    // and a hash cannot be compared with a pattern.
    if options.overwrites && !options.filter.has_patterns() {
        for (mirror, _) in mirrors {
            mirror.forget_absent(&mut pass.cluster).await?;
        }
    }
    Ok(stale)
}

/// Fails unless the import may continue and delete `count` keys. Asks the user, unless `--yes` is
/// given. `doubts` are the signs that the source is the wrong one, or has lost data.
fn confirm(options: &CopyOptions, count: u64, doubts: &[String]) -> Result<(), String> {
    if options.deletion == Deletion::Confirmed {
        if doubts.is_empty() || options.overwrites {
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
    confirm::ask(&question).ok_or("stopped without a confirmation".to_owned())
}

fn stale_keys(count: u64) -> String {
    format!("{} that the source no longer has", pluralize(count, "key"))
}

fn warn(doubts: &[String]) {
    for doubt in doubts {
        KeyCounter::overwrite(&format!("warning: {doubt}"));
    }
}
