//! The commands between MULTI and EXEC.
//!
//! They run in order, in one turn at all their keys, and at one pinned time. They are not atomic:
//! after a failure that Redis would not have had, the earlier commands stay applied, and the later
//! ones are skipped.

use super::call::Context;
use super::commands::watch;
use super::demand::Demand;
use super::error::{CommandError, CommandResult};
use super::executor::{self, Checked, Executor};
use super::input::FREE_WEIGHT;
use super::names::Database;
use super::output::Aggregate;
use super::port::Port;
use super::relay::Admission;
use super::request::{Request, is_word};
use super::signature::Usage;
use super::site::Site;
use super::turns::{KeyHash, Turn};
use super::watches::Watches;
use crate::budget::Reservation;
use crate::core::write::boxes::integer;

/// The memory of a queued command beyond its own weight, including a short reply.
const COMMAND_WEIGHT: usize = 128;

#[derive(Debug)]
pub(super) struct Transaction<'a> {
    /// `None` once a command was refused. EXEC then runs nothing.
    queue: Option<Queue<'a>>,
    /// The database of the next command, which a queued SELECT changes.
    pub(super) database: Database,
}

#[derive(Debug)]
struct Queue<'a> {
    requests: Vec<Request>,
    keys: Vec<KeyHash>,
    demand: Demand,
    weight: usize,
    room: Reservation<'a>,
}

impl<'a> Transaction<'a> {
    pub(super) fn new(port: &'a Port, database: Database) -> Self {
        let queue = Queue {
            requests: Vec::new(),
            keys: Vec::new(),
            demand: Demand::LEAST,
            weight: 0,
            room: port.bodies.reservation(),
        };
        Self {
            queue: Some(queue),
            database,
        }
    }

    pub(super) fn abort(&mut self) {
        self.queue = None;
    }

    /// True if the commands take memory from other clients.
    pub(super) fn holds_budget(&self) -> bool {
        self.queue
            .as_ref()
            .is_some_and(|it| it.weight > FREE_WEIGHT)
    }

    pub(super) fn requests(&self) -> &[Request] {
        self.queue.as_ref().map_or(&[], |it| &it.requests)
    }

    /// Returns `None` if EXEC will run nothing.
    pub(super) fn demand(&self, site: &Site, watches: &Watches) -> Option<Demand> {
        let queue = self.queue.as_ref().filter(|_| !watches.is_refused)?;
        Some(queue.demand.join(Demand {
            scope: site.scope_of(watches.keys()),
            is_decision: !watches.is_empty(),
            writes: false,
        }))
    }

    pub(super) fn push(
        &mut self,
        request: &Request,
        checked: &Checked,
        port: &Port,
    ) -> CommandResult {
        if is_word(request.argument(0), "SELECT") {
            self.database = integer(request.argument(1))
                .and_then(Database::new)
                .unwrap_or(self.database);
        }
        let Some(queue) = &mut self.queue else {
            return Ok(());
        };
        if let Some(site) = &port.site {
            if matches!(checked.usage, Usage::Login | Usage::Subscription) {
                return Err(CommandError::unsupported(
                    "a transaction runs at the site's home; log in or subscribe before MULTI",
                ));
            }
            queue.demand = queue
                .demand
                .join(Demand::new(site.scope_of(&checked.keys), checked.usage));
        }
        queue.keys.extend(port.turns.hashes(&checked.keys));
        queue.weight += request.weight() + COMMAND_WEIGHT;
        let limit = FREE_WEIGHT.max(port.limits.bodies_max_bytes / 2);
        let items_max = port.request_limits().arguments;
        if queue.weight > limit || queue.keys.len().max(queue.requests.len() + 1) > items_max {
            return Err(CommandError::unsupported(format!(
                "the transaction exceeds {items_max} commands or keys, or {limit} bytes of memory; use a pipeline without MULTI"
            )));
        }
        let reserved = queue.room.resize(queue.weight.saturating_sub(FREE_WEIGHT));
        reserved.map_err(|_| CommandError::NoRoom)?;
        // The copy has no spare capacity.
        queue.requests.push(request.clone());
        Ok(())
    }

    /// Takes the turn, and begins the reply. Returns `None` if a watched key has changed.
    pub(super) async fn start(
        self,
        context: &mut Context<'a>,
    ) -> CommandResult<Option<Execution<'a>>> {
        if context.watches.is_refused {
            return Err(CommandError::Unwatched);
        }
        let mut queue = self.queue.ok_or(CommandError::Aborted)?;
        queue
            .keys
            .extend(context.port.turns.hashes(context.watches.keys()));
        let turn = executor::take_turn(context.port, queue.keys, true).await?;
        let watched = context.watches.to_vec();
        if queue.requests.len() + watched.len() > 1 {
            context.pin_time().await?;
        }
        if !watch::are_unchanged(context, &watched).await? {
            context.out.null_array();
            return Ok(None);
        }
        context.out.begin(Aggregate::Array, queue.requests.len());
        context.is_in_transaction = true;
        Ok(Some(Execution {
            requests: queue.requests.into_iter(),
            has_stopped: false,
            admission: None,
            _turn: turn,
            _room: queue.room,
        }))
    }
}

/// A running EXEC. It advances one command at a time, so that its results can leave meanwhile.
#[derive(Debug)]
pub(super) struct Execution<'a> {
    requests: std::vec::IntoIter<Request>,
    has_stopped: bool,
    /// `None` without a site.
    pub(super) admission: Option<Admission<'a>>,
    _turn: Turn<'a>,
    _room: Reservation<'a>,
}

impl Execution<'_> {
    /// Runs the next command. Returns false if none was left.
    pub(super) async fn step(&mut self, executor: &Executor, context: &mut Context<'_>) -> bool {
        let Some(request) = self.requests.next() else {
            context.is_in_transaction = false;
            context.caller.pin = None;
            if let Some(admission) = self.admission.take().filter(|_| !self.has_stopped) {
                admission.succeed();
            }
            return false;
        };
        // The token may have changed since the command was queued.
        let result = match executor::check(context, &request, context.client.database).await {
            // The client relies on its connection's database, even after a failure.
            Ok(_) if self.has_stopped && !is_word(request.argument(0), "SELECT") => {
                Err(CommandError::Skipped)
            }
            Ok(checked) => executor.run(context, &request, &checked).await,
            Err(error) => Err(error),
        };
        if let Err(error) = result {
            if !self.has_stopped && !context.has_had_effect() && context.hand_back(&error) {
                return false;
            }
            self.has_stopped |= !error.is_ordinary();
            executor::report(context, Some(&request), error);
        }
        true
    }
}
