//! Serves one connection to a peer: sends this node's status reports (`SiteReport`), and dispatches
//! the peer's frames.
//!
//! A response goes to the command that waits for it. Commands, scripts and published messages go to
//! the Redis port. The `Site` actor gets only the frames about homes (the nodes that run Redis
//! commands) and detours (connections through a third node).

use std::sync::Arc;

use tokio::sync::mpsc;

use super::SiteParts;
use super::assembly::Assembly;
use crate::core::id::Scope;
use crate::core::wire::relay::{
    Chunk, Condition, DetourId, DetourStep, QueueReport, RelayFrame, RelayId, SiteReport,
};
use crate::messages::relay_channel::{RelayChannel, RelayFailure};
use crate::messages::shared_value::SharedValue;
use crate::messages::site::{RelayedCommands, SiteEvent, SitePort, SiteView};
use crate::time::Uptime;

/// An event on one connection that the `Site` actor must handle.
#[derive(Debug)]
pub(super) enum ConnectionEvent {
    Reported(Box<SiteReport>),
    HandoverRequested(RelayId, Scope),
    Detour(Box<DetourId>, DetourStep),
    Ended,
}

/// The task that reads one connection's frames, reassembles its messages, and passes them on.
pub(super) struct Connection {
    channel: Arc<RelayChannel>,
    actor: mpsc::UnboundedSender<(Arc<RelayChannel>, ConnectionEvent)>,
    port: SitePort,
    view: SharedValue<SiteView>,
    uptime: Uptime,
    /// The peer's last reported fitness to be a home (the node that runs a site's Redis commands).
    /// `None` before the peer's first report.
    condition: Option<Condition>,
    sentinel_port: Option<u16>,
    assigns_keys: bool,
    queues: QueueReport,
    requests: Assembly,
    responses: Assembly,
    scripts: Assembly,
    publications: Assembly,
}

impl Connection {
    /// Starts the connection's task, and returns the connection's events, which the `Site` actor
    /// handles.
    pub(super) fn start(
        channel: Arc<RelayChannel>,
        incoming: mpsc::UnboundedReceiver<RelayFrame>,
        parts: &SiteParts,
    ) -> mpsc::UnboundedReceiver<(Arc<RelayChannel>, ConnectionEvent)> {
        let (actor, events) = mpsc::unbounded_channel();
        let port = &parts.port;
        // Scripts and published messages are accepted even beyond the memory budget. Their memory
        // stays bounded, because a peer sends only one script and one published message at a time.
        let assured = |bytes| Assembly::new(&port.budget, bytes, bytes);
        let connection = Self {
            channel,
            actor,
            port: port.clone(),
            view: parts.view.clone(),
            uptime: parts.uptime,
            condition: None,
            sentinel_port: None,
            assigns_keys: false,
            queues: QueueReport::default(),
            requests: Assembly::new(&port.budget, 0, port.relay_max_bytes),
            responses: Assembly::new(
                &port.budget,
                port.assured_response_bytes,
                port.relay_max_bytes,
            ),
            scripts: assured(port.script_max_bytes),
            publications: assured(port.publication_max_bytes),
        };
        actix_rt::spawn(connection.run(incoming));
        events
    }

    async fn run(mut self, mut incoming: mpsc::UnboundedReceiver<RelayFrame>) {
        // A separate task sends this node's reports, so that the loop below need not check after
        // each frame whether the report has changed.
        let reports = actix_rt::spawn(send_reports(self.channel.clone(), self.view.clone()));
        let mut frames = Vec::new();
        while incoming.recv_many(&mut frames, usize::MAX).await > 0 {
            for frame in frames.drain(..) {
                self.receive(frame);
            }
            self.requests.prune();
            self.responses.prune();
        }
        reports.abort();
        if self.condition == Some(Condition::Stopping) {
            self.port.tell(SiteEvent::PeerStopped(self.channel.peer));
        }
        self.tell_actor(ConnectionEvent::Ended);
    }

    fn receive(&mut self, frame: RelayFrame) {
        let channel = &self.channel;
        match frame {
            RelayFrame::SentinelPort(port) => self.sentinel_port = Some(port),
            RelayFrame::AssignsKeys => self.assigns_keys = true,
            RelayFrame::Queues(queues) => self.queues = *queues,
            RelayFrame::Waiter(message) => self
                .port
                .tell(SiteEvent::WaiterSignalled(channel.peer, *message)),
            RelayFrame::StandIns(writes) => self.port.tell(SiteEvent::StandInsShared(*writes)),
            RelayFrame::Detour(id, step) => self.tell_actor(ConnectionEvent::Detour(id, step)),
            RelayFrame::Report(mut report) => {
                report.member.sentinel_port = self.sentinel_port;
                report.member.assigns_keys = self.assigns_keys;
                report.queues = self.queues.clone();
                if self.condition.replace(report.seniority.condition).is_none() {
                    self.port.tell(SiteEvent::PeerLinked(
                        channel.clone(),
                        report.member.site.clone(),
                    ));
                }
                self.tell_actor(ConnectionEvent::Reported(report));
            }
            RelayFrame::Handover(id, scope) => {
                self.tell_actor(ConnectionEvent::HandoverRequested(id, scope));
            }
            RelayFrame::Request(chunk) => self.receive_commands(chunk, false),
            RelayFrame::Delegation(chunk) => self.receive_commands(chunk, true),
            RelayFrame::Callback(delegation, chunk) => {
                let id = chunk.id;
                if let Some(message) = self.requests.add(chunk) {
                    channel.receive_callback(delegation, id, message.ok());
                }
            }
            RelayFrame::Response(chunk) => {
                let id = chunk.id;
                if let Some(message) = self.responses.add(chunk) {
                    channel.complete(id, message.or(Err(RelayFailure::Unanswered)));
                }
            }
            RelayFrame::Busy(id) => channel.complete(id, Err(RelayFailure::NotTaken)),
            RelayFrame::Abandoned(id) => channel.complete(id, Err(RelayFailure::Unanswered)),
            RelayFrame::Script(chunk) => {
                if let Some(Ok(message)) = self.scripts.add(chunk) {
                    self.port.tell(SiteEvent::ScriptShared(message));
                }
            }
            RelayFrame::FlushScripts => self.port.tell(SiteEvent::ScriptsFlushed),
            RelayFrame::Publication(chunk) => {
                let id = chunk.id;
                if let Some(message) = self.publications.add(chunk) {
                    let bytes = message.map_or_default(|it| it.bytes);
                    self.port
                        .tell(SiteEvent::MessagePublished(channel.clone(), id, bytes));
                }
            }
        }
    }

    fn receive_commands(&mut self, chunk: Chunk, is_delegated: bool) {
        let id = chunk.id;
        let Some(message) = self.requests.add(chunk) else {
            return;
        };
        let channel = self.channel.clone();
        let received_at = self.uptime.now();
        match message {
            Ok(message) if !self.view.get().homes.is_outdated(received_at) => {
                self.port.tell(SiteEvent::CommandsRelayed(RelayedCommands {
                    channel,
                    id,
                    message,
                    received_at,
                    is_delegated,
                }));
            }
            _ => channel.decline(id),
        }
    }

    fn tell_actor(&self, event: ConnectionEvent) {
        // The send fails only if the node is stopping.
        let _ = self.actor.send((self.channel.clone(), event));
    }
}

async fn send_reports(channel: Arc<RelayChannel>, view: SharedValue<SiteView>) {
    let member = view.get().homes.report().member.clone();
    let settings = [
        member.sentinel_port.map(RelayFrame::SentinelPort),
        member.assigns_keys.then_some(RelayFrame::AssignsKeys),
    ];
    channel.send(settings.into_iter().flatten()).await;
    let mut queues = QueueReport::default();
    loop {
        let report = view.get().homes.report().clone();
        if report.queues != queues {
            queues = report.queues.clone();
            channel
                .send([RelayFrame::Queues(queues.clone().into())])
                .await;
        }
        if !channel
            .send([RelayFrame::Report(Box::new(report.clone()))])
            .await
        {
            return;
        }
        view.wait_for(|it| *it.homes.report() != report).await;
    }
}
