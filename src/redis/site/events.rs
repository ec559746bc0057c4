//! The Redis port's task on the actors' thread. It acts on the events of the `Site` actor, in
//! order.

use std::rc::Rc;
use std::sync::Arc;

use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep;

use super::arrivals::Arrivals;
use super::threads::RelayThreads;
use super::{TICK, accession, gauges, waiters};
use crate::core::id::{Scope, Zone};
use crate::redis::exec::Executor;
use crate::redis::state::tickets::WaiterEvent;
use crate::service::site::{RelayChannel, SiteEvent, SiteView};

/// A node closes its clients' connections once it has had no home for this long.
const HOMELESS_MS: u64 = 5_000;

/// The most events that are taken from their channel at once.
const EVENTS_AT_ONCE: usize = 64;

/// Handles the events of the `Site` actor, until that actor and its connections have ended.
pub(crate) async fn serve(
    executor: Rc<Executor>,
    threads: Arc<RelayThreads>,
    mut events: UnboundedReceiver<SiteEvent>,
) {
    let arrivals = Rc::new(Arrivals::new(executor.clone()));
    // These run as tasks of their own, so that an event does not poll their futures again.
    let tasks = [
        spawn_local(waiters::serve(executor.clone())),
        spawn_local(tick(executor.clone(), threads.clone(), arrivals.clone())),
        spawn_local(announce_homes(executor.clone())),
    ];
    // One at a time, the runtime would let only 128 events pass in each round of its tasks.
    let mut ready = Vec::new();
    while events.recv_many(&mut ready, EVENTS_AT_ONCE).await > 0 {
        for event in ready.drain(..) {
            handle(event, &executor, &threads, &arrivals);
        }
    }
    tasks.iter().for_each(JoinHandle::abort);
}

fn handle(
    event: SiteEvent,
    executor: &Rc<Executor>,
    threads: &RelayThreads,
    arrivals: &Rc<Arrivals>,
) {
    let site = &executor.port.site;
    match event {
        SiteEvent::PeerLinked(channel, peer_site) => {
            executor.port.metadata.note_new_link();
            executor.port.delegated.note_new_link();
            site.tickets.tell(WaiterEvent::Linked(channel.peer));
            site.job_databases.share(&channel);
            site.scripting.begin_sharing(&channel);
            spawn_local(feed(executor.clone(), channel, peer_site));
        }
        SiteEvent::PeerStopped(peer) => arrivals.end_run(peer),
        SiteEvent::CommandsRelayed(relayed) => threads.start(relayed, executor),
        SiteEvent::ScriptShared(message) => site.scripting.receive(&message.bytes),
        SiteEvent::ScriptsFlushed => site.scripting.cache().flush(false),
        SiteEvent::ScriptsKilled => {
            let executor = executor.clone();
            spawn_local(async move { executor.port.site.scripting.kills.kill().await });
        }
        SiteEvent::MessagePublished(channel, id, message) => {
            arrivals.receive(&channel, id, &message);
        }
        SiteEvent::WaiterSignalled(peer, message) => {
            site.tickets.tell(WaiterEvent::Message(peer, message));
        }
        SiteEvent::Surveyed(channel, id) => {
            spawn_local(accession::answer_survey(executor.clone(), channel, id));
        }
        SiteEvent::TermBegan(term) => {
            spawn_local(accession::prepare(executor.clone(), term));
        }
        SiteEvent::WritesDropped(caps) => executor.port.metadata.drop_writes(&caps),
    }
}

/// Keeps a peer up to date until the connection ends. The peer gets this node's cached scripts
/// and published messages.
async fn feed(executor: Rc<Executor>, channel: Arc<RelayChannel>, peer_site: Zone) {
    let site = &executor.port.site;
    let store = &executor.store;
    let messages = async {
        let available = store.available_part(store.metadata()).await;
        let metadata = available.unwrap_or_else(|_| store.metadata());
        site.publisher.feed(&channel, &peer_site, metadata).await;
    };
    tokio::select! {
        biased;
        () = channel.ended() => {}
        () = site.scripting.keep_sharing(&channel) => {}
        () = messages => {}
    }
    site.publisher.detach(&channel);
}

async fn tick(executor: Rc<Executor>, threads: Arc<RelayThreads>, arrivals: Rc<Arrivals>) {
    let site = &executor.port.site;
    let metrics = executor.store.handle().metrics();
    gauges::start(site, metrics);
    loop {
        close_clients_without_home(&executor);
        arrivals.report_losses();
        gauges::update(site, metrics, threads.running(), arrivals.bytes());
        sleep(TICK).await;
    }
}

/// Closes the connections that have been without a home for `HOMELESS_MS`, so that their clients
/// try another node.
fn close_clients_without_home(executor: &Executor) {
    let port = &executor.port;
    let is_homeless = |view: &SiteView, now| {
        view.homes.homeless_ms(now) >= HOMELESS_MS && !view.homes.pauses.is_waking(now)
    };
    if !port.site.handle.read(is_homeless) {
        return;
    }
    let now_us = port.uptime.now_us();
    for client in port.clients.all() {
        if now_us >= client.opened_us + HOMELESS_MS * 1_000 && !client.facts().is_at_sentinel {
            port.clients.kill(&client);
        }
    }
}

/// Publishes Sentinel's `+switch-master` message whenever the endpoint of the site's home changes.
async fn announce_homes(executor: Rc<Executor>) {
    let site = &executor.port.site;
    let endpoint = |view: &SiteView| {
        let home = view.homes.report_of(view.homes.home(Scope::Site)?)?;
        Some(home.member.endpoint.clone())
    };
    let mut known = None;
    loop {
        let has_moved = |view: &SiteView, _| endpoint(view).is_some_and(|it| Some(it) != known);
        site.handle.until(has_moved).await;
        let present = endpoint(&site.handle.view.get());
        if let (Some(former), Some(present)) = (&known, &present) {
            site.announce_switch(former, present);
        }
        known = present.or(known);
    }
}
