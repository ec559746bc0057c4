//! Prepares a newly elected home for its first command, and answers such a home's survey (protocol
//! §27).

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;

use crate::core::clock::Clock;
use crate::core::metadata::Metadata;
use crate::core::redis::election::{Accession, LAST_RESORT_MS};
use crate::core::wire::election::Voter;
use crate::core::wire::relay::{Holdings, RelayId, SiteReport, decode_head, encode_head};
use crate::core::write::Dependencies;
use crate::redis::exec::Executor;
use crate::redis::state::site::SiteState;
use crate::service::site::{HomeTerm, RelayChannel, SiteView};

/// Gathers the site's writes, and then lets this node serve. It gives up if `term` ends first.
pub(super) async fn prepare(executor: Rc<Executor>, term: Arc<HomeTerm>) {
    let site = &executor.port.site;
    let is_over = |view: &SiteView, _| view.homes.accession().is_none_or(|it| it.0 != term.number);
    let Some(accession) = (site.handle).read(|view, _| Some(view.homes.accession()?.1.clone()))
    else {
        return;
    };
    let steps = async {
        inherit(&executor, &term, &accession).await;
        // A home that was chosen without a roster gives its electors a moment to join, so that the
        // site is protected from the first reply on.
        let have_joined = site
            .handle
            .until(|view, _| view.homes.have_sources_joined());
        let _ = timeout(patience(site), have_joined).await;
        if accession.must_catch_up {
            let _ = timeout(Duration::from_millis(LAST_RESORT_MS), catch_up(&executor)).await;
        }
        site.handle.begin_serving(term.number);
    };
    tokio::select! {
        biased;
        () = site.handle.until(is_over) => {}
        () = steps => {}
    }
}

/// Tells a new home what this node has.
pub(super) async fn answer_survey(executor: Rc<Executor>, channel: Arc<RelayChannel>, id: RelayId) {
    let port = &executor.port;
    port.site.scripting.share(&channel).await;
    let is_home = port.site.handle.read(|view, _| view.term.is_some());
    let holdings = Holdings {
        writes: executor.store.handle().latest_writes().await,
        history: if is_home {
            port.metadata.export()
        } else {
            port.metadata.bequeath()
        },
    };
    channel.respond(id, encode_head(&holdings, 0).into()).await;
}

/// Makes the site's writes at the roster's running nodes this home's causal history, and waits until
/// the roster's owners have them all.
async fn inherit(executor: &Executor, term: &HomeTerm, accession: &Accession) {
    let site = &executor.port.site;
    let node = executor.store.handle();
    let history = &executor.port.metadata;
    let (own, nodes, limit) = site.handle.read(|view, _| {
        let homes = &view.homes;
        (
            homes.own(),
            homes.peers.site_nodes(),
            homes.health().clock_limit,
        )
    });
    let mut answers = survey(site, |voter, _| accession.sources.contains(&voter)).await;
    let holdings = Holdings {
        writes: node.latest_writes().await,
        history: history.bequeath(),
    };
    answers.push((own, holdings));
    let mut inherited = Vec::new();
    let mut all = Dependencies::default();
    for (holder, mut holdings) in answers {
        // The owners would refuse every write that depends on one from a wrong clock.
        (holdings.writes).retain(|it, at| nodes.contains(&it.member.address()) && at <= limit);
        // A former home also knows the site's writes at owners outside the site.
        let written = &mut holdings.history.written;
        written.retain(|it, _| !nodes.contains(&it.member.address()));
        written.merge(&holdings.writes);
        holdings
            .history
            .metadata
            .merge(&Metadata::of_writes(&holdings.writes));
        history.import(&holdings.history);
        all.clock.merge(&holdings.writes);
        inherited.push((holder, holdings.writes));
    }
    history.raise_timestamp(accession.clock.min(limit));
    let holders = inherited.iter().filter(|it| it.0 != own);
    let fetched = node.await_writes(all, holders.map(|it| it.0.address).collect());
    // Neither wait needs to succeed. Commands wait for the history as for any dependency, and the
    // history drops the writes whose holder has failed.
    let _ = tokio::join!(
        timeout(patience(site), fetched),
        term.await_inherited(&inherited)
    );
}

/// Waits for the writes of the other sites that are within reach.
async fn catch_up(executor: &Executor) {
    let site = &executor.port.site;
    (site
        .handle
        .until(|view, now| view.homes.has_tried_other_sites(now)))
    .await;
    let mut writes = Clock::default();
    for (_, holdings) in survey(site, |_, report| report.member.site != *site.name()).await {
        writes.merge(&holdings.writes);
    }
    let limit = site.handle.read(|view, _| view.homes.health().clock_limit);
    writes.retain(|_, at| at <= limit);
    while !writes.is_empty()
        && executor
            .store
            .require(Metadata::of_writes(&writes))
            .await
            .is_err()
    {}
}

/// Asks the connected peers that `is_asked` selects what they have, and returns their answers.
async fn survey(
    site: &SiteState,
    is_asked: impl Fn(Voter, &SiteReport) -> bool,
) -> Vec<(Voter, Holdings)> {
    let peers: Vec<_> = site.handle.read(|view, _| {
        let peers = view.homes.peers.linked().filter_map(|(address, report)| {
            let run = report.run;
            let voter = Voter { address, run };
            let channel = view.channels.get(&address)?;
            is_asked(voter, report).then(|| (voter, channel.clone()))
        });
        peers.collect()
    });
    let ask = async |(voter, channel): (Voter, Arc<RelayChannel>)| {
        let response = timeout(2 * patience(site), channel.survey())
            .await
            .ok()?
            .ok()?;
        Some((voter, decode_head(&response.bytes)?.0))
    };
    let answers = join_all(peers.into_iter().map(ask)).await;
    answers.into_iter().flatten().collect()
}

/// Returns how long one step waits for a peer that may have failed.
fn patience(site: &SiteState) -> Duration {
    Duration::from_millis(site.handle.read(|view, _| view.homes.timing().poll_ms))
}
