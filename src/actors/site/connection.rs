//! Serves one connection to a peer: sends this node's reports, and dispatches the peer's frames.
//!
//! A response goes to the command that waits for it. Commands, scripts and published messages go to
//! the Redis port, and confirmations of writes to this node's term. The `Site` actor gets only the
//! reports, and the frames of elections and of detours.

use std::sync::Arc;

use futures::future::OptionFuture;
use tokio::sync::{mpsc, oneshot};

use super::SiteParts;
use super::assembly::Assembly;
use crate::core::id::Zone;
use crate::core::wire::election::{ElectionMessage, Term, Voter};
use crate::core::wire::relay::{
    Chunk, Condition, CopyRequest, DetourId, DetourStep, MessageKind, RelayFrame, SiteReport,
};
use crate::messages::causality::AwaitWrites;
use crate::messages::peers::RelayOpened;
use crate::messages::relay_channel::{RelayChannel, RelayFailure};
use crate::messages::shared_value::SharedValue;
use crate::messages::site::{RelayedCommands, SiteEvent, SiteView};

/// An event on one connection that the `Site` actor must handle.
#[derive(Debug)]
pub(super) enum ConnectionEvent {
    Reported(Box<SiteReport>),
    Election(Zone, Voter, Box<ElectionMessage>),
    Detour(Box<DetourId>, DetourStep),
    Ended,
}

type Events = mpsc::UnboundedReceiver<(Arc<RelayChannel>, ConnectionEvent)>;

/// The task that reads one connection's frames, reassembles its messages, and passes them on.
pub(super) struct Connection {
    channel: Arc<RelayChannel>,
    actor: mpsc::UnboundedSender<(Arc<RelayChannel>, ConnectionEvent)>,
    parts: SiteParts,
    /// The peer's last report; `None` before its first.
    report: Option<Box<SiteReport>>,
    /// The peer's latest request to confirm writes, and the signal that this node has them.
    confirming: Option<((Term, u64), oneshot::Receiver<()>)>,
    messages: Assembly,
}

impl Connection {
    /// Starts the connection's task, and returns its sending side and its events.
    pub(super) fn start(opened: RelayOpened, parts: SiteParts) -> (Arc<RelayChannel>, Events) {
        let channel = RelayChannel::start(opened.peer, opened.outgoing, opened.urgent);
        let (actor, events) = mpsc::unbounded_channel();
        let connection = Self {
            channel: channel.clone(),
            actor,
            messages: Assembly::new(parts.port.budget.clone()),
            parts,
            report: None,
            confirming: None,
        };
        actix_rt::spawn(connection.run(opened.incoming));
        (channel, events)
    }

    async fn run(mut self, mut incoming: mpsc::UnboundedReceiver<RelayFrame>) {
        // A separate task sends this node's reports, so that the loop below need not check after
        // each frame whether the report has changed.
        let reports = actix_rt::spawn(send_reports(self.channel.clone(), self.parts.view.clone()));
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
                    self.messages.prune();
                }
            }
        }
        reports.abort();
        if (self.report.as_ref()).is_some_and(|it| it.condition == Condition::Stopping) {
            (self.parts.port).tell(SiteEvent::PeerStopped(self.channel.peer));
        }
        self.tell_actor(ConnectionEvent::Ended);
    }

    fn receive(&mut self, frame: RelayFrame) {
        let port = &self.parts.port;
        let channel = &self.channel;
        let address = channel.peer;
        match frame {
            RelayFrame::Report(report) => {
                if self.report.replace(report.clone()).is_none() {
                    let site = report.member.site.clone();
                    port.tell(SiteEvent::PeerLinked(channel.clone(), site));
                }
                self.tell_actor(ConnectionEvent::Reported(report));
            }
            RelayFrame::Election(site, run, message) => {
                let voter = Voter { address, run };
                self.tell_actor(ConnectionEvent::Election(site, voter, message));
            }
            RelayFrame::Confirm(request) => self.begin_confirming(*request),
            RelayFrame::Confirmed(id) => {
                if let (Some(term), Some(report)) = (&self.parts.view.get().term, &self.report) {
                    term.confirm(report.voter(address), id);
                }
            }
            RelayFrame::Survey(id) => port.tell(SiteEvent::Surveyed(channel.clone(), id)),
            RelayFrame::Chunk(kind, chunk) => self.receive_chunk(kind, chunk),
            RelayFrame::Busy(id) => channel.complete(id, Err(RelayFailure::NotTaken)),
            RelayFrame::Abandoned(id) => channel.complete(id, Err(RelayFailure::Unanswered)),
            RelayFrame::Offer(offer) => {
                actix_rt::spawn(channel.clone().accept(offer, port.budget.charge()));
            }
            RelayFrame::KillScripts => port.tell(SiteEvent::ScriptsKilled),
            RelayFrame::FlushScripts => port.tell(SiteEvent::ScriptsFlushed),
            RelayFrame::Detour(id, step) => self.tell_actor(ConnectionEvent::Detour(id, step)),
            RelayFrame::Waiter(message) => port.tell(SiteEvent::WaiterSignalled(address, *message)),
        }
    }

    fn receive_chunk(&mut self, kind: MessageKind, chunk: Chunk) {
        let port = &self.parts.port;
        let id = chunk.id;
        let mut limit = port.limits.of(kind);
        if kind == MessageKind::Response && chunk.rest > 0 && self.channel.take_room(id) {
            limit.assured = limit.max;
        }
        let Some(message) = self.messages.add(kind, chunk, limit) else {
            return;
        };
        let channel = self.channel.clone();
        let received_at = self.parts.clock.now();
        let is_awake = || !self.parts.view.get().homes.pauses.is_outdated(received_at);
        match (kind, message.ok()) {
            (MessageKind::Request, Some(message)) if is_awake() => {
                port.tell(SiteEvent::CommandsRelayed(RelayedCommands {
                    channel,
                    id,
                    message,
                    received_at,
                }));
            }
            (MessageKind::Callback(delegation), Some(it)) => {
                channel.pass_callback(delegation, id, it);
            }
            (MessageKind::Request | MessageKind::Callback(_), _) => channel.decline(id),
            (MessageKind::Response, it) => channel.complete(id, it.ok_or(RelayFailure::Unanswered)),
            (MessageKind::Script, Some(message)) => port.tell(SiteEvent::ScriptShared(message)),
            (MessageKind::Script, None) => {}
            (MessageKind::Publication, message) => {
                let bytes = message.map_or_default(|it| it.bytes);
                port.tell(SiteEvent::MessagePublished(channel, id, bytes));
            }
        }
    }

    fn begin_confirming(&mut self, request: CopyRequest) {
        if self.confirming.as_ref().map(|it| it.0) != Some(request.id) {
            let (reply, applied) = oneshot::channel();
            self.confirming = Some((request.id, applied));
            self.parts.await_writes.tell(AwaitWrites {
                writes: request.writes,
                holders: request.holders,
                reply,
            });
        }
    }

    fn tell_actor(&self, event: ConnectionEvent) {
        // The send fails only if the node is stopping.
        let _ = self.actor.send((self.channel.clone(), event));
    }
}

/// Sends this node's report, and again whenever it has changed.
async fn send_reports(channel: Arc<RelayChannel>, view: SharedValue<SiteView>) {
    loop {
        let report = view.get().homes.report.clone();
        (channel.send([RelayFrame::Report(report.clone().into())])).await;
        view.wait_for(|it| it.homes.report != report).await;
    }
}
