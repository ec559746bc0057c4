//! The Redis port's task on the actors' thread. It acts on the events of the `Site` actor, in
//! order.

use std::rc::Rc;
use std::sync::Arc;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::arrivals::Arrivals;
use super::threads::RelayThreads;
use super::waiters::{self, WaiterNews};
use super::{TICK, gauges, site_of};
use crate::core::id::{Scope, Zone};
use crate::core::wire::relay::{RelayId, encode_head};
use crate::redis::exec::Executor;
use crate::service::site::{RelayChannel, SiteEvent};

/// Handles the events of the `Site` actor, until that actor and its connections have ended.
pub(crate) async fn serve(
    executor: Rc<Executor>,
    threads: &RelayThreads,
    mut events: UnboundedReceiver<SiteEvent>,
) {
    let arrivals = Rc::new(Arrivals::new(executor.clone()));
    let (news, received) = unbounded_channel();
    let waiters = spawn_local(waiters::serve(executor.clone(), news.clone(), received));
    let handle_all = async {
        while let Some(event) = events.recv().await {
            handle(event, &executor, threads, &arrivals, &news);
        }
    };
    // The announcements run in their own task, so that each event of this loop does not poll the
    // announcements' future again.
    let announcements = spawn_local(announce_homes(executor.clone()));
    tokio::select! {
        biased;
        () = handle_all => {}
        () = tick(&executor, threads, &arrivals) => {}
    }
    announcements.abort();
    waiters.abort();
}

fn handle(
    event: SiteEvent,
    executor: &Rc<Executor>,
    threads: &RelayThreads,
    arrivals: &Rc<Arrivals>,
    waiters: &UnboundedSender<WaiterNews>,
) {
    let site = site_of(executor);
    match event {
        SiteEvent::PeerLinked(channel, peer_site) => {
            executor.port.metadata.note_new_link();
            executor.port.delegated.note_new_link();
            let _ = waiters.send(WaiterNews::Linked(channel.peer));
            site.scripting.begin_sharing(&channel);
            spawn_local(feed(executor.clone(), channel, peer_site));
        }
        SiteEvent::PeerStopped(peer) => arrivals.end_run(peer),
        SiteEvent::CommandsRelayed(relayed) => threads.start(relayed, executor),
        SiteEvent::ScriptShared(message) => site.scripting.receive(&message.bytes),
        SiteEvent::ScriptsFlushed => site.scripting.cache().flush(false),
        SiteEvent::MessagePublished(channel, id, message) => {
            arrivals.receive(&channel, id, &message);
        }
        SiteEvent::WaiterSignalled(peer, message) => {
            let _ = waiters.send(WaiterNews::Message(peer, message));
        }
        SiteEvent::StandInsShared(writes) => site.stand_ins.record(&writes),
        SiteEvent::HomeReleased(channel, id, scope) => {
            spawn_local(hand_over(executor.clone(), channel, id, scope));
        }
        SiteEvent::HistoryReceived(scope, history, adopted) => {
            match scope {
                Scope::Assigned => site.stand_ins.import(&history),
                Scope::Site | Scope::Global => executor.port.import(scope, history),
            }
            let _ = adopted.send(());
        }
    }
}

/// Keeps a peer up to date until the connection ends. The peer gets this node's cached scripts,
/// this node's published messages, and the record of the writes that this site has made on behalf
/// of an unreachable site.
async fn feed(executor: Rc<Executor>, channel: Arc<RelayChannel>, peer_site: Zone) {
    let site = site_of(&executor);
    let store = &executor.store;
    let messages = async {
        let available = store.available_part(store.metadata()).await;
        let metadata = available.unwrap_or_else(|_| store.metadata());
        site.publisher.feed(&channel, &peer_site, metadata).await;
    };
    let shares_stand_ins = *site.name() == peer_site && !site.roles.assignments.is_empty();
    tokio::select! {
        biased;
        () = channel.ended() => {}
        () = site.stand_ins.keep_sharing(&channel), if shares_stand_ins => {}
        () = site.scripting.keep_sharing(&channel) => {}
        () = messages => {}
    }
    site.publisher.detach(&channel);
}

async fn hand_over(executor: Rc<Executor>, channel: Arc<RelayChannel>, id: RelayId, scope: Scope) {
    let site = site_of(&executor);
    site.scripting.share(&channel).await;
    let history = match scope {
        Scope::Assigned => site.stand_ins.export(),
        Scope::Site | Scope::Global => executor.port.metadata_of(scope).export(Some(scope)),
    };
    channel.respond(id, encode_head(&history, 0).into()).await;
}

async fn tick(executor: &Executor, threads: &RelayThreads, arrivals: &Rc<Arrivals>) {
    let site = site_of(executor);
    let metrics = executor.store.handle().metrics();
    gauges::start(site, metrics);
    loop {
        *executor.port.metadata.slow_owners.lock() =
            site.handle.read(|view, now| view.homes.slow_peers(now));
        arrivals.report_losses();
        gauges::update(site, metrics, threads.running(), arrivals.bytes());
        sleep(TICK).await;
    }
}

/// Publishes Sentinel's `+switch-master` message whenever the endpoint of the site's home (the node
/// that runs the site's commands) changes.
async fn announce_homes(executor: Rc<Executor>) {
    let site = site_of(&executor);
    let mut home = None;
    let mut endpoint = None;
    loop {
        site.handle
            .until(|view, _| {
                view.homes
                    .home(Scope::Site)
                    .is_some_and(|it| Some(it) != home)
            })
            .await;
        home = site.handle.read(|view, _| view.homes.home(Scope::Site));
        let present = site.endpoints().home;
        if let Some(former) = endpoint.filter(|it| *it != present) {
            site.announce_switch(&former, &present);
        }
        endpoint = Some(present);
    }
}
