//! Relays commands to their home (the node that must run them), or decides that this node runs them
//! (protocol §27).
//!
//! A global key, or a key that is assigned to one site, may have its home in another site. A
//! command for such a key first passes through the home of the client's site. The command thus
//! depends on all writes of the client's site, and that whole site afterwards sees the writes on
//! which the command's reply depends.
//!
//! Invariant: a write is sent again only if its home has certainly not run it.

use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout_at};

use super::delays;
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::redis::home::NextHop;
use crate::core::roles::KeyHome;
use crate::core::wire::election::Term;
use crate::core::wire::relay::{
    CLOSED, DELAYED, RelayRequest as RequestHead, RelayResponse, RelaySender, decode_head,
    encode_head,
};
use crate::redis::commands::context::Context;
use crate::redis::commands::keys::watch;
use crate::redis::exec::command::Command;
use crate::redis::exec::origin::Origin;
use crate::redis::exec::route::Route;
use crate::redis::exec::transaction::Transaction;
use crate::redis::keyspace::names::Database;
use crate::redis::resp::error::{CommandError, CommandResult, LONG_SPAN};
use crate::redis::resp::outage::Outage;
use crate::redis::state::site::SiteState;
use crate::service::site::{CallbackRequest, HomePermit, RelayFailure, SiteView};

/// The time for which a command tries to reach its home (the node that must run it).
const SEARCH_TIME: Duration = Duration::from_secs(5);

/// After a wait of this length, a command checks that its client is still there.
const PATIENCE: Duration = Duration::from_secs(1);

const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// The commands that are relayed to another node in one message: consecutive commands with the same
/// destination, or one transaction.
#[derive(Debug)]
pub(super) struct OutgoingRelay<'r> {
    /// The commands that get a reply. For a transaction, that is its EXEC.
    pub(super) commands: &'r [Command],
    /// The commands of the transaction, if there is one.
    queued: Option<&'r [Command]>,
    /// The route of the first command, which decides where the message goes.
    first: Route,
    all: Route,
}

/// The node that must get a command next.
#[derive(Debug)]
enum Place {
    Here(HomePermit),
    /// The home of this node's site.
    Home(Address),
    /// The home of the site that serves the command's keys. The permit is that of this node, as
    /// the home of its own site.
    OtherSite(Address, HomePermit),
    /// No home is ready.
    Nowhere,
}

/// Says where a command with this `route` goes from this node.
fn locate(site: &SiteState, view: &SiteView, route: Route, now: Millis) -> CommandResult<Place> {
    let homes = &view.homes;
    let assigned = site.site_of(route.home, homes)?;
    if route.home == KeyHome::Global
        && route.is_decision
        && let Some(peer) = homes.peers.old_outsider()
    {
        return Err(CommandError::OldPeer(peer));
    }
    let queue = site.queue_site(route.home).filter(|_| route.is_decision);
    let admitted = match queue.and_then(|it| homes.hop_without_queue(it, now)) {
        Some(hop) => Err(hop),
        None => view.admit(now),
    };
    let hop = assigned.map(|it| homes.hop_for_assigned(it, route.is_decision, now));
    Ok(match (admitted, hop) {
        (Ok(permit), None | Some(NextHop::Here)) => Place::Here(permit),
        (Ok(permit), Some(NextHop::To(home))) => Place::OtherSite(home, permit),
        (Err(NextHop::To(home)), _) => Place::Home(home),
        (Err(NextHop::OutOfReach), _) => return Err(CommandError::QueueOutOfReach),
        (Err(NextHop::OldPeer(peer)), _) | (Ok(_), Some(NextHop::OldPeer(peer))) => {
            return Err(CommandError::OldPeer(peer));
        }
        (Ok(_) | Err(NextHop::Here | NextHop::Wait), _) => Place::Nowhere,
    })
}

/// Returns a permit without waiting, if this node must run a command with this `route`.
pub(super) fn admit_at_once(context: &Context, route: Route) -> Option<HomePermit> {
    let site = &context.port.site;
    match site.handle.read(|view, now| locate(site, view, route, now)) {
        Ok(Place::Here(permit)) => Some(permit),
        _ => None,
    }
}

/// Where the commands of an [`OutgoingRelay`] run.
#[derive(Debug)]
pub(super) enum Placement {
    /// This node runs the first command.
    Here(HomePermit),
    /// Another node has answered this many commands, and the output has their replies. The number
    /// is zero if a peer has relayed the commands here although this node is not responsible for
    /// them.
    Answered(usize),
}

/// The node to which commands are sent.
#[derive(Clone, Copy)]
enum Recipient<'a> {
    Home,
    OtherSite,
    /// The serving owner to which the home of the given term delegates the commands.
    Owner(Term, &'a mpsc::Sender<CallbackRequest>),
}

/// The result of sending the commands to one node.
enum Attempt {
    Answered(usize),
    Refused(CommandError),
    Failed(RelayFailure),
}

impl<'r> OutgoingRelay<'r> {
    /// Creates a message of the leading `commands` that go to the same node as the first command.
    /// `first` is that command's route.
    pub(super) fn new(
        commands: &'r [Command],
        transaction: Option<&'r Transaction>,
        first: Route,
    ) -> Self {
        let alike = commands
            .iter()
            .skip(1)
            .map_while(|it| it.route.filter(|it| it.home == first.home));
        Self {
            commands: &commands[..commands.len().min(1 + alike.clone().count())],
            queued: transaction.map(Transaction::commands),
            first,
            all: alike.fold(first, Route::join),
        }
    }

    /// Sends the commands to their home (the node that must run them), or finds that this node must
    /// run the first command. After [`CommandError::Unanswered`], each command may have run. After
    /// any other error, none has had an effect.
    pub(super) async fn place(
        &self,
        origin: Origin<'_>,
        context: &mut Context<'_>,
    ) -> CommandResult<Placement> {
        let port = context.port;
        let locate = |view: &SiteView, now| locate(&port.site, view, self.first, now);
        let began_at = Instant::now();
        let deadline = began_at + SEARCH_TIME;
        let mut error = CommandError::NoHome;
        let mut pause = PAUSE_MIN;
        loop {
            self.hold_after_pause(context).await;
            if began_at.elapsed() >= PATIENCE {
                delays::check_client(context).await;
            }
            let attempt = match (port.site.handle.read(locate)?, origin) {
                (Place::Here(permit), _) => return Ok(Placement::Here(permit)),
                // Only the client's node waits, because only it can tell whether the client stays.
                (Place::Home(_) | Place::Nowhere, Origin::Peer) | (_, Origin::OtherSite) => {
                    return Ok(Placement::Answered(0));
                }
                _ if port.shutdown.is_overdue() || Instant::now() >= deadline => return Err(error),
                (Place::Nowhere, _) => {
                    let is_placed =
                        |view: &SiteView, now| !matches!(locate(view, now), Ok(Place::Nowhere));
                    let _ = Box::pin(timeout_at(deadline, port.site.handle.until(is_placed))).await;
                    continue;
                }
                (Place::Home(home), _) => self.send(home, Recipient::Home, context).await,
                (Place::OtherSite(home, _permit), _) => {
                    self.send_to_other_site(home, context).await?
                }
            };
            match attempt {
                Attempt::Answered(count) => return Ok(Placement::Answered(count)),
                Attempt::Failed(RelayFailure::Unanswered) if self.all.writes => {
                    return Err(CommandError::Unanswered);
                }
                Attempt::Failed(_) => {}
                Attempt::Refused(refusal) if refusal == LONG_SPAN => {
                    return Err(CommandError::Delayed);
                }
                Attempt::Refused(refusal) if refusal.is_transient() => error = refusal,
                Attempt::Refused(refusal) => return Err(refusal),
            }
            sleep(pause).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    /// Sends the commands with this site's causal history, and afterwards makes this site depend on
    /// the writes that the replies show.
    async fn send_to_other_site(
        &self,
        home: Address,
        context: &mut Context<'_>,
    ) -> CommandResult<Attempt> {
        // The other site would wait for the commands' dependencies, which this node does not
        // replicate until its long transaction or script ends.
        if context.store.handle().is_in_long_span() {
            return Err(LONG_SPAN);
        }
        let history = &context.port.assigned_metadata;
        history.follow(&context.port.metadata);
        let attempt = self.send(home, Recipient::OtherSite, context).await;
        if matches!(attempt, Attempt::Answered(_)) {
            Box::pin(context.store.catch_up_with(history)).await;
        }
        Ok(attempt)
    }

    /// Has an owner of the commands' keys run them, and returns the number of answered commands.
    /// The other commands have had no effect, unless the result is [`CommandError::Unanswered`].
    pub(super) async fn delegate(
        &self,
        owner: Address,
        term: Term,
        callbacks: &mpsc::Sender<CallbackRequest>,
        context: &mut Context<'_>,
    ) -> CommandResult<usize> {
        match self
            .send(owner, Recipient::Owner(term, callbacks), context)
            .await
        {
            Attempt::Answered(count) => Ok(count),
            Attempt::Failed(RelayFailure::Unanswered) if self.all.writes => {
                Err(CommandError::Unanswered)
            }
            Attempt::Failed(_) => Ok(0),
            Attempt::Refused(refusal) => Err(refusal),
        }
    }

    /// Sleeps briefly after a pause of this process, so that the connection can drop a write whose
    /// client has hung up meanwhile.
    async fn hold_after_pause(&self, context: &Context<'_>) {
        let site = &context.port.site.handle;
        if self.all.writes && site.read(|view, now| view.homes.pauses.is_waking(now)) {
            context.store.count_pause_refusal();
            sleep(PAUSE_MIN).await;
        }
    }

    async fn send(
        &self,
        peer: Address,
        recipient: Recipient<'_>,
        context: &mut Context<'_>,
    ) -> Attempt {
        let port = context.port;
        let site = &port.site;
        let bytes = self
            .all_commands()
            .map(|it| it.request.encoded_size_max())
            .sum();
        let Some(channel) = site
            .handle
            .read(|view, _| view.channels.get(&peer).cloned())
            .filter(|_| context.out.pin(bytes).is_ok())
        else {
            context.out.unpin();
            return Attempt::Failed(RelayFailure::NotTaken);
        };
        let (sender, history) = match recipient {
            Recipient::Home => (RelaySender::Peer, port.metadata.export()),
            Recipient::OtherSite => (RelaySender::OtherSite, port.assigned_metadata.export()),
            Recipient::Owner(term, _) => {
                let serving = Option::clone(&port.metadata.serving.get()).unwrap_or_default();
                (
                    RelaySender::Home(term, serving.0),
                    port.metadata.export_with_writes(),
                )
            }
        };
        let head = RequestHead {
            sender,
            client: context.client.to_relayed(context.out.is_resp3),
            history,
            transaction: self.queued.map(|_| match recipient {
                Recipient::Home | Recipient::OtherSite => context.watches.to_vec(),
                Recipient::Owner(..) => watch::for_owner(context),
            }),
        };
        if self.all.is_decision {
            site.scripting.share(&channel).await;
        }
        let message = self.encode(&head, bytes);
        let exchange = async {
            match recipient {
                Recipient::Home | Recipient::OtherSite => channel.relay(message).await,
                Recipient::Owner(_, callbacks) => {
                    channel.delegate(message, callbacks.clone()).await
                }
            }
        };
        let _waiting = context.port.shutdown.count_wait();
        let result = tokio::select! {
            biased;
            result = exchange => result,
            () = context.port.shutdown.overdue() => Err(RelayFailure::Unanswered),
        };
        context.out.unpin();
        let attempt = match result {
            Ok(message) => self.receive(&head, recipient, &message.bytes, context),
            Err(failure) => Attempt::Failed(failure),
        };
        let outcome = match attempt {
            Attempt::Answered(_) => "answered",
            Attempt::Refused(_) | Attempt::Failed(RelayFailure::NotTaken) => "refused",
            Attempt::Failed(RelayFailure::Unanswered) => "unanswered",
        };
        let relays = &context.store.handle().metrics().redis_relays;
        relays.with_label_values(&[outcome]).inc();
        attempt
    }

    fn all_commands(&self) -> impl Iterator<Item = &Command> {
        self.queued.unwrap_or_default().iter().chain(self.commands)
    }

    fn encode(&self, head: &RequestHead, bytes: usize) -> Bytes {
        let mut message = encode_head(head, bytes);
        for command in self.all_commands() {
            command.encode(&mut message);
        }
        message.into()
    }

    /// Applies a response: appends its replies, and updates the connection's state and the node's
    /// causal metadata.
    fn receive(
        &self,
        sent: &RequestHead,
        recipient: Recipient,
        message: &[u8],
        context: &mut Context,
    ) -> Attempt {
        let decoded = decode_head::<RelayResponse>(message);
        let Some((response, replies)) = decoded.filter(|it| it.0.answered <= self.commands.len())
        else {
            return Attempt::Failed(RelayFailure::Unanswered);
        };
        if response.answered == 0 && !self.commands.is_empty() {
            return match response.refusal {
                Some((code, _)) if code == DELAYED => Attempt::Refused(LONG_SPAN),
                Some((code, text)) => Attempt::Refused(CommandError::of_home(&code, text)),
                None => Attempt::Failed(RelayFailure::NotTaken),
            };
        }
        let history = match recipient {
            Recipient::Home | Recipient::Owner(..) => &context.port.metadata,
            Recipient::OtherSite => &context.port.assigned_metadata,
        };
        history.advance(&sent.history.metadata, &response.metadata);
        if matches!(recipient, Recipient::Owner(..)) {
            history.add_written(&response.written);
        }
        context.caller.written.merge(&response.written);
        context.watches.adopt(response.watched);
        context.client.name = response.name;
        context.client.database =
            Database::new(response.database.into()).unwrap_or(context.client.database);
        context.out.append(replies);
        if let Some((_, cause)) = response.refusal.filter(|it| it.0 == CLOSED) {
            context.out.cut(Outage::of_label(&cause));
        }
        Attempt::Answered(response.answered)
    }
}

/// Sends this node's causal metadata to the site's home (the node that runs the site's commands).
/// If there is no home at the moment, the next command carries the metadata.
pub(super) async fn share_metadata(context: &mut Context<'_>) {
    let site = &context.port.site.handle;
    let request = OutgoingRelay::new(&[], None, Route::LEAST);
    if site.read(|view, now| view.homes.has_home(now)) {
        let _ = request.place(Origin::Client(&|_, _| {}), context).await;
    }
}
