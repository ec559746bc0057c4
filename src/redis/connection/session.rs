//! Answers a connection's requests in order.
//!
//! The session acts on the commands for the connection itself, and queues the commands of a
//! transaction. It passes all other commands, and EXEC, to [`dispatch`].

use std::net::SocketAddr;

use super::blocked::{self, BlockedCommand, BlockingCommand};
use super::meter::{self, CommandMeter};
use super::pipeline::Pipeline;
use crate::metrics::Unlabelled;
use crate::redis::commands::call::Outcome;
use crate::redis::commands::context::Context;
use crate::redis::commands::publishing;
use crate::redis::commands::spec::{CommandSpec, Control, Flags};
use crate::redis::exec::command::Command;
use crate::redis::exec::origin::Origin;
use crate::redis::exec::queue::{CommandQueue, LOOKAHEAD};
use crate::redis::exec::transaction::Transaction;
use crate::redis::exec::{Executor, report};
use crate::redis::keyspace::names::Database;
use crate::redis::pubsub::channels::Topic;
use crate::redis::pubsub::mailbox::SubscriberMailbox;
use crate::redis::resp::error::{CommandError, CommandResult, OVERFLOW};
use crate::redis::resp::outage::Outage;
use crate::redis::resp::parser::{ParseError, RequestLimits};
use crate::redis::resp::replies;
use crate::redis::site::dispatch::dispatch;
use crate::redis::state::client::ClientState;
use crate::redis::state::clients::{ListedClient, Registration};

/// The request limits before login, so that a client without a token takes no memory from the
/// budget.
const LOGIN_LIMITS: RequestLimits = RequestLimits {
    bytes: 4 << 10,
    arguments: 10,
};

/// The protocol state of one connection, apart from its socket.
#[derive(Debug)]
pub(super) struct Session<'a> {
    pub(super) context: Context<'a>,
    /// True once the connection must end, after its replies are sent.
    pub(super) is_closing: bool,
    pub(super) pipeline: Pipeline,
    pub(super) queue: CommandQueue<'a>,
    /// The blocking command that is waiting, if any. The queue has no parsed command meanwhile.
    pub(super) blocked: Option<Box<BlockedCommand<'a>>>,
    executor: &'a Executor,
    transaction: Option<Transaction<'a>>,
    /// True if a failed pipeline has skipped a command that changes the connection's settings. The
    /// connection then closes when the pipeline ends, because the client may assume that the change
    /// was made.
    has_stale_settings: bool,
    meter: CommandMeter,
    registration: Registration<'a>,
}

impl<'a> Session<'a> {
    pub(super) fn new(executor: &'a Executor, address: SocketAddr, is_at_sentinel: bool) -> Self {
        let port = &*executor.port;
        let mut client = ClientState::new(port, address);
        client.is_at_sentinel = is_at_sentinel;
        let registration = port
            .clients
            .register(client.id, address, port.uptime.now_us());
        registration.client.facts().is_at_sentinel = is_at_sentinel;
        Self {
            context: executor.new_context(client),
            is_closing: false,
            pipeline: Pipeline::New,
            queue: CommandQueue::keeping_answered(port),
            blocked: None,
            executor,
            transaction: None,
            has_stale_settings: false,
            meter: CommandMeter::default(),
            registration,
        }
    }

    pub(super) fn needs_login(&self) -> bool {
        self.context.client.needs_login(self.context.port)
    }

    pub(super) fn holds_budget(&self) -> bool {
        self.transaction
            .as_ref()
            .is_some_and(Transaction::holds_budget)
            || self.context.watches.holds_budget()
    }

    /// True between pipelines and transactions, when a client can move to a new connection.
    pub(super) fn is_idle(&self) -> bool {
        self.pipeline == Pipeline::New
            && self.transaction.is_none()
            && self.context.watches.is_empty()
    }

    /// True between MULTI and its end.
    pub(super) fn is_queueing(&self) -> bool {
        self.transaction.is_some()
    }

    /// Returns the connection's mailbox, or `None` unless the connection is a subscriber and stays
    /// open.
    pub(super) fn mailbox(&self) -> Option<&SubscriberMailbox> {
        let subscriber = self.context.subscriber.as_ref()?;
        (!self.is_closing).then_some(&subscriber.mailbox)
    }

    pub(super) fn is_within_message(&self) -> bool {
        self.mailbox()
            .is_some_and(SubscriberMailbox::is_within_message)
    }

    /// Moves published messages into the output buffer if the buffer is empty, and returns the
    /// number of bytes moved. Returns `None` if the subscriber must be closed, because it has
    /// missed a message or lost its permission.
    pub(super) fn take_messages(&mut self) -> Option<usize> {
        publishing::review_grants(&mut self.context).ok()?;
        let mailbox = &self.context.subscriber.as_ref()?.mailbox;
        let out = &mut self.context.out;
        let has_room = out.unsent().is_empty() && !out.owes_refusals();
        (!mailbox.is_closed()).then(|| {
            if has_room {
                mailbox.take_portion(out)
            } else {
                0
            }
        })
    }

    pub(super) fn end_pipeline(&mut self) {
        self.pipeline = Pipeline::New;
        self.context.client.writes.is_any_confirmed = false;
        self.is_closing |= self.has_stale_settings;
    }

    /// True if the session can answer a complete request.
    pub(super) fn has_request(&mut self) -> bool {
        // The connection closes in the last phase of a shutdown. The node may still be handing its
        // writes to other replicas then, but the node can no longer relay commands.
        let shutdown = &self.context.port.shutdown;
        self.is_closing |=
            shutdown.has_begun() && shutdown.is_overdue() && !self.queue.has_doubts();
        if self.is_closing || self.is_within_message() || self.listed().is_killed() {
            return false;
        }
        if self.needs_login() {
            // Only one request is parsed at a time, because that request may be the AUTH that
            // raises the size limits for the following ones.
            return self.queue.fill(LOGIN_LIMITS, 1);
        }
        self.queue
            .fill(self.context.port.request_limits(), LOOKAHEAD)
    }
}

/// Methods that answer requests.
impl Session<'_> {
    /// Answers at least one of the [ready requests](Self::has_request).
    pub(super) async fn answer(&mut self, origin: Origin<'_>) -> Outcome {
        let mut outcome = Outcome::Replied;
        let is_resumed = self.blocked.is_some();
        let start = self.context.out.offset();
        // The further attempts of a blocked command are not counted again.
        let began_us = (!is_resumed).then(|| self.meter.begin(self.executor, &self.context));
        match self.queue.parse(self.database(), &mut self.context).await {
            Ok(()) => {
                if let Some(began_us) = began_us {
                    let mut facts = self.listed().facts();
                    facts.command = self.queue.first().spec().signature.name;
                    facts.active_us = began_us;
                }
                match self.answer_parsed(origin).await {
                    Ok(answered) => outcome = answered,
                    Err(error) => self.fail_next(error),
                }
            }
            Err(error) => self.refuse_unparsed(error),
        }
        self.close_after_outage();
        if outcome != Outcome::Blocked {
            self.blocked = None;
        }
        let answered = self.queue.take_answered();
        if is_resumed {
            drop(answered);
        } else {
            let replies = self.context.out.after(start);
            self.meter.add(&self.context, answered, replies);
        }
        self.publish_facts();
        self.pipeline.advance();
        outcome
    }

    /// Returns the database of the next command.
    fn database(&self) -> Database {
        self.transaction
            .as_ref()
            .map_or(self.context.client.database, |it| it.database)
    }

    /// Answers the first parsed commands. After an error, the first command is still in the queue.
    async fn answer_parsed(&mut self, origin: Origin<'_>) -> CommandResult<Outcome> {
        let context = &mut self.context;
        let queue = &mut self.queue;
        if self.pipeline.has_failed() {
            queue.separate(1);
            if queue.first().usage.writes() && !queue.has_doubts() {
                queue.first().check(context).await?;
                return Err(CommandError::BehindFailure);
            }
        }
        let command = queue.first();
        match (command.spec().control(), &mut self.transaction) {
            (None, None) if command.blocking().is_some() => {
                let _permit = Box::pin(blocked::admit(context, command.home())).await;
                return Box::pin(self.attempt(origin)).await;
            }
            (None, None) => {
                return Ok(dispatch(self.executor, context, queue, None, origin)
                    .await?
                    .outcome);
            }
            (Some(Control::Exec), Some(transaction)) => {
                command.check(context).await?;
                let start = context.out.offset();
                let answered =
                    dispatch(self.executor, context, queue, Some(transaction), origin).await?;
                self.meter_transaction(start);
                self.end_transaction();
                return Ok(answered.outcome);
            }
            (None | Some(Control::Unwatch), Some(transaction))
                if !command.spec().has(Flags::WATCHES) =>
            {
                transaction.take_from(queue, context).await?;
                context.out.status("QUEUED");
            }
            (control, _) => {
                command.check(context).await?;
                let command = queue.pop();
                match self.control(control) {
                    Ok(()) => self.executor.count(&command),
                    // These errors do not abort an open transaction, unlike any other error after
                    // MULTI.
                    Err(text) => report::reply(
                        &mut self.context,
                        Some(&command),
                        CommandError::invalid(text),
                    ),
                }
                self.queue.keep_answered(command);
            }
        }
        Ok(Outcome::Replied)
    }

    /// Executes MULTI, DISCARD, UNWATCH, RESET or QUIT, or returns the error for a command that is
    /// out of place.
    fn control(&mut self, control: Option<Control>) -> Result<(), &'static str> {
        let mut reply = "OK";
        match (control, self.is_queueing()) {
            (None, _) => return Err("WATCH inside MULTI is not allowed"),
            (Some(Control::Multi), true) => return Err("MULTI calls can not be nested"),
            (Some(Control::Exec), _) => return Err("EXEC without MULTI"),
            (Some(Control::Discard), false) => return Err("DISCARD without MULTI"),
            (Some(Control::Multi), false) => {
                self.transaction = Some(Transaction::new(&self.context));
            }
            (Some(Control::Discard | Control::Unwatch), _) => self.end_transaction(),
            (Some(Control::Quit), _) => self.is_closing = true,
            (Some(Control::Reset), _) => {
                self.end_transaction();
                self.context.client.reset();
                self.context.subscriber = None;
                self.context.listings = None;
                self.context.out.is_resp3 = false;
                reply = "RESET";
            }
        }
        self.context.out.status(reply);
        Ok(())
    }

    fn end_transaction(&mut self) {
        self.transaction = None;
        self.context.watches.clear();
    }
}

/// Methods that report the session's activity to the metrics and to CLIENT LIST.
impl Session<'_> {
    pub(super) fn listed(&self) -> &ListedClient {
        &self.registration.client
    }

    /// Stops timing the latest commands. The connection calls this once those commands' writes are
    /// on disk.
    pub(super) fn end_answer(&mut self) {
        self.meter.end(self.executor, &self.context);
    }

    pub(super) fn show_as_blocked(&self, is_blocked: bool) {
        self.listed().facts().is_blocked = is_blocked;
    }

    /// Adds the transaction's commands to the metrics, unless the reply to EXEC shows that none has
    /// run. That reply begins at the output offset `start`.
    fn meter_transaction(&mut self, start: u64) {
        let reply = self.context.out.after(start);
        // An empty `reply` means that a long transaction has already sent its first results, so its
        // commands have run.
        let results = replies::elements(reply).or(reply.is_empty().then_some(reply));
        if let Some((transaction, results)) = self.transaction.take().zip(results) {
            let commands = transaction.into_commands().into_iter();
            self.meter.add(&self.context, commands, results);
        }
    }

    fn publish_facts(&self) {
        let Context {
            client,
            subscriber,
            out,
            ..
        } = &self.context;
        let count = |topic| subscriber.as_ref().map_or(0, |it| it.names(topic).len());
        let mut facts = self.listed().facts();
        if facts.name != client.name {
            facts.name.clone_from(&client.name);
        }
        if facts.user != client.token_name() {
            client.token_name().clone_into(&mut facts.user);
        }
        facts.database = client.database;
        facts.channels = count(Topic::Channel);
        facts.patterns = count(Topic::Pattern);
        facts.queued = self.transaction.as_ref().map(|it| it.commands().len());
        facts.is_blocked = self.blocked.is_some();
        facts.is_resp3 = out.is_resp3;
    }
}

/// Methods that run blocking commands, such as BLPOP.
impl Session<'_> {
    /// Makes one attempt at a blocking command. If the attempt finds nothing, its reply is
    /// discarded, and the command waits. A pop that may have taken an element fails like any write
    /// in doubt, because a second attempt would hide that loss.
    async fn attempt(&mut self, origin: Origin<'_>) -> CommandResult<Outcome> {
        let port = self.context.port;
        let earlier = self.blocked.take();
        let command = BlockingCommand::of(self.queue.first());
        let start = self.context.out.mark();
        let is_held = command.as_ref().is_some_and(BlockingCommand::is_pop)
            && port.site.tickets.are_pops_held();
        let result = if is_held {
            self.queue.first().check(&mut self.context).await?;
            Err(CommandError::NoHome)
        } else {
            dispatch(
                self.executor,
                &mut self.context,
                &mut self.queue,
                None,
                origin,
            )
            .await
        };
        let Some(mut command) = command else {
            return result.map(|it| it.outcome);
        };
        let out = &self.context.out;
        let is_unanswered = command.is_pop()
            && match &result {
                Ok(_) => out.outage().is_some() || out.since(start).starts_with(b"-INDOUBT "),
                Err(error) => Outage::of(error) == Some(Outage::Unanswered),
            };
        if is_unanswered {
            let pops = &self.context.store.handle().metrics().redis_unanswered_pops;
            pops.series().inc();
            return result.map(|it| it.outcome);
        }
        let is_served = result.is_ok() && !out.since(start).starts_with(b"-");
        let may_wait = result.as_ref().is_err_and(CommandError::is_transient);
        if (is_served || may_wait) && command.pops_ordinary_keys(&port.site) {
            let database = self.context.client.database;
            port.site.job_databases.add(database, &port.site.handle);
        }
        match &result {
            Ok(_) if command.goes_on_after(self.context.out.since(start)) => {
                self.context.out.rewind(start);
            }
            // The command keeps waiting despite these errors. They occur while pops are suspended,
            // and while the home changes.
            Err(error) if error.is_transient() && command.can_wait() => {
                self.queue.advance(1);
            }
            _ => return result.map(|it| it.outcome),
        }
        let blocked = match earlier {
            Some(mut blocked) => {
                blocked.command = command;
                Ok(blocked)
            }
            None => BlockedCommand::new(command, port, &port.site).map(Box::new),
        };
        match blocked {
            Ok(blocked) => {
                self.blocked.insert(blocked).wait();
                Ok(Outcome::Blocked)
            }
            Err(error) => {
                self.refuse(None, error);
                Ok(Outcome::Replied)
            }
        }
    }

    /// Makes the blocked command the next request.
    pub(super) async fn resume(&mut self) {
        if let Some(blocked) = &self.blocked {
            self.queue
                .resume(blocked.command.request.clone(), &mut self.context)
                .await;
        }
    }

    /// Ends the blocked command's wait, and replies that the command has timed out.
    pub(super) fn end_wait(&mut self) {
        self.blocked = None;
        self.show_as_blocked(false);
        self.context.out.null_array();
    }
}

/// Methods that handle failed commands.
impl Session<'_> {
    /// Fails the next request without running it, because its pipeline has exceeded the memory
    /// budget.
    pub(super) async fn skip(&mut self) {
        if self.queue.has_doubts() {
            self.fail_next(CommandError::Unanswered);
            self.close_after_outage();
            for command in self.queue.take_answered() {
                meter::count_error(&self.context, Some(&command), "INDOUBT");
            }
            return;
        }
        let parsed = self.queue.parse(self.database(), &mut self.context).await;
        self.is_closing |= parsed.is_err_and(ParseError::ends_stream);
        let spec = parsed.ok().map(|()| self.queue.pop().spec());
        if spec.and_then(CommandSpec::control) == Some(Control::Multi) {
            self.transaction = Some(Transaction::new(&self.context));
        }
        self.has_stale_settings |= spec.is_some_and(|it| it.has(Flags::SETTING));
        self.spoil_transaction(spec);
        report::record(&self.context, None, &OVERFLOW);
        meter::count_error(&self.context, None, OVERFLOW.code());
        self.context.out.owe_refusal();
    }

    pub(super) fn close_after_outage(&mut self) {
        if let Some(outage) = self.context.out.outage().filter(|_| !self.is_closing) {
            self.is_closing = true;
            report::record_close(&self.context, outage);
        }
    }

    /// Fails the next command with `error`.
    ///
    /// Some clients mishandle certain errors, for example by matching later replies to the wrong
    /// commands, so the connection is closed in those cases. A command outside a pipeline then gets
    /// no reply at all if the node is shutting down, or if the command is a scan and the error is
    /// transient.
    fn fail_next(&mut self, error: CommandError) {
        let command = self.queue.pop();
        let is_alone = self.pipeline == Pipeline::New && self.queue.is_drained();
        let is_lone_scan = is_alone && !self.is_queueing() && command.has(Flags::SCAN);
        if is_lone_scan && error.is_transient() || is_alone && error.is_shutdown() {
            self.is_closing = true;
            return report::record(&self.context, Some(&command), &error);
        }
        if matches!(error, CommandError::Unsupported(_)) {
            self.is_closing |= is_lone_scan || command.has(Flags::SILENCES);
        }
        self.refuse(Some(&command), error);
        self.queue.keep_answered(command);
    }

    fn refuse(&mut self, command: Option<&Command>, error: CommandError) {
        let is_timeout = command.is_some_and(|it| it.has(Flags::TIMES_OUT));
        if self.pipeline == Pipeline::New && error.is_transient() && !is_timeout {
            self.pipeline = Pipeline::Repeatable;
        }
        if self.is_queueing() {
            report::warn(&self.context, command, &error);
        }
        self.spoil_transaction(command.map(Command::spec));
        report::reply(&mut self.context, command, error);
    }

    /// Makes sure that a transaction cannot commit if the `refused` command was meant to be part of
    /// it.
    fn spoil_transaction(&mut self, refused: Option<&CommandSpec>) {
        match &mut self.transaction {
            Some(_) if refused.and_then(CommandSpec::control) == Some(Control::Exec) => {
                self.end_transaction();
            }
            Some(transaction) => transaction.abort(),
            None => {
                self.context.watches.is_refused |= refused.is_some_and(|it| it.has(Flags::WATCHES));
            }
        }
    }

    fn refuse_unparsed(&mut self, error: ParseError) {
        self.is_closing |= error.ends_stream();
        match error {
            ParseError::TooLarge(_) if self.needs_login() => {
                self.refuse(None, CommandError::NoAuth);
            }
            ParseError::Http => {
                let sender = self.context.client.address.ip();
                if self.context.port.denial_log.allows(Some(sender)) {
                    log::warn!(
                        "closed a connection from {sender}, which sent HTTP to the Redis port"
                    );
                }
            }
            _ => {
                let error = CommandError::from(error);
                meter::count_error(&self.context, None, error.code());
                self.refuse(None, error);
            }
        }
    }
}
