//! Runs commands on this node, whether its own client or a peer has sent them (ADR 51).
//!
//! [`Executor::execute`] is the only entry. It checks one command, a pipeline's run or a
//! transaction, takes the turn at its keys, and runs it. A script is one command, whose calls pass
//! [`Executor::call`] like those of a transaction.

pub(crate) mod command;
pub(crate) mod origin;
pub(crate) mod queue;
pub(crate) mod report;
pub(crate) mod route;
mod runs;
mod script;
pub(crate) mod transaction;
pub(crate) mod turns;

use std::sync::Arc;
use std::time::Duration;

use prometheus::IntCounter;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use self::command::Command;
use self::origin::Origin;
use self::queue::CommandQueue;
use self::runs::Run;
use self::transaction::Transaction;
use self::turns::{KeyTurns, Turn, TurnKind};
use super::commands::call::{Call, Outcome};
use super::commands::context::Context;
use super::commands::signature::Signature;
use super::commands::spec::Handler;
use super::commands::table::{self, Row};
use super::resp::error::{CommandError, CommandResult};
use super::resp::output::Output;
use super::state::PortState;
use super::state::client::ClientState;
use super::state::pace::Pace;
use super::state::watches::Watches;
use crate::core::id::{Address, Key};
use crate::metrics::Metrics;
use crate::service::{Caller, Router, SharedClient};

/// A command starts again for this long while its key changes, or while it finds no memory.
const REPEAT_TIME: Duration = Duration::from_secs(3);

/// The first pause of a command that finds no memory. Each further one is twice as long.
const ROOM_PAUSE: Duration = Duration::from_millis(2);

/// Creates the port's series, so that Prometheus sees their first increase.
pub(crate) fn start_series(metrics: &Metrics, port: u16) {
    metrics
        .redis_port
        .with_label_values::<&str>(&[])
        .set(port.into());
    metrics.redis_connections.with_label_values::<&str>(&[]);
    command_counters(metrics, false);
    for code in CommandError::CODES {
        metrics.redis_errors.with_label_values(&[code]);
    }
    for cause in ["missing", "lost"] {
        metrics.redis_skipped_writes.with_label_values(&[cause]);
    }
}

fn command_counters(metrics: &Metrics, has_site: bool) -> Vec<Option<IntCounter>> {
    let counter = |Row { spec, .. }| {
        let is_served = spec.refusal(has_site).is_none();
        is_served.then(|| {
            metrics
                .redis_commands
                .with_label_values(&[spec.signature.name])
        })
    };
    table::rows().map(counter).collect()
}

/// The replies that the output has gained.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Answered {
    /// The number of the queue's commands that are done. A transaction counts as its EXEC.
    pub(crate) count: usize,
    pub(crate) outcome: Outcome,
}

impl Answered {
    pub(crate) fn replies(count: usize) -> Self {
        Self {
            count,
            outcome: Outcome::Replied,
        }
    }
}

/// Names the node that should run commands which have had to wait for their turn, if any should.
pub(crate) type Diversion = fn(&Context, &[Command]) -> Option<Address>;

/// The result of [`Executor::execute`].
#[derive(Debug, Clone, Copy)]
pub(crate) enum Execution {
    Done(Answered),
    /// So many of the queue's commands have not run, because the [`Diversion`] names this node.
    Diverted(usize, Address),
}

/// The commands that share one turn.
#[derive(Debug, Clone, Copy)]
enum Unit<'u> {
    Command(&'u Command),
    Run(Run<'u>),
    /// With its EXEC.
    Transaction(&'u Transaction<'u>, &'u Command),
}

/// The state with which one thread runs commands.
#[derive(Debug)]
pub(crate) struct Executor {
    pub(crate) port: Arc<PortState>,
    pub(crate) store: SharedClient,
    /// The same with [`PortState::global_metadata`].
    pub(crate) global_store: SharedClient,
    /// The same with [`PortState::delegated_metadata`].
    pub(crate) delegated_store: SharedClient,
    turns: Arc<KeyTurns>,
    /// Those of the commands that this node serves.
    signatures: Vec<Signature>,
    /// The queue of the connections that have long work.
    long_work: Mutex<()>,
    /// One for each row of the table.
    counters: Vec<Option<IntCounter>>,
}

impl Executor {
    pub(crate) fn new(port: Arc<PortState>, turns: Arc<KeyTurns>, router: Router) -> Self {
        let mut store = SharedClient::new(router, port.metadata.clone());
        let has_site = port.site.is_some();
        if has_site {
            store.serve_site();
        }
        let served = table::rows().filter(|it| it.spec.refusal(has_site).is_none());
        Self {
            signatures: served.map(|it| it.spec.signature).collect(),
            long_work: Mutex::new(()),
            counters: command_counters(store.handle().metrics(), has_site),
            global_store: store.with_history(port.global_metadata.clone()),
            delegated_store: store.with_history(port.delegated_metadata.clone()),
            port,
            turns,
            store,
        }
    }

    /// Returns the context in which the commands of `client` run.
    pub(crate) fn new_context(&self, client: ClientState) -> Context<'_> {
        let port = &*self.port;
        Context {
            port,
            store: &self.store,
            signatures: &self.signatures,
            client,
            out: Output::new(&port.responses, port.limits.bodies_max_bytes),
            pace: Pace::new(&self.long_work),
            caller: Caller::default(),
            counts_lookups: false,
            watches: Watches::new(&port.bodies),
            script: None,
            subscriber: None,
        }
    }

    /// Runs the first commands of `queue`, and leaves them there. With a `transaction`, the first
    /// is its EXEC. An error concerns the first command, which has left no reply.
    pub(crate) async fn execute(
        &self,
        context: &mut Context<'_>,
        queue: &mut CommandQueue<'_>,
        transaction: Option<&Transaction<'_>>,
        origin: Origin<'_>,
        diversion: Diversion,
    ) -> CommandResult<Execution> {
        loop {
            let unit = match transaction {
                Some(transaction) => Unit::Transaction(transaction, queue.first()),
                None => Run::at_start_of(queue.together(), context)
                    .map_or(Unit::Command(queue.first()), Unit::Run),
            };
            let result = self.execute_unit(context, unit, origin, diversion).await;
            context.caller.pin = None;
            match (unit, result) {
                // One by one, the commands of a failed run get their own errors.
                (Unit::Run(run), Err(_) | Ok(Execution::Done(Answered { count: 0, .. }))) => {
                    queue.separate(run.commands.len());
                }
                (_, result) => return result,
            }
        }
    }

    async fn execute_unit(
        &self,
        context: &mut Context<'_>,
        unit: Unit<'_>,
        origin: Origin<'_>,
        diversion: Diversion,
    ) -> CommandResult<Execution> {
        let turn = self.take_turn(context, unit).await?;
        if turn.start().is_some() {
            let (count, commands) = match unit {
                Unit::Command(command) => (1, std::slice::from_ref(command)),
                Unit::Run(run) => (run.commands.len(), run.commands),
                Unit::Transaction(transaction, _) => (1, transaction.commands()),
            };
            if let Some(node) = diversion(context, commands) {
                return Ok(Execution::Diverted(count, node));
            }
        }
        let outcome = match unit {
            Unit::Command(command) => self.call(context, command, true).await?,
            Unit::Run(run) => {
                return Box::pin(run.execute(self, context))
                    .await
                    .map(|count| Execution::Done(Answered::replies(count)));
            }
            Unit::Transaction(transaction, _) => {
                Box::pin(transaction.execute(self, context, origin)).await?
            }
        };
        Ok(Execution::Done(Answered { count: 1, outcome }))
    }

    /// Checks that the client may run `unit`, and waits for the turn at its keys.
    async fn take_turn(
        &self,
        context: &mut Context<'_>,
        unit: Unit<'_>,
    ) -> CommandResult<Turn<'_>> {
        let turns = &self.turns;
        let (keys, is_exclusive) = match unit {
            Unit::Command(command) => {
                command.check(context).await?;
                (turns.hashes(&command.keys), command.is_exclusive(context))
            }
            Unit::Run(run) => {
                for command in run.commands {
                    command.check(context).await?;
                }
                (turns.hashes(run.keys()), run.is_exclusive(context))
            }
            Unit::Transaction(transaction, exec) => {
                self.count(exec);
                (turns.hashes(transaction.keys(&context.watches)?), true)
            }
        };
        let kind = if is_exclusive {
            TurnKind::Exclusive
        } else {
            TurnKind::Shared
        };
        self.await_turn(turns.join(keys, kind)).await
    }

    /// Waits for a turn at `keys` that only the other commands for `owner` share.
    pub(crate) async fn share_turn(
        &self,
        keys: impl Iterator<Item = &Key>,
        owner: Address,
    ) -> CommandResult<Turn<'_>> {
        self.await_turn(
            self.turns
                .join(self.turns.hashes(keys), TurnKind::DelegatedTo(owner)),
        )
        .await
    }

    async fn await_turn<'t>(&self, turn: Turn<'t>) -> CommandResult<Turn<'t>> {
        if let Some(start) = turn.start() {
            let wait = Box::pin(timeout(self.port.client_timeout(), start));
            wait.await.map_err(|_| CommandError::NoTurn)?;
        }
        Ok(turn)
    }

    /// Calls the function of a checked command whose turn has begun, and again while its key
    /// changes or it finds no memory. After an error, it has left no reply.
    async fn call(
        &self,
        context: &mut Context<'_>,
        command: &Command,
        may_wait: bool,
    ) -> CommandResult<Outcome> {
        self.count(command);
        let call = Call {
            may_wait,
            ..command.call(context)
        };
        context.counts_lookups = command.spec().counts_lookups(command.usage);
        let start = context.out.mark();
        let mut repeats = Repeats::default();
        loop {
            let result = match command.spec().handler {
                Handler::Awaited(function) => function(context, call).await,
                Handler::Immediate(function) => function(context, call).map(Outcome::from),
                Handler::Ask(parse) => Box::pin(parse(call)?.ask(context, call.key()))
                    .await
                    .map(Outcome::from),
                Handler::Edit(edit) => Box::pin(edit.run(context, call)).await.map(Outcome::from),
                Handler::Evaluate(usage) => {
                    Box::pin(script::evaluate(self, context, command, usage)).await
                }
                // Only UNWATCH gets here, in a transaction, whose watches end anyway.
                Handler::Session(_) => {
                    context.out.ok();
                    Ok(Outcome::Replied)
                }
                Handler::Refused(reason) => Err(CommandError::unsupported(reason)),
            };
            let Err(error) = result else {
                return result;
            };
            context.out.rewind(start);
            Box::pin(repeats.pause(error)).await?;
        }
    }

    pub(crate) fn count(&self, command: &Command) {
        if let Some(counter) = &self.counters[command.row.number] {
            counter.inc();
        }
    }
}

/// The attempts of one command.
#[derive(Debug, Default)]
struct Repeats {
    /// `None` until the first failure.
    deadline: Option<Instant>,
    pauses: u32,
}

impl Repeats {
    /// Waits for the next attempt, or fails if there is none.
    async fn pause(&mut self, error: CommandError) -> CommandResult {
        if !matches!(error, CommandError::Changed | CommandError::NoRoom) {
            return Err(error);
        }
        let now = Instant::now();
        let pause = ROOM_PAUSE * (1 << self.pauses);
        if now + pause >= *self.deadline.get_or_insert(now + REPEAT_TIME) {
            return Err(CommandError::Persistent(error.into()));
        }
        if error == CommandError::NoRoom {
            // Commands that have displaced each other must not start again together.
            sleep(pause.mul_f64(rand::random_range(0.5..1.0))).await;
            self.pauses += 1;
        }
        Ok(())
    }
}
