//! Sends commands to another node in one message, and applies the response (protocol §27).

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::sleep;

use super::retries::Setback;
use crate::core::id::Address;
use crate::core::wire::relay::{
    MessageKind, RelayFrame, RelayRefusal, RelayRequest, RelayResponse, RelaySender, decode_head,
    encode_head,
};
use crate::redis::commands::context::Context;
use crate::redis::commands::keys::watch;
use crate::redis::exec::command::Command;
use crate::redis::exec::route::Route;
use crate::redis::exec::transaction::Transaction;
use crate::redis::keyspace::names::Database;
use crate::redis::resp::error::{CommandError, LONG_SPAN};
use crate::redis::resp::outage::Outage;
use crate::redis::state::site::SiteState;
use crate::service::SharedMetadata;
use crate::service::site::{CallbackRequest, RelayFailure};

/// The number of answered commands, whose replies are in the output.
type Sent = Result<usize, Setback>;

const NOT_TAKEN: Setback = Setback::Declined(CommandError::NoHome);

/// The interval at which a SCRIPT KILL is passed on to another site, until the script has ended.
const KILL_INTERVAL: Duration = Duration::from_millis(250);

/// The commands of one message: consecutive ones with the same home, or one transaction.
#[derive(Debug)]
pub(super) struct OutgoingRelay<'r> {
    /// The commands that get a reply. For a transaction, that is its EXEC.
    commands: &'r [Command],
    /// The commands of the transaction, if there is one.
    pub(super) queued: Option<&'r [Command]>,
    /// The joint route of all commands.
    pub(super) route: Route,
}

impl<'r> OutgoingRelay<'r> {
    /// A message that carries only this node's causal metadata.
    pub(super) const METADATA: Self = Self {
        commands: &[],
        queued: None,
        route: Route::LEAST,
    };

    /// Takes the leading `commands` with the same home as the first one, whose route is `first`.
    pub(super) fn new(
        commands: &'r [Command],
        transaction: Option<&'r Transaction>,
        first: Route,
    ) -> Self {
        let routes = commands[1..].iter().map(|it| it.route);
        let alike = routes.map_while(|it| it.filter(|it| it.home == first.home));
        Self {
            commands: &commands[..=alike.clone().count()],
            queued: transaction.map(Transaction::commands),
            route: alike.fold(first, Route::join),
        }
    }

    /// Returns the commands that have keys: those of the transaction, if there is one.
    pub(super) fn keyed(&self) -> &'r [Command] {
        self.queued.unwrap_or(self.commands)
    }

    pub(super) async fn to_home(&self, home: Address, context: &mut Context<'_>) -> Sent {
        self.send(home, RelaySender::Peer, None, context).await
    }

    /// Sends the commands with this site's causal history, and afterwards makes this site depend on
    /// the writes that the replies show.
    pub(super) async fn to_other_site(&self, home: Address, context: &mut Context<'_>) -> Sent {
        // The other site would wait for the commands' dependencies, which this node does not
        // replicate until its long span ends.
        if context.store.handle().is_in_long_span() {
            return Err(LONG_SPAN.into());
        }
        let history = &context.port.assigned_metadata;
        history.follow(&context.port.metadata);
        let site = &context.port.site;
        let has_script = self.keyed().iter().any(|it| it.usage.needs_script_grant());
        let count = tokio::select! {
            biased;
            sent = self.send(home, RelaySender::OtherSite, None, context) => sent?,
            never = pass_kills_on(site, home), if has_script => match never {},
        };
        Box::pin(context.store.catch_up_with(history)).await;
        Ok(count)
    }

    /// Sends the commands to `peer`. If they are delegated, its requests arrive on `callbacks`.
    pub(super) async fn send(
        &self,
        peer: Address,
        sender: RelaySender,
        callbacks: Option<mpsc::Sender<CallbackRequest>>,
        context: &mut Context<'_>,
    ) -> Sent {
        let port = context.port;
        let commands = self.queued.unwrap_or_default().iter().chain(self.commands);
        let bytes = (commands.clone().map(|it| it.request.encoded_size_max())).sum();
        let channel = port.site.handle.channel_to(peer).ok_or(NOT_TAKEN)?;
        (context.out.pin(bytes)).inspect_err(|_| context.out.unpin())?;
        let history = match sender {
            RelaySender::OtherSite => &port.assigned_metadata,
            RelaySender::Peer | RelaySender::Home(..) => &port.metadata,
        };
        let is_delegated = callbacks.is_some();
        let head = RelayRequest {
            sender,
            client: context.client.to_relayed(context.out.is_resp3),
            history: history.export(is_delegated),
            transaction: self.queued.map(|_| {
                let for_owner = is_delegated.then(|| watch::for_owner(context));
                for_owner.unwrap_or_else(|| context.watches.to_vec())
            }),
            has_job_credit: context.has_job_credit,
        };
        if self.route.is_decision {
            port.site.scripting.share(&channel).await;
        }
        let mut message = encode_head(&head, bytes);
        commands.for_each(|it| it.encode(&mut message));
        let _waiting = port.shutdown.count_wait();
        let response = tokio::select! {
            biased;
            result = channel.request(MessageKind::Request, message.into(), callbacks) => result,
            () = port.shutdown.overdue() => Err(RelayFailure::Unanswered),
        };
        context.out.unpin();
        let result = response.and_then(|it| self.receive(&head, history, &it.bytes, context));
        let (outcome, sent) = match result {
            Ok(Ok(count)) => ("answered", Ok(count)),
            Ok(Err(refusal)) => ("refused", Err(refusal)),
            Err(RelayFailure::NotTaken) => ("refused", Err(NOT_TAKEN)),
            Err(RelayFailure::Unanswered) if !self.route.writes => ("unanswered", Err(NOT_TAKEN)),
            Err(RelayFailure::Unanswered) => {
                ("unanswered", Err(Setback::InDoubt(self.commands.len())))
            }
        };
        let relays = &context.store.handle().metrics().redis_relays;
        relays.with_label_values(&[outcome]).inc();
        sent
    }

    /// Applies a response: appends its replies, and updates the connection's state and `history`.
    fn receive(
        &self,
        sent: &RelayRequest,
        history: &SharedMetadata,
        message: &[u8],
        context: &mut Context,
    ) -> Result<Sent, RelayFailure> {
        let decoded = decode_head::<RelayResponse>(message);
        let decoded = decoded.filter(|it| it.0.answered <= self.commands.len());
        let (response, replies) = decoded.ok_or(RelayFailure::Unanswered)?;
        if response.answered == 0 && !self.commands.is_empty() {
            return Ok(Err(match response.refusal {
                Some(RelayRefusal::Error(code, text)) => match CommandError::of_home(&code, text) {
                    error if error.is_transient() => Setback::Declined(error),
                    error => error.into(),
                },
                Some(RelayRefusal::Delayed) => CommandError::Delayed.into(),
                Some(RelayRefusal::NoRoom) => CommandError::NoRoom.into(),
                Some(RelayRefusal::Closed(_)) | None => NOT_TAKEN,
            }));
        }
        history.advance(&sent.history.metadata, &response.metadata);
        if matches!(sent.sender, RelaySender::Home(..)) {
            history.add_written(&response.written);
        }
        context.caller.written.merge(&response.written);
        if !matches!(sent.sender, RelaySender::Home(..)) {
            context.client.writes.judge(&context.caller.written, true);
        }
        context.watches.adopt(response.watched);
        context.client.name = response.name;
        context.client.database =
            Database::new(response.database.into()).unwrap_or(context.client.database);
        context.out.append(replies);
        if let Some(RelayRefusal::Closed(cause)) = response.refusal {
            context.out.cut(Outage::of_label(&cause));
        }
        Ok(Ok(response.answered))
    }
}

/// Lets this site's SCRIPT KILL reach a script that runs at the other site's `home`.
async fn pass_kills_on(site: &SiteState, home: Address) -> ! {
    let script = site.scripting.kills.register();
    loop {
        sleep(KILL_INTERVAL).await;
        if let Some(channel) = site.handle.channel_to(home).filter(|_| script.is_killed()) {
            channel.post(RelayFrame::KillScripts, None);
        }
    }
}
