//! Prepares a newly elected home for its first command, and any home for a take-over. Also answers
//! such a home's survey (protocol §27 and §30).

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;

use crate::core::clock::Clock;
use crate::core::metadata::Metadata;
use crate::core::redis::election::{LAST_RESORT_MS, Leadership};
use crate::core::wire::election::Voter;
use crate::core::wire::relay::{Holdings, RelayId, SiteReport, decode_head, encode_head};
use crate::core::write::Dependencies;
use crate::redis::exec::Executor;
use crate::service::ServiceError;
use crate::service::site::{HomeTerm, RelayChannel, SiteHandle};

/// Gathers the site's writes, and then lets this node serve. It gives up if `term` ends first.
pub(super) async fn prepare(executor: Rc<Executor>, term: Arc<HomeTerm>) {
    let site = &executor.port.site.handle;
    let Some(leadership) = site.view.get().homes.leadership().cloned() else {
        return;
    };
    let steps = async {
        inherit(&executor, &term, &leadership).await;
        // A home that was chosen without a roster gives its electors a moment to join, so that the
        // site is protected from the first reply on.
        let have_joined = site.until(|view, _| view.homes.have_sources_joined());
        let _ = timeout(patience(site), have_joined).await;
        if leadership.must_catch_up {
            let _ = timeout(Duration::from_millis(LAST_RESORT_MS), catch_up(&executor)).await;
        }
        site.begin_serving(term.number);
    };
    tokio::select! {
        biased;
        () = site.until(|view, _| view.homes.own_term() != Some(term.number)) => {}
        () = steps => {}
    }
}

/// Tells a new home what this node has.
pub(super) async fn answer_survey(executor: Rc<Executor>, channel: Arc<RelayChannel>, id: RelayId) {
    let port = &executor.port;
    port.site.scripting.share(&channel).await;
    let is_home = port.site.handle.view.get().term.is_some();
    let holdings = Holdings {
        writes: executor.store.handle().latest_writes().await,
        history: if is_home {
            port.metadata.export(false)
        } else {
            port.metadata.bequeath()
        },
    };
    channel.respond(id, encode_head(&holdings, 0)).await;
}

/// Makes the site's writes at the roster's running nodes this home's causal history, and waits
/// until the roster's owners have them all.
async fn inherit(executor: &Executor, term: &HomeTerm, leadership: &Leadership) {
    let site = &executor.port.site.handle;
    let node = executor.store.handle();
    let history = &executor.port.metadata;
    let homes = site.view.get().homes.clone();
    let nodes = homes.peers.site_nodes();
    let limit = homes.health.clock_limit;
    let mut answers = survey(site, |voter, _| leadership.sources.contains(&voter)).await;
    let holdings = Holdings {
        writes: node.latest_writes().await,
        history: history.bequeath(),
    };
    let holders = answers.iter().map(|it| it.0.address).collect();
    answers.push((homes.own(), holdings));
    let mut all = Dependencies::default();
    for (_, it) in &mut answers {
        // The owners would refuse every write that depends on one from a wrong clock.
        (it.writes).retain(|it, at| nodes.contains(&it.member.address()) && at <= limit);
        // A former home also knows the site's writes at owners outside the site.
        (it.history.written).retain(|it, _| !nodes.contains(&it.member.address()));
        it.history.written.merge(&it.writes);
        it.history.metadata.merge(&Metadata::of_writes(&it.writes));
        history.import(&it.history);
        all.clock.merge(&it.writes);
    }
    // The former home's last writes as a stand-in may be in no report.
    let has_stood_in = leadership.follows_outage && !homes.report.queues.takeovers.is_empty();
    if has_stood_in || homes.taken_over().next().is_some() {
        executor.port.site.stand_ins.record(&all.clock);
    }
    history.raise_timestamp(leadership.first_clock.min(limit));
    let fetched = node.await_writes(all.clone(), holders);
    let confirmed = term.await_confirmed(|confirmations| {
        for (holder, it) in &answers {
            confirmations.inherit(&it.writes, *holder);
        }
        Ok(all.clock)
    });
    // Neither wait needs to succeed. Commands wait for the history as for any dependency, and the
    // history drops the writes whose holder has failed.
    let _ = tokio::join!(timeout(patience(site), fetched), confirmed);
}

/// Waits for the writes of the other sites that are within reach.
async fn catch_up(executor: &Executor) {
    let site = &executor.port.site.handle;
    (site.until(|view, now| view.homes.has_tried_other_sites(now))).await;
    let own = executor.port.site.name();
    let writes = latest_writes(site, |report| report.member.site != *own).await;
    let require = || executor.store.require(Metadata::of_writes(&writes));
    while !writes.is_empty() && require().await.is_err() {}
}

/// Waits for the writes of all peers within reach, once for each take-over. A peer may have more of
/// the lost site's last pops than this home.
///
/// # Errors
/// If the writes have not arrived in time. After [`LAST_RESORT_MS`], the take-over begins anyway.
pub(super) async fn prepare_takeover(executor: &Executor) -> Result<(), ServiceError> {
    let site = &executor.port.site;
    let latest = site.handle.read(|view, _| {
        let takeovers = view.homes.report.queues.takeovers.values();
        let began_ms = takeovers
            .filter(|it| !it.has_ended)
            .map(|it| it.began_ms)
            .max()?;
        Some((
            began_ms,
            view.homes.health.clock.ms() >= began_ms + LAST_RESORT_MS,
        ))
    });
    let prepared_ms = &site.stand_ins.prepared_for_ms;
    if let Some((began_ms, is_overdue)) = latest
        && prepared_ms.load(Ordering::SeqCst) != began_ms
    {
        let writes = latest_writes(&site.handle, |_| true).await;
        match executor.store.require(Metadata::of_writes(&writes)).await {
            Err(error) if !is_overdue => return Err(error),
            _ => prepared_ms.store(began_ms, Ordering::SeqCst),
        }
    }
    Ok(())
}

/// Waits for the writes of all peers within reach, after new settings have moved keys to this site.
/// The former site has stopped deciding on them, but its last pops and locks may be on their way.
///
/// # Errors
/// If the writes have not arrived in time.
pub(super) async fn prepare_moved_keys(
    executor: &Executor,
    moves: u64,
) -> Result<(), ServiceError> {
    let site = &executor.port.site;
    let writes = latest_writes(&site.handle, |_| true).await;
    executor.store.require(Metadata::of_writes(&writes)).await?;
    site.stand_ins.prepared_moves.store(moves, Ordering::SeqCst);
    Ok(())
}

/// Returns the latest writes of the connected peers that `is_asked` selects.
async fn latest_writes(site: &SiteHandle, is_asked: impl Fn(&SiteReport) -> bool) -> Clock {
    let mut writes = Clock::default();
    for (_, holdings) in survey(site, |_, report| is_asked(report)).await {
        writes.merge(&holdings.writes);
    }
    let limit = site.view.get().homes.health.clock_limit;
    writes.retain(|_, at| at <= limit);
    writes
}

/// Asks the connected peers that `is_asked` selects what they have, and returns their answers.
async fn survey(
    site: &SiteHandle,
    is_asked: impl Fn(Voter, &SiteReport) -> bool,
) -> Vec<(Voter, Holdings)> {
    let peers: Vec<_> = site.read(|view, _| {
        let peers = view.homes.peers.linked();
        let asked = peers.filter(|(node, it)| is_asked(it.voter(*node), it));
        asked.map(|(node, it)| it.voter(node)).collect()
    });
    let ask = async |voter: Voter| {
        let channel = site.channel_to(voter.address)?;
        let response = timeout(2 * patience(site), channel.survey()).await;
        Some((voter, decode_head(&response.ok()?.ok()?.bytes)?.0))
    };
    let answers = join_all(peers.into_iter().map(ask)).await;
    answers.into_iter().flatten().collect()
}

/// Returns how long one step waits for a peer that may have failed.
fn patience(site: &SiteHandle) -> Duration {
    Duration::from_millis(site.view.get().homes.timing.poll_ms)
}
