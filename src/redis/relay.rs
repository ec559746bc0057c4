//! Takes commands to their home, or decides that this node runs them (protocol §27).
//!
//! A command for a global key passes its site's home on the way. It thus carries the writes of the
//! whole site, and the whole site sees the causes of its reply.
//!
//! Invariant: a write is sent again only if its home has certainly not run it.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep, timeout_at};

use super::call::Context;
use super::demand::Demand;
use super::error::CommandError;
use super::names::Database;
use super::request::Request;
use super::site::channel::RelayFailure;
use super::site::{Site, Stay};
use crate::core::home::{Homes, Route, Scope};
use crate::core::id::Address;
use crate::core::wire::relay::{RelayRequest, RelayResponse, decode_head, encode_head};

/// A command seeks its home for this long. A decision then fails, and a plain command falls back.
const SEARCH_TIME: Duration = Duration::from_secs(5);

const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Consecutive commands of one scope, or a transaction, which travel in one message.
#[derive(Debug)]
pub(super) struct Shipment<'r> {
    /// A transaction ends with its EXEC.
    pub(super) requests: Vec<&'r Request>,
    pub(super) is_transaction: bool,
    /// The demand of the first command, which decides the way.
    pub(super) first: Demand,
    pub(super) all: Demand,
}

/// The permission to run a command on this node.
#[derive(Debug)]
pub(super) struct Admission<'a> {
    site: &'a Site,
    stays: [Option<Stay<'a>>; 2],
    /// The home that has refused the command.
    refused_by: Option<(Scope, Address)>,
}

impl<'a> Admission<'a> {
    fn new(site: &'a Site) -> Self {
        Self {
            site,
            stays: [None, None],
            refused_by: None,
        }
    }

    /// Admits a command if this node is each of its homes.
    pub(super) fn at_once(site: &'a Site, context: &Context, demand: Demand) -> Option<Self> {
        let mut admission = Self::new(site);
        for &scope in scopes(context, demand) {
            let stay = site.enter(scope, demand.decides() == Some(scope)).ok()?;
            admission.stays[scope as usize] = Some(stay);
        }
        Some(admission)
    }

    /// Records that the command has succeeded. Only that shows a refusal to be its home's fault: if
    /// all stores are full, the site must keep together.
    pub(super) fn succeed(self) {
        if let Some((scope, home)) = self.refused_by {
            self.site.update(|homes, now| homes.avoid(scope, home, now));
        }
    }
}

/// Returns the scopes of the homes that a command has yet to pass.
fn scopes(context: &Context, demand: Demand) -> &'static [Scope] {
    match (context.relayed_in, demand.scope) {
        (Some(Scope::Global), _) => &[Scope::Global],
        (_, Scope::Global) => &Scope::ALL,
        (_, Scope::Site) => &[Scope::Site],
    }
}

/// The fate of a [`Shipment`].
#[derive(Debug)]
pub(super) enum Placement<'a> {
    /// This node runs the first command.
    Here(Admission<'a>),
    /// The output has the replies to so many commands.
    Answered(usize),
    /// Each command may have run.
    InDoubt,
    /// The first command has had no effect.
    Failed(CommandError),
    /// A peer has relayed the commands to this node, which is not their home.
    Moved,
}

/// The result of one message.
enum Attempt {
    Answered(usize),
    Refused(CommandError),
    Failed(RelayFailure),
}

impl Shipment<'_> {
    pub(super) async fn place<'a>(
        &self,
        site: &'a Site,
        context: &mut Context<'_>,
    ) -> Placement<'a> {
        let deadline = Instant::now() + SEARCH_TIME;
        let mut admission = Admission::new(site);
        for &scope in scopes(context, self.first) {
            if let Some(placement) = self.pass(scope, &mut admission, context, deadline).await {
                return placement;
            }
            if admission.stays[scope as usize].is_none() {
                let fallbacks = &context.store.handle().metrics().redis_fallbacks;
                fallbacks.with_label_values::<&str>(&[]).inc();
            }
        }
        Placement::Here(admission)
    }

    /// Returns `None` if this node is the home of `scope`, or takes its place.
    async fn pass<'a>(
        &self,
        scope: Scope,
        admission: &mut Admission<'a>,
        context: &mut Context<'_>,
        deadline: Instant,
    ) -> Option<Placement<'a>> {
        let site = admission.site;
        let is_decision = self.first.decides() == Some(scope);
        let mut error = CommandError::NoHome;
        let mut pause = PAUSE_MIN;
        loop {
            self.hold_after_pause(site, context).await;
            match site.enter(scope, is_decision) {
                Ok(stay) => {
                    admission.stays[scope as usize] = Some(stay);
                    return None;
                }
                Err(route) if route != Route::HereSoon && context.relayed_in == Some(scope) => {
                    return Some(Placement::Moved);
                }
                Err(_) if context.port.shutdown.is_overdue() => {
                    return Some(Placement::Failed(error));
                }
                Err(Route::Fallback) => return None,
                Err(_) if Instant::now() >= deadline => {
                    return is_decision.then_some(Placement::Failed(error));
                }
                Err(Route::To(home)) => {
                    match self.send(site, scope, home, context).await {
                        Attempt::Answered(count) => return Some(Placement::Answered(count)),
                        Attempt::Failed(RelayFailure::Unanswered) if self.all.writes => {
                            return Some(Placement::InDoubt);
                        }
                        Attempt::Failed(_) => {}
                        Attempt::Refused(_) if !is_decision => {
                            admission.refused_by = Some((scope, home));
                            return None;
                        }
                        Attempt::Refused(refusal) if refusal.is_transient() => error = refusal,
                        Attempt::Refused(refusal) => return Some(Placement::Failed(refusal)),
                    }
                    sleep(pause).await;
                    pause = PAUSE_MAX.min(pause * 2);
                }
                Err(route) => {
                    let change = site.until(|homes, now| {
                        (homes.route(scope, is_decision, now) != route).then_some(())
                    });
                    let _ = Box::pin(timeout_at(deadline, change)).await;
                }
            }
        }
    }

    /// Lets the connection drop a write whose client has hung up during a pause of this process.
    async fn hold_after_pause(&self, site: &Site, context: &Context<'_>) {
        if self.all.writes && site.read(Homes::is_waking) {
            context.store.count_pause_refusal();
            sleep(PAUSE_MIN).await;
        }
    }

    async fn send(
        &self,
        site: &Site,
        scope: Scope,
        home: Address,
        context: &mut Context<'_>,
    ) -> Attempt {
        let bytes = self.requests.iter().map(|it| it.encoded_size_max()).sum();
        let Some(channel) = site
            .channel_to(home)
            .filter(|_| context.out.pin(bytes).is_ok())
        else {
            context.out.unpin();
            return Attempt::Failed(RelayFailure::NotTaken);
        };
        let head = RelayRequest {
            scope,
            client: context.client.to_relayed(context.out.is_resp3),
            history: context
                .port
                .metadata
                .export(self.all.decides().filter(|it| *it == scope)),
            transaction: self.is_transaction.then(|| context.watches.to_vec()),
        };
        if self.all.is_decision {
            site.scripting.share(&channel).await;
        }
        let result = tokio::select! {
            biased;
            result = channel.relay(self.encode(&head, bytes)) => result,
            () = context.port.shutdown.overdue() => Err(RelayFailure::Unanswered),
        };
        context.out.unpin();
        let attempt = match result {
            Ok(message) => self.receive(&head, &message.bytes, context),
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

    fn encode(&self, head: &RelayRequest, bytes: usize) -> Bytes {
        let mut message = encode_head(head, bytes);
        for request in &self.requests {
            request.encode(&mut message);
        }
        message.into()
    }

    /// Gives the connection and the node's metadata the effects of the answered commands.
    fn receive(&self, sent: &RelayRequest, message: &[u8], context: &mut Context) -> Attempt {
        let decoded = decode_head::<RelayResponse>(message);
        let Some((response, replies)) = decoded.filter(|it| it.0.answered <= self.requests.len())
        else {
            return Attempt::Failed(RelayFailure::Unanswered);
        };
        if response.answered == 0 && !self.requests.is_empty() {
            return match response.refusal {
                Some((code, text)) => Attempt::Refused(CommandError::of_home(&code, text)),
                None => Attempt::Failed(RelayFailure::NotTaken),
            };
        }
        let shared = &context.port.metadata;
        shared.advance(
            &sent.history.metadata,
            &response.metadata,
            &response.written,
            self.all.decides(),
        );
        if self.all.scope == Scope::Site {
            shared.add_written(&response.written);
        }
        context.caller.written.merge(&response.written);
        context.watches.adopt(response.watched);
        context.client.name = response.name;
        context.client.database =
            Database::new(response.database.into()).unwrap_or(context.client.database);
        context.out.append(replies);
        Attempt::Answered(response.answered)
    }
}

/// Gives the site's home this node's metadata. Without a home, the next command takes it along.
pub(super) async fn share_metadata(site: &Site, context: &mut Context<'_>) {
    let nothing = Shipment {
        requests: Vec::new(),
        is_transaction: false,
        first: Demand::LEAST,
        all: Demand::LEAST,
    };
    nothing.place(site, context).await;
}
