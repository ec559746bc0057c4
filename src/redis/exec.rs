//! Runs commands on this node, whether its own client or a peer has sent them (ADR 51).
//!
//! [`Executor::execute`] is the only entry. It checks one command, a *run* (consecutive commands of
//! a pipeline) or a transaction, takes the locks on its keys, and executes it. A script is one
//! command, whose calls go through [`Executor::call`] like the commands of a transaction. A script
//! or a transaction runs as a [`group`], whose writes are stored and applied together.
//!
//! Nothing here repeats a command: one that has had no effect returns its error to `dispatch`.

mod carried_expiry;
pub(crate) mod command;
mod group;
pub(crate) mod key_locks;
mod listed;
pub(crate) mod origin;
pub(crate) mod queue;
pub(crate) mod report;
pub(crate) mod room;
pub(crate) mod route;
mod runs;
pub(crate) mod script;
pub(crate) mod seating;
mod step_retry;
pub(crate) mod transaction;

use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use prometheus::{Histogram, IntCounter};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use self::command::Command;
use self::group::GroupRun;
use self::key_locks::{KeyLockGuard, KeyLockKind, KeyLocks};
use self::origin::Origin;
use self::queue::CommandQueue;
use self::runs::Run;
use self::step_retry::StepRetry;
use self::transaction::Transaction;
use super::commands::call::{Call, Outcome};
use super::commands::context::{Context, NextExpiry};
use super::commands::increments;
use super::commands::ops::string_edit;
use super::commands::signature::Signature;
use super::commands::spec::Handler;
use super::commands::table::{self, Row};
use super::resp::error::{CommandError, CommandResult, LONG_SPAN};
use super::resp::output::Output;
use super::state::PortState;
use super::state::client::ClientState;
use super::state::held::HeldReplies;
use super::state::pace::Pace;
use super::state::read_keys::ReadKeys;
use super::state::usage::Usage;
use super::state::watches::Watches;
use crate::core::Millis;
use crate::core::id::{Address, Key, ShardId};
use crate::core::roles::KeyHome;
use crate::metrics::{Metrics, Unlabelled};
use crate::service::{Caller, NodeSession, Router, StepCause};

/// After so long a wait for a key, the command's client may have timed out and sent it again.
const LONG_WAIT_MS: Millis = 500;

/// Creates the Redis port's metric series, so that Prometheus sees their first increase.
pub(crate) fn start_series(metrics: &Metrics, port: u16) {
    metrics.redis_port.series().set(port.into());
    metrics.redis_connections.series();
    metrics.redis_slow_commands.series();
    command_counters(metrics);
    for code in CommandError::CODES {
        metrics.redis_errors.with_label_values(&[code]);
    }
    for cause in StepCause::ALL {
        metrics
            .redis_stepwise_groups
            .with_label_values(&[cause.label()]);
    }
    for cause in ["missing", "lost"] {
        metrics.redis_skipped_writes.with_label_values(&[cause]);
    }
}

fn command_counters(metrics: &Metrics) -> Vec<Option<IntCounter>> {
    let counter = |Row { spec, .. }| {
        let is_served = spec.refusal().is_none();
        is_served.then(|| {
            metrics
                .redis_commands
                .with_label_values(&[spec.signature.name])
        })
    };
    table::rows().map(counter).collect()
}

/// The result of running the first commands of a queue. Their replies have been written to the
/// output buffer.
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

/// The reason to delegate commands to an owner of their keys, instead of running them here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DiversionCause {
    /// The commands would have to queue for their key locks on this node.
    Queued,
    /// The commands must be applied atomically, and all their keys are in the given shard, which
    /// this node does not own.
    Group(ShardId),
}

/// A function that returns the owner to which commands should be delegated, or `None` to run them
/// on this node.
pub(crate) type Diversion = fn(&Context, &[Command], DiversionCause) -> Option<Address>;

/// The result of [`Executor::execute`].
#[derive(Debug, Clone, Copy)]
pub(crate) enum Execution {
    Done(Answered),
    /// This many of the queue's commands have not run, because the [`Diversion`] has chosen the
    /// owner at this address for them.
    Diverted(usize, Address, DiversionCause),
    /// A batch has failed without an effect. Its commands will run one by one, so that each gets
    /// its own error.
    Separated,
}

/// The commands that run under one acquisition of key locks.
#[derive(Debug, Clone, Copy)]
enum Unit<'u> {
    /// A single command. The second field is the next command of the same pipeline, which may be an
    /// EXPIRE that can be merged into the same write.
    Command(&'u Command, Option<&'u Command>),
    Run(Run<'u>),
    /// A transaction, and its EXEC command.
    Transaction(&'u Transaction<'u>, &'u Command),
}

impl<'u> Unit<'u> {
    fn commands(self) -> &'u [Command] {
        match self {
            Self::Command(command, _) => std::slice::from_ref(command),
            Self::Run(run) => run.commands,
            Self::Transaction(transaction, _) => transaction.commands(),
        }
    }

    /// Returns the keys to lock. For a transaction, they include the watched keys.
    fn keys(self, context: &'u Context) -> impl Iterator<Item = &'u Key> {
        let watched = context
            .watches
            .keys()
            .take_while(move |_| matches!(self, Self::Transaction(..)));
        self.commands()
            .iter()
            .flat_map(|it| &it.keys)
            .chain(watched)
    }

    fn is_group(self, context: &Context) -> bool {
        match (self, self.commands()) {
            (Self::Run(_), _) => false,
            (Self::Transaction(..), _) if !context.watches.is_empty() => true,
            (_, [command]) => command.is_group(context),
            (_, commands) => !commands.is_empty(),
        }
    }
}

/// Whether a command runs alone, or as part of a transaction, a script or another group.
#[derive(Clone, Copy)]
enum Within<'r> {
    /// The command runs alone, and [may wait](Call::may_wait).
    Nothing,
    /// The command is a step of a transaction or a script, and is not a script itself.
    Steps,
    Group(&'r GroupRun<'r>),
}

/// Runs commands on one thread. It holds that thread's access to the store, and its metrics.
#[derive(Debug)]
pub(crate) struct Executor {
    pub(crate) port: Arc<PortState>,
    pub(crate) store: NodeSession,

    pub(crate) key_locks: Arc<KeyLocks>,
    /// The signatures of the commands that this node serves.
    signatures: Vec<Signature>,
    /// The mutex at which this thread's connections queue between the steps of long work (see
    /// [`Pace`]).
    long_work: Mutex<()>,
    /// The call counter for each row of the command table; `None` for a refused command.
    counters: Vec<Option<IntCounter>>,
    /// The latency metrics for each row of the command table. A histogram has many series, so only
    /// a command's first use creates the histogram.
    latencies: Vec<OnceCell<(Histogram, IntCounter)>>,
}

impl Executor {
    pub(crate) fn new(port: Arc<PortState>, key_locks: Arc<KeyLocks>, router: Router) -> Self {
        let store = NodeSession::new(router, port.metadata.clone());
        let served = table::rows().filter(|it| it.spec.refusal().is_none());
        Self {
            signatures: served.map(|it| it.spec.signature).collect(),
            long_work: Mutex::new(()),
            counters: command_counters(store.handle().metrics()),
            latencies: table::rows().map(|_| OnceCell::new()).collect(),

            port,
            key_locks,
            store,
        }
    }

    /// Returns the context in which the commands of `client` run.
    pub(crate) fn new_context(&self, client: ClientState) -> Context<'_> {
        let port = &*self.port;
        let caller = Caller::default();
        let must_finish = caller.must_finish.clone();
        Context {
            port,
            store: &self.store,
            signatures: &self.signatures,
            client,
            out: Output::new(&port.responses, port.limits.bodies_max_bytes, must_finish),
            pace: Pace::new(&self.long_work),
            caller,
            key_home: KeyHome::Site,
            has_job_credit: false,
            counts_lookups: false,
            watches: Watches::new(&port.bodies),
            read_keys: ReadKeys::default(),
            script: None,
            listings: None,
            subscriber: None,
            messages: None,
            home: None,
            next_expiry: NextExpiry::None,
            held: HeldReplies::default(),
            was_delayed: Rc::default(),
        }
    }

    /// Returns a context for the node's own work.
    pub(crate) fn context_without_client(&self) -> Context<'_> {
        self.new_context(ClientState::new(&self.port, ([0, 0, 0, 0], 0).into()))
    }

    /// Runs the first commands of `queue`, but does not remove them. If `transaction` is `Some`,
    /// the first command is that transaction's EXEC. An error belongs to the first command, and no
    /// reply has been written for that command.
    pub(crate) async fn execute(
        &self,
        context: &mut Context<'_>,
        queue: &mut CommandQueue<'_>,
        transaction: Option<&Transaction<'_>>,
        origin: Origin<'_>,
        diversion: Diversion,
    ) -> CommandResult<Execution> {
        let unit = match transaction {
            Some(transaction) => Unit::Transaction(transaction, queue.first()),
            None => Run::at_start_of(queue.together(), context).map_or(
                Unit::Command(queue.first(), queue.together().get(1)),
                Unit::Run,
            ),
        };
        context.caller.may_start_again = true;
        let result = self.execute_unit(context, unit, origin, diversion).await;
        context.caller.may_start_again = false;
        context.caller.pin = None;
        match (unit, result) {
            (Unit::Run(run), Err(_) | Ok(Execution::Done(Answered { count: 0, .. }))) => {
                queue.separate(run.commands.len());
                Ok(Execution::Separated)
            }
            (_, result) => result,
        }
    }

    async fn execute_unit(
        &self,
        context: &mut Context<'_>,
        unit: Unit<'_>,
        origin: Origin<'_>,
        diversion: Diversion,
    ) -> CommandResult<Execution> {
        match unit {
            Unit::Transaction(transaction, exec) => transaction
                .check(context)
                .inspect_err(|_| self.count(exec))?,
            Unit::Command(..) | Unit::Run(_) => {
                for command in unit.commands() {
                    command.check(context).await?;
                }
            }
        }
        for command in unit.commands() {
            command.check_replicas(context)?;
        }
        if unit.is_group(context) {
            return Box::pin(group::execute(self, context, unit, origin, diversion)).await;
        }
        let key_lock = self.join_key_lock(context, unit);
        // A transaction gets here only if it has one command. The count below is then 1, and stands
        // for the transaction's EXEC.
        let divert = |key_lock: &KeyLockGuard| {
            let node = key_lock
                .start()
                .and_then(|_| diversion(context, unit.commands(), DiversionCause::Queued))?;
            Some(Execution::Diverted(
                unit.commands().len(),
                node,
                DiversionCause::Queued,
            ))
        };
        if let Some(elsewhere) = divert(&key_lock) {
            return Ok(elsewhere);
        }
        self.await_key_lock(&key_lock).await?;
        // The check is repeated after the wait. The commands that held the lock may have found out
        // that the key's owner is far away, which makes delegating worthwhile.
        if let Some(elsewhere) = divert(&key_lock) {
            return Ok(elsewhere);
        }
        let single = |outcome| Answered { count: 1, outcome };
        let result = match unit {
            Unit::Command(command, next) => {
                let result = carried_expiry::call(self, context, command, next, Within::Nothing);
                result.await.map(|(outcome, has_carried)| Answered {
                    count: 1 + usize::from(has_carried),
                    outcome,
                })
            }
            Unit::Run(run) => Box::pin(run.execute(self, context))
                .await
                .map(Answered::replies),
            Unit::Transaction(transaction, exec) => {
                self.count(exec);
                Box::pin(transaction.execute(self, context, origin, None))
                    .await
                    .map(single)
            }
        };
        result.map(Execution::Done)
    }

    fn join_key_lock(&self, context: &Context, unit: Unit) -> KeyLockGuard<'_> {
        let key_locks = &self.key_locks;
        let (keys, is_exclusive) = match unit {
            Unit::Command(command, _) => (
                key_locks.hashes(&command.keys),
                command.is_exclusive(context),
            ),
            Unit::Run(run) => (key_locks.hashes(run.keys()), run.is_exclusive(context)),
            Unit::Transaction(..) => (key_locks.hashes(unit.keys(context)), true),
        };
        let kind = if is_exclusive {
            KeyLockKind::Exclusive
        } else {
            KeyLockKind::Shared
        };
        key_locks.join(keys, kind)
    }

    /// Takes this node's key locks for commands that it delegates to another node.
    pub(crate) async fn take_key_lock(
        &self,
        keys: impl Iterator<Item = &Key>,
        kind: KeyLockKind,
    ) -> CommandResult<KeyLockGuard<'_>> {
        let key_lock = self.key_locks.join(self.key_locks.hashes(keys), kind);
        self.await_key_lock(&key_lock).await?;
        Ok(key_lock)
    }

    /// Waits until the key locks are granted, and until no script holds any of the keys as an
    /// undeclared key (one outside its `KEYS`).
    ///
    /// After a long wait behind a script or transaction, the command gives its locks up and is
    /// dispatched again. Only its client's node can tell whether that client has given up.
    async fn await_key_lock(&self, key_lock: &KeyLockGuard<'_>) -> CommandResult {
        let uptime = &self.port.uptime;
        let mut began_at = None;
        if let Some(start) = key_lock.start() {
            began_at = Some(uptime.now());
            let wait = Box::pin(timeout(self.port.client_timeout(), start));
            wait.await.map_err(|_| CommandError::NoKeyLock)?;
        }
        if !key_lock.try_resume() {
            began_at.get_or_insert_with(|| uptime.now());
            Box::pin(key_lock.resume()).await;
        }
        let long_groups = &self.port.long_groups;
        if began_at.is_some_and(|it| long_groups.has_one_ended_after(it + LONG_WAIT_MS)) {
            return Err(LONG_SPAN);
        }
        Ok(())
    }

    /// Calls the handler of a command that has passed its checks and holds its key locks. After
    /// an error, the output has no reply.
    async fn call(
        &self,
        context: &mut Context<'_>,
        command: &Command,
        within: Within<'_>,
    ) -> CommandResult<Outcome> {
        if let Some(time) = self.simulated_time(command) {
            Box::pin(sleep(time)).await;
        }
        context.counts_lookups = command.spec().counts_lookups(command.usage);
        let start = context.out.mark();
        // A script's calls have had no check yet. Its later writes must not fail for this reason.
        if context.script.is_some() && !context.has_had_effect() {
            command.check_replicas(context)?;
        }
        command.mark_writes(context);
        if context.caller.group.is_some() {
            context.read_keys.add(command.read_keys());
        }
        let mut retry = StepRetry::default();
        let result = loop {
            let result = self.attempt(context, command, within).await;
            command.check_reads(context);
            let Err(error) = result else {
                break result;
            };
            context.out.rewind(start);
            if !context.has_had_effect() {
                break Err(error);
            }
            if let Err(error) = Box::pin(retry.wait(context, error)).await {
                break Err(error);
            }
        };
        if !result.as_ref().is_err_and(CommandError::is_restart) {
            self.count(command);
        }
        result
    }

    /// Returns the virtual time that a command takes in the simulator; `None` on a real node.
    fn simulated_time(&self, command: &Command) -> Option<Duration> {
        let timer = self.port.command_timer.get()?;
        let time = timer.time_for(command.request.arguments(1).next()?);
        Some(time).filter(|it| !it.is_zero())
    }

    async fn attempt(
        &self,
        context: &mut Context<'_>,
        command: &Command,
        within: Within<'_>,
    ) -> CommandResult<Outcome> {
        let call = Call {
            may_wait: matches!(within, Within::Nothing),
            ..command.call(context)
        };
        match command.spec().handler {
            Handler::Awaited(function) => function(context, call).await,
            Handler::Immediate(function) => function(context, call).map(Outcome::from),
            Handler::Ask(parse) => Box::pin(parse(call)?.ask(context, call.key()))
                .await
                .map(Outcome::from),
            Handler::Edit(_) if command.usage == Usage::Add => {
                Box::pin(increments::zadd_incr(context, call))
                    .await
                    .map(Outcome::from)
            }
            Handler::Edit(edit) => Box::pin(edit.run(context, call)).await.map(Outcome::from),
            Handler::OnString(parse) => {
                Box::pin(string_edit::run(context, call.key(), parse(call)?))
                    .await
                    .map(Outcome::from)
            }
            Handler::Evaluate(usage) => {
                let Within::Group(run) = within else {
                    unreachable!("a script is always in a group, and calls no other");
                };
                Box::pin(script::evaluate(self, context, command, usage, run)).await
            }
            // Only an UNWATCH inside a transaction gets here. It has nothing to do, because EXEC
            // ends all watches anyway.
            Handler::Session(_) => {
                context.out.ok();
                Ok(Outcome::Replied)
            }
            Handler::Refused(reason) => Err(CommandError::unsupported(reason)),
        }
    }

    pub(crate) fn count(&self, command: &Command) {
        if let Some(counter) = &self.counters[command.row.number] {
            counter.inc();
        }
        if command.spec().signature.name == "LRANGE"
            && let Some(key) = command.keys.first()
        {
            let bound = |index| {
                str::from_utf8(command.request.argument(index))
                    .ok()?
                    .parse()
                    .ok()
            };
            if let (Some(first), Some(last)) = (bound(2), bound(3)) {
                self.port.site.hazards.record_range(key, [first, last]);
            }
        }
    }

    /// Records how long a client of this node has waited for a command. `share_us` is that time
    /// divided among the commands that were answered together.
    pub(crate) fn observe(&self, row: Row, duration_us: u64, share_us: u64) {
        let (latency, shares) = self.latencies[row.number].get_or_init(|| {
            let metrics = self.store.handle().metrics();
            let name = [row.spec.signature.name];
            (
                metrics.redis_command_seconds.with_label_values(&name),
                metrics.redis_command_shares.with_label_values(&name),
            )
        });
        shares.inc_by(share_us);
        latency.observe(Duration::from_micros(duration_us).as_secs_f64());
    }
}
