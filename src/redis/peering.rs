//! The tasks by which a node takes part in its site. They run on the actors' thread.
//!
//! One task passes the time and the node's health to its [`Site`]. One for each connection sends
//! reports, scripts and messages, asks for handovers, and starts a task for each request of the peer.

mod arrivals;
mod gauges;

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::spawn_local;
use tokio::time::sleep;

use self::arrivals::Arrivals;
use self::gauges::SiteGauges;
use super::connection::SEND_BYTES;
use super::executor::Executor;
use super::hosting;
use super::port::Port;
use super::site::Site;
use super::site::assembly::{Assembly, Discarded, RelayMessage};
use super::site::channel::{RelayChannel, RelayFailure};
use crate::core::home::{Homes, Scope, TICK_MS};
use crate::core::wire::relay::{Condition, RelayFrame, RelayId, decode_head, encode_head};
use crate::service::{RelayOpened, Router};

const TICK: Duration = Duration::from_millis(TICK_MS);

/// The most messages that a home runs at once. The senders of further ones try again.
const RUNNING_MAX: usize = 1_024;

/// Takes part in the site of `port`, if it has one, until the node's actors end.
pub(crate) async fn join_site(
    port: Arc<Port>,
    router: Router,
    mut connections: UnboundedReceiver<RelayOpened>,
) {
    let Some(site) = &port.site else {
        return;
    };
    let node = Rc::new(SiteNode {
        arrivals: Arrivals::new(site.memory.transit),
        executor: Executor::new(&port, router),
        port,
        running: Cell::new(0),
    });
    let accept = async {
        // A report needs the node's wall time, which comes with its health.
        node.site()
            .until(|homes, _| homes.has_started().then_some(()))
            .await;
        while let Some(opened) = connections.recv().await {
            spawn_local(node.clone().serve(opened));
        }
    };
    tokio::select! {
        biased;
        () = node.tick() => {}
        () = node.follow_health() => {}
        () = node.announce_homes() => {}
        () = accept => {}
    }
}

struct SiteNode {
    port: Arc<Port>,
    executor: Executor,
    running: Cell<usize>,
    arrivals: Arrivals,
}

impl SiteNode {
    fn site(&self) -> &Site {
        self.port
            .site
            .as_ref()
            .expect("only a port with a site has these tasks")
    }

    async fn tick(&self) {
        let metrics = self.executor.store.handle().metrics();
        metrics.set_limit("redis-relays-max", RUNNING_MAX);
        let mut gauges = SiteGauges::new(self.site(), metrics);
        loop {
            self.site().update(Homes::tick);
            *self.port.metadata.slow_owners.lock() = self.site().read(Homes::slow_peers);
            self.arrivals.report_losses(self.site());
            gauges.update(self.running.get());
            gauges.update_memory(self.arrivals.budget.used());
            sleep(TICK).await;
        }
    }

    /// Runs apart from the ticks, because a long mailbox is no pause of the process.
    async fn follow_health(&self) {
        let handle = self.executor.store.handle();
        loop {
            if let Ok(health) = handle.health().await {
                let topology = handle.topology();
                let all = topology.view.iter().chain(topology.down_since.keys());
                let is_peer = |it: &_| *it != topology.own_address && !topology.is_removed();
                let members = all.copied().filter(is_peer).collect();
                self.site()
                    .update(|homes, now| homes.observe(health, members, now));
            }
            sleep(TICK).await;
        }
    }

    async fn announce_homes(&self) {
        let site = self.site();
        let mut home = site.until(|homes, _| homes.home(Scope::Site)).await;
        let mut former = site.endpoints().home;
        loop {
            home = site
                .until(|homes, _| homes.home(Scope::Site).filter(|it| *it != home))
                .await;
            let present = site.endpoints().home;
            if present != former {
                site.announce_switch(&former, &present);
            }
            former = present;
        }
    }

    /// Serves one connection until it ends.
    async fn serve(self: Rc<Self>, opened: RelayOpened) {
        let scripts_at_start = self.site().scripting.cache().now();
        let channel = Arc::new(RelayChannel::new(
            opened.peer,
            opened.outgoing,
            scripts_at_start,
        ));
        self.site().attach(&channel);
        // With a task of their own, these do not check the site's state at each frame.
        let duties = spawn_local({
            let node = self.clone();
            let channel = channel.clone();
            async move {
                futures::join!(
                    node.send_reports(&channel),
                    node.send_scripts_and_messages(&channel),
                    node.ask_for_handovers(&channel, Scope::Site),
                    node.ask_for_handovers(&channel, Scope::Global),
                );
            }
        });
        self.receive(&channel, opened.incoming).await;
        duties.abort();
        let condition = self
            .site()
            .read(|homes, _| Some(homes.report_of(channel.peer)?.seniority.condition));
        if condition == Some(Condition::Stopping) {
            self.arrivals.counts.borrow_mut().end_run(channel.peer);
        }
        self.site().detach(&channel);
    }

    async fn send_reports(&self, channel: &RelayChannel) {
        let mut report = self.site().read(|homes, _| homes.report().clone());
        while channel
            .send([RelayFrame::Report(Box::new(report.clone()))])
            .await
        {
            let changed =
                |homes: &Homes, _| (*homes.report() != report).then(|| homes.report().clone());
            report = self.site().until(changed).await;
        }
    }

    /// Begins once the peer has shown that it has a site.
    async fn send_scripts_and_messages(&self, channel: &Arc<RelayChannel>) {
        let site = self.site();
        let peer_site = site
            .until(|homes, _| Some(homes.report_of(channel.peer)?.member.site.clone()))
            .await;
        let store = &self.executor.store;
        let metadata = store
            .available_part(store.metadata())
            .await
            .unwrap_or_else(|_| store.metadata());
        futures::join!(
            site.scripting.keep_sharing(channel),
            site.publisher.feed(channel, &peer_site, metadata)
        );
    }

    async fn ask_for_handovers(&self, channel: &Arc<RelayChannel>, scope: Scope) {
        let site = self.site();
        loop {
            let tenure = site
                .until(|homes, _| homes.due_handover(scope, channel.peer))
                .await;
            let response = channel.ask_for_handover(scope).await.ok();
            match response.as_ref().and_then(|it| decode_head(&it.bytes)) {
                Some((history, _)) if site.is_current(channel) => {
                    self.port.metadata.import(scope, &history);
                    site.update(|homes, now| {
                        homes.finish_handover(scope, channel.peer, tenure, now);
                    });
                }
                _ => sleep(TICK).await,
            }
        }
    }

    async fn receive(
        self: &Rc<Self>,
        channel: &Arc<RelayChannel>,
        mut incoming: UnboundedReceiver<RelayFrame>,
    ) {
        let site = self.site();
        let bytes_max = 2 * (self.port.limits.bodies_max_bytes + SEND_BYTES);
        let mut requests = Assembly::new(&self.port.responses, 0, bytes_max);
        // A dropped response leaves its writes in doubt, so only one with a large reply is dropped.
        let mut responses = Assembly::new(&self.port.responses, 2 * SEND_BYTES, bytes_max);
        // A peer sends one script and one published message at a time.
        let [mut scripts, mut publications] = [site.memory.sources / 2, site.memory.transit]
            .map(|it| Assembly::new(&self.port.responses, it, it));
        let mut frames = Vec::new();
        while incoming.recv_many(&mut frames, usize::MAX).await > 0 {
            for frame in frames.drain(..) {
                match frame {
                    RelayFrame::Report(report) if site.is_current(channel) => {
                        site.update(|homes, now| homes.receive(channel.peer, *report, now));
                    }
                    RelayFrame::Report(_) => {}
                    RelayFrame::Request(chunk) => {
                        let id = chunk.id;
                        if let Some(message) = requests.add(chunk) {
                            spawn_local(self.clone().host(channel.clone(), id, message));
                        }
                    }
                    RelayFrame::Handover(id, scope) => {
                        spawn_local(self.clone().hand_over(channel.clone(), id, scope));
                    }
                    RelayFrame::Response(chunk) => {
                        let id = chunk.id;
                        if let Some(message) = responses.add(chunk) {
                            channel.complete(id, message.or(Err(RelayFailure::Unanswered)));
                        }
                    }
                    RelayFrame::Script(chunk) => {
                        if let Some(Ok(message)) = scripts.add(chunk) {
                            site.scripting.receive(&message.bytes);
                        }
                    }
                    RelayFrame::FlushScripts => site.scripting.cache().flush(false),
                    RelayFrame::Publication(chunk) => {
                        let id = chunk.id;
                        if let Some(message) = publications.add(chunk) {
                            let bytes = message.map(|it| it.bytes).unwrap_or_default();
                            arrivals::receive(self, channel, id, &bytes);
                        }
                    }
                    RelayFrame::Busy(id) => channel.complete(id, Err(RelayFailure::NotTaken)),
                    RelayFrame::Abandoned(id) => {
                        channel.complete(id, Err(RelayFailure::Unanswered));
                    }
                }
            }
            requests.prune();
            responses.prune();
        }
    }

    async fn host(
        self: Rc<Self>,
        channel: Arc<RelayChannel>,
        id: RelayId,
        message: Result<RelayMessage, Discarded>,
    ) {
        let has_room = self.running.get() < RUNNING_MAX && !channel.has_ended();
        let Some(message) = message.ok().filter(|_| has_room) else {
            channel.send([RelayFrame::Busy(id)]).await;
            return;
        };
        let _delay = self.port.shutdown.delay();
        self.running.update(|it| it + 1);
        match Box::pin(hosting::run(&self.port, &self.executor, &channel, message)).await {
            Some((response, _charge)) => channel.respond(id, response.into()).await,
            None => _ = channel.send([RelayFrame::Abandoned(id)]).await,
        }
        self.running.update(|it| it - 1);
    }

    async fn hand_over(self: Rc<Self>, channel: Arc<RelayChannel>, id: RelayId, scope: Scope) {
        self.site().await_release(scope).await;
        self.site().scripting.share(&channel).await;
        let history = self.port.metadata.export(Some(scope));
        channel.respond(id, encode_head(&history, 0).into()).await;
    }
}
