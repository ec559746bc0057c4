//! Serves one connection to a peer: sends this node's status reports (`SiteReport`), and dispatches
//! the peer's frames.
//!
//! A response goes to the command that waits for it. Commands, scripts and published messages go to
//! the Redis port, and confirmations of writes to this node's term. The `Site` actor gets only the
//! reports, and the frames of elections and of detours (connections through a third node).

use std::sync::Arc;

use futures::future::OptionFuture;
use tokio::sync::{mpsc, oneshot};

use super::SiteParts;
use super::assembly::Assembly;
use crate::core::clock::Clock;
use crate::core::id::Zone;
use crate::core::id::writer::Generation;
use crate::core::wire::election::{ElectionMessage, Term, Voter};
use crate::core::wire::relay::{
    Chunk, Condition, CopyRequest, DetourId, DetourStep, RelayFrame, SiteReport,
};
use crate::messages::causality::AwaitWrites;
use crate::messages::mailbox::Edge;
use crate::messages::relay_channel::{RelayChannel, RelayFailure};
use crate::messages::shared_value::SharedValue;
use crate::messages::site::{RelayedCommands, SiteEvent, SitePort, SiteView};
use crate::time::LeaseClock;

/// An event on one connection that the `Site` actor must handle.
#[derive(Debug)]
pub(super) enum ConnectionEvent {
    Reported(Box<SiteReport>),
    Election(Box<(Zone, Generation, ElectionMessage)>),
    Detour(Box<DetourId>, DetourStep),
    Ended,
}

/// The task that reads one connection's frames, reassembles its messages, and passes them on.
pub(super) struct Connection {
    channel: Arc<RelayChannel>,
    actor: mpsc::UnboundedSender<(Arc<RelayChannel>, ConnectionEvent)>,
    port: SitePort,
    view: SharedValue<SiteView>,
    clock: LeaseClock,
    await_writes: Edge<AwaitWrites>,
    /// The peer's last report; `None` before its first.
    report: Option<Box<SiteReport>>,
    /// The peer's writes as a stand-in, until its first report tells its site.
    stand_ins: Clock,
    /// The peer's latest request to confirm writes, and the signal that this node has them.
    confirming: Option<((Term, u64), oneshot::Receiver<()>)>,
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
            clock: parts.clock,
            await_writes: parts.await_writes.clone(),
            report: None,
            stand_ins: Clock::default(),
            confirming: None,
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
        let reports = actix_rt::spawn(send_reports(
            self.channel.clone(),
            self.view.clone(),
            self.port.stand_ins.clone(),
        ));
        let mut frames = Vec::new();
        loop {
            let applied = OptionFuture::from(self.confirming.as_mut().map(|it| &mut it.1));
            tokio::select! {
                biased;
                Some(result) = applied => {
                    if let Some((id, _)) = self.confirming.take().filter(|_| result.is_ok()) {
                        self.channel.send_urgent(RelayFrame::Confirmed(id));
                    }
                }
                count = incoming.recv_many(&mut frames, usize::MAX) => {
                    if count == 0 {
                        break;
                    }
                    frames.drain(..).for_each(|it| self.receive(it));
                    self.requests.prune();
                    self.responses.prune();
                }
            }
        }
        reports.abort();
        if (self.report.as_ref()).is_some_and(|it| it.condition == Condition::Stopping) {
            self.port.tell(SiteEvent::PeerStopped(self.channel.peer));
        }
        self.tell_actor(ConnectionEvent::Ended);
    }

    fn receive(&mut self, frame: RelayFrame) {
        let channel = &self.channel;
        match frame {
            RelayFrame::Waiter(message) => self
                .port
                .tell(SiteEvent::WaiterSignalled(channel.peer, *message)),
            RelayFrame::StandIns(writes) => {
                self.stand_ins = *writes;
                self.share_stand_ins();
            }
            RelayFrame::Detour(id, step) => self.tell_actor(ConnectionEvent::Detour(id, step)),
            RelayFrame::Election(message) => self.tell_actor(ConnectionEvent::Election(message)),
            RelayFrame::Report(report) => {
                if self.report.replace(report.clone()).is_none() {
                    let site = report.member.site.clone();
                    self.port.tell(SiteEvent::PeerLinked(channel.clone(), site));
                    self.share_stand_ins();
                }
                self.tell_actor(ConnectionEvent::Reported(report));
            }
            RelayFrame::Confirm(request) => self.begin_confirming(*request),
            RelayFrame::Confirmed(id) => {
                if let Some((term, report)) =
                    self.view.get().term.as_ref().zip(self.report.as_ref())
                {
                    let peer = Voter {
                        address: channel.peer,
                        run: report.run,
                    };
                    term.confirm(peer, id);
                }
            }
            RelayFrame::Survey(id) => self.port.tell(SiteEvent::Surveyed(channel.clone(), id)),
            RelayFrame::Request(chunk) => self.receive_commands(chunk),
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

    fn share_stand_ins(&mut self) {
        if let Some(report) = &self.report {
            let is_own = report.member.site == *self.view.get().homes.site();
            let writes = std::mem::take(&mut self.stand_ins);
            self.port.tell(SiteEvent::StandInsShared(writes, is_own));
        }
    }

    fn begin_confirming(&mut self, request: CopyRequest) {
        if self
            .confirming
            .as_ref()
            .is_some_and(|it| it.0 == request.id)
        {
            return;
        }
        let (reply, applied) = oneshot::channel();
        self.confirming = Some((request.id, applied));
        self.await_writes.tell(AwaitWrites {
            writes: request.writes,
            holders: request.holders,
            reply,
        });
    }

    fn receive_commands(&mut self, chunk: Chunk) {
        let id = chunk.id;
        let Some(message) = self.requests.add(chunk) else {
            return;
        };
        let channel = self.channel.clone();
        let received_at = self.clock.now();
        match message {
            Ok(message) if !self.view.get().homes.pauses.is_outdated(received_at) => {
                self.port.tell(SiteEvent::CommandsRelayed(RelayedCommands {
                    channel,
                    id,
                    message,
                    received_at,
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

/// Sends this node's writes as a stand-in and then its report, and each again when it has changed.
async fn send_reports(
    channel: Arc<RelayChannel>,
    view: SharedValue<SiteView>,
    stand_ins: SharedValue<Clock>,
) {
    let mut sent_writes = Clock::default();
    let mut sent_report = None;
    loop {
        let writes = stand_ins.get();
        let report = view.get().homes.report().clone();
        let frames = [
            (*writes != sent_writes).then(|| RelayFrame::StandIns((*writes).clone().into())),
            (sent_report.as_ref() != Some(&report))
                .then(|| RelayFrame::Report(report.clone().into())),
        ];
        if !channel.send(frames.into_iter().flatten()).await {
            return;
        }
        sent_writes.clone_from(&writes);
        tokio::select! {
            biased;
            () = stand_ins.wait_for(|it| *it != sent_writes) => {}
            () = view.wait_for(|it| *it.homes.report() != report) => {}
        }
        sent_report = Some(report);
    }
}
