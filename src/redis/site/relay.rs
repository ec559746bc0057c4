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

use crate::core::Millis;
use crate::core::id::Address;
use crate::core::redis::home::{NextHop, Scope};
use crate::core::roles::KeyHome;
use crate::core::wire::relay::{
    CLOSED, DELAYED, RelayRequest as RequestHead, RelayResponse, RelayedHistory, decode_head,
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

/// The time for which a command tries to reach its home (the node that should run it). After that,
/// a command that can grant a lock fails, and any other command runs on this node instead.
const SEARCH_TIME: Duration = Duration::from_secs(5);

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
    /// The scope (site, global or assigned keys) for which a peer has relayed the commands to this
    /// node; `None` for this node's own client.
    relayed_in: Option<Scope>,
}

/// The permission to run a command on this node. Another node can take over as the home (the node
/// that runs a scope's commands) only after this permit is dropped.
#[derive(Debug, Default)]
pub(super) struct RelayPermit {
    permits: [Option<HomePermit>; Scope::ALL.len()],
    /// The node that should have run the command but has refused it, with the scope for which that
    /// node is the home.
    refused_by: Option<(Scope, Address)>,
}

impl RelayPermit {
    /// Returns a permit without waiting, if the command needs no relaying because this node is the
    /// home (the executing node) of every scope on its route.
    pub(super) fn at_once(site: &SiteState, origin: Origin, route: Route) -> Option<Self> {
        site.handle.read(|view, now| {
            let mut admission = Self::default();
            for &scope in scopes(origin.relayed_in(), route) {
                let permit = admit(site, view, scope, route, now).ok()?;
                admission.permits[scope as usize] = Some(permit);
            }
            Some(admission)
        })
    }

    /// Records that the command has succeeded on this node. If the responsible node (its home) had
    /// refused the command, later commands avoid that home for a while. The home is avoided only
    /// after a success elsewhere, because a refusal may have a cause that all nodes share, such as
    /// full stores. The site's nodes must then keep using the same home.
    pub(super) async fn succeed(&self, site: &SiteState) {
        if let Some((scope, home)) = self.refused_by {
            site.handle.avoid(scope, home).await;
        }
    }
}

fn admit(
    site: &SiteState,
    view: &SiteView,
    scope: Scope,
    route: Route,
    now: Millis,
) -> Result<HomePermit, NextHop> {
    let needed_queue = site.queue_site(route.home).filter(|_| route.is_decision);
    if let Some(hop) = needed_queue.and_then(|it| view.homes.hop_without_queue(it, now)) {
        return Err(hop);
    }
    let is_decision = route.is_decision_in(scope);
    match site
        .site_of(route.home)
        .filter(|_| scope == Scope::Assigned)
    {
        Some(name) => view.admit_assigned(name, is_decision, now),
        None => view.admit(scope, is_decision, now),
    }
}

fn awaits_handover(site: &SiteState, scope: Scope) -> bool {
    site.handle
        .read(|view, now| view.homes.awaits_handover(scope, now))
}

/// Returns the scopes whose homes (executing nodes) a command must still pass through, in order.
fn scopes(relayed_in: Option<Scope>, route: Route) -> &'static [Scope] {
    match (relayed_in, route.home.scope()) {
        (Some(Scope::Global), _) => &[Scope::Global],
        (_, Scope::Global) => &[Scope::Site, Scope::Global],
        (_, Scope::Assigned) => &[Scope::Site, Scope::Assigned],
        (_, Scope::Site) => &[Scope::Site],
    }
}

/// Where the commands of an [`OutgoingRelay`] run.
#[derive(Debug)]
pub(super) enum Placement {
    /// This node runs the first command.
    Here(RelayPermit),
    /// Another node has answered this many commands, and the output has their replies. The number
    /// is zero if a peer has relayed the commands here although this node is not responsible for
    /// them.
    Answered(usize),
}

/// The result of taking commands to the home (the executing node) of one scope.
enum Passage {
    /// This node is the scope's home, or runs the command because the home is unavailable.
    Here,
    Answered(usize),
    /// The search must start again: this node has stopped being its site's home since it accepted
    /// the command.
    Outdated,
}

/// The node to which commands are sent: their home (the node responsible for running them), or an
/// owner of their keys to which they are delegated.
#[derive(Clone, Copy)]
enum Recipient<'a> {
    Home(Address),
    Owner(Address, &'a mpsc::Sender<CallbackRequest>),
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
        relayed_in: Option<Scope>,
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
            relayed_in,
        }
    }

    /// Sends the commands to their home (the node that must run them), or finds that this node must
    /// run the first command. After [`CommandError::Unanswered`], each command may have run. After
    /// any other error, none has had an effect.
    pub(super) async fn place(
        &self,
        site: &SiteState,
        context: &mut Context<'_>,
    ) -> CommandResult<Placement> {
        let deadline = Instant::now() + SEARCH_TIME;
        loop {
            if let Some(placement) = self.pass_all(site, context, deadline).await? {
                return Ok(placement);
            }
            if Instant::now() >= deadline {
                return Err(CommandError::NoHome);
            }
            sleep(PAUSE_MIN).await;
        }
    }

    /// Takes the commands through each home (executing node) on their route. Returns `None` if this
    /// node has lost its own role as a home meanwhile, and the search must begin again. Returning
    /// drops this node's permit, which would otherwise delay the handover to the next home.
    async fn pass_all(
        &self,
        site: &SiteState,
        context: &mut Context<'_>,
        deadline: Instant,
    ) -> CommandResult<Option<Placement>> {
        let mut admission = RelayPermit::default();
        for &scope in scopes(self.relayed_in, self.first) {
            let leaves_site = scope != Scope::Site && self.relayed_in != Some(scope);
            let history = context.port.metadata_of(scope);
            if leaves_site {
                history.follow(&context.port.metadata);
            }
            match self
                .pass(site, scope, &mut admission, context, deadline)
                .await?
            {
                Passage::Here => {}
                Passage::Answered(count) => {
                    if leaves_site {
                        Box::pin(context.store.catch_up_with(history)).await;
                    }
                    return Ok(Some(Placement::Answered(count)));
                }
                Passage::Outdated => return Ok(None),
            }
            if admission.permits[scope as usize].is_none() {
                let fallbacks = &context.store.handle().metrics().redis_fallbacks;
                fallbacks.with_label_values::<&str>(&[]).inc();
            }
        }
        Ok(Some(Placement::Here(admission)))
    }

    /// Has an owner of the commands' keys run them, and returns the number of answered commands.
    /// The other commands have had no effect, unless the result is [`CommandError::Unanswered`].
    pub(super) async fn delegate(
        &self,
        site: &SiteState,
        owner: Address,
        callbacks: &mpsc::Sender<CallbackRequest>,
        context: &mut Context<'_>,
    ) -> CommandResult<usize> {
        self.hold_after_pause(site, context).await;
        match self
            .send(
                site,
                self.all.history(),
                Recipient::Owner(owner, callbacks),
                context,
            )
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

    /// Sends the commands to the home (the executing node) of `scope`, unless this node is that
    /// home or must run them in the home's place.
    async fn pass(
        &self,
        site: &SiteState,
        scope: Scope,
        admission: &mut RelayPermit,
        context: &mut Context<'_>,
        deadline: Instant,
    ) -> CommandResult<Passage> {
        let is_decision = self.first.is_decision_in(scope);
        let admit = |view: &SiteView, now| admit(site, view, scope, self.first, now);
        let may_pass_on = self
            .relayed_in
            .is_none_or(|it| it == Scope::Site && scope != it);
        let mut error = CommandError::NoHome;
        let mut pause = PAUSE_MIN;
        loop {
            self.hold_after_pause(site, context).await;
            // A write to a global key must not fall back to this node while the node may lack the
            // writes of other sites. The write could repeat what another site did while this node
            // was away.
            let lacks_writes = scope == Scope::Global
                && site
                    .handle
                    .read(|view, _| view.homes.awaits_other_sites(scope));
            let may_fall_back = !(is_decision || self.first.writes && lacks_writes);
            match site.handle.read(admit) {
                Ok(permit) => {
                    admission.permits[scope as usize] = Some(permit);
                    return Ok(Passage::Here);
                }
                Err(hop) if hop != NextHop::HereSoon && !may_pass_on => {
                    return Ok(Passage::Answered(0));
                }
                Err(NextHop::OutOfReach) => return Err(CommandError::QueueOutOfReach),
                Err(_) if context.port.shutdown.is_overdue() => return Err(error),
                Err(NextHop::Fallback) if may_fall_back => return Ok(Passage::Here),
                Err(NextHop::Fallback) if scope == Scope::Assigned => return Ok(Passage::Outdated),
                // The wait for the handover ignores the deadline, because the former home may be
                // finishing a long script.
                Err(NextHop::HereSoon) if awaits_handover(site, scope) => {
                    let is_over = |view: &SiteView, now| {
                        admit(view, now).err() != Some(NextHop::HereSoon)
                            || !view.homes.awaits_handover(scope, now)
                    };
                    Box::pin(site.handle.until(is_over)).await;
                }
                // Commands do not go to another site during a long transaction or script. That site
                // would wait for the commands' dependencies, which this node does not replicate
                // until the long transaction or script ends.
                Err(NextHop::To(_))
                    if scope != Scope::Site && context.store.handle().is_in_long_span() =>
                {
                    return Err(LONG_SPAN);
                }
                Err(_) if Instant::now() >= deadline => {
                    return may_fall_back.then_some(Passage::Here).ok_or(error);
                }
                Err(NextHop::To(home)) => {
                    match self.send(site, scope, Recipient::Home(home), context).await {
                        Attempt::Answered(count) => return Ok(Passage::Answered(count)),
                        Attempt::Failed(RelayFailure::Unanswered) if self.all.writes => {
                            return Err(CommandError::Unanswered);
                        }
                        Attempt::Failed(_) => {}
                        Attempt::Refused(refusal) if refusal == LONG_SPAN => {
                            return Err(CommandError::Delayed);
                        }
                        Attempt::Refused(_) if may_fall_back => {
                            admission.refused_by = Some((scope, home));
                            return Ok(Passage::Here);
                        }
                        Attempt::Refused(refusal) if refusal.is_transient() => error = refusal,
                        Attempt::Refused(refusal) => return Err(refusal),
                    }
                    sleep(pause).await;
                    pause = PAUSE_MAX.min(pause * 2);
                }
                Err(hop) => {
                    let change = site
                        .handle
                        .until(|view, now| admit(view, now).err() != Some(hop));
                    let _ = Box::pin(timeout_at(deadline, change)).await;
                }
            }
        }
    }

    /// Sleeps briefly after a pause of this process, so that the connection can drop a write whose
    /// client has hung up meanwhile.
    async fn hold_after_pause(&self, site: &SiteState, context: &Context<'_>) {
        if self.all.writes
            && site
                .handle
                .read(|view, now| view.homes.is_waking(now) || view.homes.has_stalled(now))
        {
            context.store.count_pause_refusal();
            sleep(PAUSE_MIN).await;
        }
    }

    async fn send(
        &self,
        site: &SiteState,
        scope: Scope,
        recipient: Recipient<'_>,
        context: &mut Context<'_>,
    ) -> Attempt {
        let (Recipient::Home(peer) | Recipient::Owner(peer, _)) = recipient;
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
        let head = RequestHead {
            scope,
            client: context.client.to_relayed(context.out.is_resp3),
            history: context
                .port
                .metadata_of(scope)
                .export(self.all.decides().filter(|it| *it == scope)),
            transaction: self.queued.map(|_| match recipient {
                Recipient::Home(_) => context.watches.to_vec(),
                Recipient::Owner(..) => watch::for_owner(context),
            }),
        };
        if self.all.is_decision {
            site.scripting.share(&channel).await;
        }
        let message = self.encode(&head, bytes);
        let exchange = async {
            match recipient {
                Recipient::Home(_) => channel.relay(message).await,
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
        let shared = context.port.metadata_of(sent.scope);
        let deciding_in = self.all.decides().filter(|it| *it == sent.scope);
        shared.advance(
            &sent.history.metadata,
            &response.metadata,
            &response.written,
            deciding_in,
        );
        if self.all.history() == Scope::Site || matches!(recipient, Recipient::Owner(..)) {
            shared.add_written(&response.written);
        }
        if self.all.home == KeyHome::Global && sent.scope != Scope::Global {
            // This node keeps a record of the writes to global keys. One node may run both the
            // site's commands and the commands on global keys. If that node crashes, its successor
            // asks this node for the record.
            let decisions = self
                .all
                .decides()
                .map_or_default(|_| response.written.clone());
            let history = RelayedHistory {
                metadata: response.metadata,
                decided: decisions,
            };
            context.port.global_metadata.import(Scope::Global, &history);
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
pub(super) async fn share_metadata(site: &SiteState, context: &mut Context<'_>) {
    let _ = OutgoingRelay::new(&[], None, Route::LEAST, None)
        .place(site, context)
        .await;
}
