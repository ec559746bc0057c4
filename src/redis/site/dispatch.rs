//! Runs the next commands here, or has their home run them. They may come from a client of this
//! node or from a peer.
//!
//! The function [`dispatch`] is the one loop that repeats a command, until it is answered or fails.
//! Before each attempt, it looks up the command's home again, because an election may have replaced
//! that node.
//!
//! Invariant: a write is sent again only if it has certainly not run.

use tokio::time::sleep;

use super::relay::OutgoingRelay;
use super::retries::{self, PAUSE_MIN, Retries, Setback};
use super::{accession, delegation, replies};
use crate::core::redis::home::Place;
use crate::core::request::ClientRefusal;
use crate::core::roles::KeyHome;
use crate::redis::commands::call::Outcome;
use crate::redis::commands::context::Context;
use crate::redis::commands::reasons;
use crate::redis::commands::spec::Flags;
use crate::redis::exec::origin::Origin;
use crate::redis::exec::queue::CommandQueue;
use crate::redis::exec::route::Route;
use crate::redis::exec::seating::GroupScripts;
use crate::redis::exec::transaction::Transaction;
use crate::redis::exec::{Answered, Diversion, Execution, Executor, room};
use crate::redis::resp::error::{CommandError, CommandResult, LONG_SPAN};
use crate::service::site::HomePermit;

/// Answers the first commands of `queue`, and removes them from it. If `transaction` is `Some`, the
/// first command is its EXEC. After an error, the first command is still queued, and has no reply.
/// If a peer has relayed the commands here although this node is not their home, none is answered.
pub(crate) async fn dispatch<'e>(
    executor: &'e Executor,
    context: &mut Context<'e>,
    queue: &mut CommandQueue<'_>,
    transaction: Option<&Transaction<'_>>,
    origin: Origin<'_>,
) -> CommandResult<Answered> {
    let mut run = Dispatch {
        executor,
        context,
        queue,
        transaction,
        origin,
        retries: Retries::default(),
    };
    // The credit of a delegated transaction is its home's decision.
    run.context.has_job_credit &= matches!(origin, Origin::Home);
    loop {
        let result = match run.retries.first_place.take() {
            None => run.attempt().await,
            Some(place) => Box::pin(retries::lead(place, run.attempt())).await,
        };
        match result {
            Ok(answered) => {
                run.queue.advance(answered.count);
                return Ok(answered);
            }
            Err(Setback::Failed(error)) if !error.is_transient() => return Err(error),
            Err(Setback::InDoubt(count)) => run.queue.doubt(count),
            Err(Setback::Separated) => {}
            Err(setback) => {
                let _ = Box::pin(replies::settle(run.context)).await;
                Box::pin(run.retries.wait(run.context, setback, origin)).await?;
            }
        }
    }
}

/// Sends this node's causal metadata to the site's home. Without a home, the next command carries
/// it.
pub(super) async fn share_metadata(context: &mut Context<'_>) {
    let site = &context.port.site.handle;
    let mut retries = Retries::default();
    while site.read(|view, now| view.homes.has_home(now)) && retries.check_time(context).is_ok() {
        let result = match site.read(|view, now| Route::LEAST.place(view, now)) {
            Place::Home(home) => OutgoingRelay::METADATA.to_home(home, context).await,
            Place::Wait => Err(Setback::NoHome(Route::LEAST)),
            _ => return,
        };
        let Err(setback @ (Setback::NoHome(_) | Setback::Declined(_))) = result else {
            return;
        };
        let _ = retries.wait(context, setback, Origin::Peer).await;
    }
}

/// One call of [`dispatch`].
struct Dispatch<'d, 'e, 'q> {
    executor: &'e Executor,
    context: &'d mut Context<'e>,
    queue: &'d mut CommandQueue<'q>,
    transaction: Option<&'d Transaction<'d>>,
    origin: Origin<'d>,
    retries: Retries<'e>,
}

type Attempt = Result<Answered, Setback>;

impl Dispatch<'_, '_, '_> {
    async fn attempt(&mut self) -> Attempt {
        let port = self.context.port;
        // A command has no route if it only concerns the connection, or will be refused.
        let route = match self.transaction {
            Some(transaction) => transaction.route(self.context),
            None => (self.queue.first().route).filter(|_| !self.context.only_listens()),
        };
        let is_delegated = matches!(self.origin, Origin::Home);
        if route.is_some_and(|it| it.writes) {
            self.check_write(is_delegated)?;
        }
        let is_for_successor = port.shutdown.is_finishing_groups() && self.has_long_script();
        if is_for_successor || self.queue.first().has(Flags::TIMES_OUT) {
            let _ = Box::pin(replies::settle(self.context)).await;
        }
        if is_for_successor {
            Box::pin(port.shutdown.handed_over()).await;
        }
        self.context.key_home = route.map_or(KeyHome::Site, |it| it.home);
        let placed = route.filter(|_| !is_delegated).map(|route| {
            (port.site.handle)
                .read(|view, now| (route, route.place(view, now), view.permit.clone()))
        });
        match placed {
            None | Some((_, Place::Here, _)) if is_for_successor => {
                Err(CommandError::Service(ClientRefusal::Stopping.into()).into())
            }
            None => {
                let answered = self.execute(route).await?;
                if answered.outcome == Outcome::AdoptedMetadata {
                    Box::pin(share_metadata(self.context)).await;
                }
                Ok(answered)
            }
            Some((route, Place::Here, Some(permit))) => {
                replies::begin(self.context, permit).await;
                let answered = self.execute_at_home(route).await;
                replies::end(self.context);
                answered
            }
            Some((route, place, permit)) => Box::pin(self.relay(route, place, permit)).await,
        }
    }

    /// Fails for a write that may have run already, or that must wait for this home's long span.
    ///
    /// A delegated write does not wait here, because it holds key locks at its home. It waits in
    /// the write gate instead, which lets it through if the span's script needs one of its keys.
    fn check_write(&mut self, is_delegated: bool) -> CommandResult {
        let context = &mut *self.context;
        if self.queue.has_doubts() {
            // A SELECT in the transaction takes effect even so, because the client assumes that its
            // connection has switched databases.
            if let Some(transaction) = self.transaction {
                context.client.database = transaction.database;
            }
            return Err(CommandError::Unanswered);
        }
        let must_wait = !is_delegated
            && context.store.handle().is_in_long_span()
            && context.port.site.handle.view.get().term.is_some();
        if must_wait { Err(LONG_SPAN) } else { Ok(()) }
    }

    /// True if the commands have a script whose last run was slow, and so could outlast a stop.
    fn has_long_script(&self) -> bool {
        let first = std::slice::from_ref(self.queue.first());
        let commands = self.transaction.map_or(first, Transaction::commands);
        let scripts = GroupScripts::of(commands, self.context);
        scripts.habit(self.context).was_slow
    }

    /// Sends the commands to `place`. A handover waits for the response if this node has a
    /// `permit`.
    async fn relay(&mut self, route: Route, place: Place, permit: Option<HomePermit>) -> Attempt {
        let context = &mut *self.context;
        let _ = replies::settle(context).await;
        context.client.check_token(context.port)?;
        let home = match (place, self.origin) {
            (Place::OutOfReach, _) => Err(CommandError::QueueOutOfReach)?,
            (Place::NoGlobalSite, _) => Err(CommandError::unsupported(reasons::NO_GLOBAL_SITE))?,
            (Place::Disputed(peer), _) => Err(CommandError::unsupported(reasons::disputed(peer)))?,
            (Place::OldPeer(peer), _) => Err(CommandError::OldPeer(peer))?,
            // Only the client's node waits, because only it can tell whether the client stays.
            (Place::Home(_) | Place::Wait | Place::Here, Origin::Peer) | (_, Origin::OtherSite) => {
                return Ok(Answered::replies(0));
            }
            (Place::Home(home) | Place::OtherSite(home), _) => Some(home),
            (Place::Wait | Place::Here, _) => None,
        };
        self.retries.check_time(context)?;
        let home = home.ok_or(Setback::NoHome(route))?;
        // Under memory pressure, commands go one at a time, so that few replies arrive at once.
        if self.queue.together().len() > 1 && context.port.responses.has_spare_room() {
            self.queue.look_further(context).await;
        } else {
            self.queue.separate(1);
        }
        let request = OutgoingRelay::new(self.queue.together(), self.transaction, route);
        // The client of a write may have given up during a pause of this process.
        let site = &context.port.site.handle;
        if request.route.writes && site.read(|view, now| view.homes.pauses.is_waking(now)) {
            sleep(PAUSE_MIN).await;
            retries::check_client(context).await;
        }
        let count = match (place, permit) {
            (Place::OtherSite(_), _permit) => request.to_other_site(home, context).await,
            _ => request.to_home(home, context).await,
        };
        count.map(Answered::replies)
    }

    /// Runs the commands under the caller's permit, and holds their replies if they may not leave
    /// yet.
    async fn execute_at_home(&mut self, route: Route) -> Attempt {
        let site = &self.context.port.site;
        let is_assigned =
            route.home == KeyHome::Global || route.is_decision && route.home != KeyHome::Site;
        if is_assigned && let Some(writes) = site.stand_ins.unadopted(&site.handle) {
            let adopted = Box::pin(site.stand_ins.adopt(writes, self.context.store)).await;
            adopted.map_err(CommandError::from)?;
            retries::check_client(self.context).await;
        }
        if is_assigned
            && route.is_decision
            && let Some(moves) = site.stand_ins.unprepared_moves(&site.handle)
        {
            let prepared = Box::pin(accession::prepare_moved_keys(self.executor, moves)).await;
            prepared.map_err(CommandError::from)?;
            retries::check_client(self.context).await;
        }
        let stands_in = is_assigned && site.stands_in_for(route.home);
        if stands_in && route.is_decision {
            let prepared = Box::pin(accession::prepare_takeover(self.executor)).await;
            prepared.map_err(CommandError::from)?;
            retries::check_client(self.context).await;
        }
        if let Some(transaction) = self.transaction.filter(|_| !self.context.has_job_credit) {
            self.context.has_job_credit =
                room::pay_for_record(self.context, transaction.commands());
        }
        let is_first = !self.context.held.is_pending();
        let start = self.context.out.offset();
        let result = self.execute(Some(route)).await;
        let context = &mut *self.context;
        if route.writes && result.is_ok() && self.queue.first().blocking().is_some() {
            site.job_credit.earn(context.out.after(start).len());
        }
        if stands_in && route.writes {
            site.stand_ins.record(&context.caller.written);
        }
        // The caller inspects an error or the reply of a blocking command at once, and a read can
        // be repeated only while it is still queued.
        let is_repeatable = !route.writes && is_first && self.transaction.is_none();
        match &result {
            _ if replies::may_leave(context) => {}
            Ok(answered) if !is_repeatable && self.queue.first().blocking().is_none() => {
                let range = start..context.out.offset();
                context.held.push(range, answered.count, route.writes);
            }
            Err(setback) if !matches!(setback, Setback::Failed(it) if it.is_ordinary()) => {}
            _ if Box::pin(replies::settle(context)).await.is_ok() => {}
            _ => {
                context.out.split_off(start);
                let doubt = route.writes.then_some(CommandError::Unconfirmed);
                return Err(doubt.unwrap_or(CommandError::Delayed).into());
            }
        }
        result
    }

    /// Runs the commands here, or has an owner of their keys run them.
    async fn execute(&mut self, route: Option<Route>) -> Attempt {
        let diversion: Diversion = match self.origin {
            Origin::Home => |_, _, _| None,
            _ if !self.retries.may_delegate() => |_, _, _| None,
            _ => delegation::owner_for,
        };
        let executor = self.executor;
        let transaction = self.transaction;
        let context = &mut *self.context;
        match (executor.execute(context, self.queue, transaction, self.origin, diversion)).await? {
            Execution::Done(answered) => Ok(answered),
            Execution::Separated => Err(Setback::Separated),
            Execution::Diverted(count, owner, cause) => {
                let commands = &self.queue.together()[..count];
                let route = route.unwrap_or(Route::LEAST);
                let request = OutgoingRelay::new(commands, transaction, route);
                let delegation = delegation::delegate(executor, context, &request, owner, cause);
                Box::pin(delegation).await.map(Answered::replies)
            }
        }
    }
}
