//! Answers a connection's requests in order.
//!
//! Each command depends on those before it, whether it runs alone or in a [`Run`].

use std::net::SocketAddr;

use super::call::Context;
use super::error::{CommandError, CommandResult, OVERFLOW};
use super::executor::{self, Executor};
use super::input::Input;
use super::output::Output;
use super::pace::Pace;
use super::parser::{ParseError, RequestLimits};
use super::pipeline::Pipeline;
use super::port::Port;
use super::refusals;
use super::request::Request;
use super::runs::Run;
use super::table::Handler;
use super::transaction::{Execution, Transaction};
use crate::service::Caller;

/// A client without a token takes no memory from the budget.
const LOGIN_LIMITS: RequestLimits = RequestLimits {
    bytes: 4 << 10,
    arguments: 10,
};

/// The most requests that are parsed ahead.
const LOOKAHEAD: usize = 64;

#[derive(Debug)]
pub(super) struct Session<'a> {
    pub(super) context: Context<'a>,
    /// True once the connection must end, after its replies are sent.
    pub(super) is_closing: bool,
    pub(super) pipeline: Pipeline,
    /// An EXEC that has begun. The connection must complete it before the next request.
    pub(super) execution: Option<Execution<'a>>,
    pub(super) executor: &'a Executor,
    transaction: Option<Transaction<'a>>,
    /// True after a refused WATCH. Some clients ignore that reply, so the next EXEC must fail.
    has_refused_watch: bool,
    /// True if the pipeline has skipped a change of the connection's settings. The client may rely
    /// on that change, so the connection ends with the pipeline.
    has_stale_settings: bool,
    /// The number of next requests whose run has failed.
    unshared: usize,
}

impl<'a> Session<'a> {
    pub(super) fn new(port: &'a Port, executor: &'a Executor, address: SocketAddr) -> Self {
        let context = Context {
            port,
            store: &executor.store,
            signatures: &executor.signatures,
            client: port.new_client(address),
            out: Output::new(&port.responses, port.limits.bodies_max_bytes),
            pace: Pace::new(&executor.long_work),
            caller: Caller::default(),
            replica_wait: None,
            is_lookup: false,
            is_in_transaction: false,
        };
        Self {
            context,
            is_closing: false,
            executor,
            pipeline: Pipeline::New,
            execution: None,
            transaction: None,
            has_refused_watch: false,
            has_stale_settings: false,
            unshared: 0,
        }
    }

    pub(super) fn needs_login(&self) -> bool {
        self.context.client.needs_login(self.context.port)
    }

    pub(super) fn holds_budget(&self) -> bool {
        self.transaction
            .as_ref()
            .is_some_and(Transaction::holds_budget)
    }

    /// True between pipelines and transactions, when a client can move to a new connection.
    pub(super) fn is_idle(&self) -> bool {
        self.pipeline == Pipeline::New && self.transaction.is_none()
    }

    /// True between MULTI and its end.
    pub(super) fn is_queueing(&self) -> bool {
        self.transaction.is_some()
    }

    pub(super) fn end_pipeline(&mut self) {
        self.pipeline = Pipeline::New;
        self.is_closing |= self.has_stale_settings;
    }

    /// True if `input` has a complete request for this session.
    pub(super) fn has_request(&self, input: &mut Input) -> bool {
        if self.is_closing {
            return false;
        }
        if self.needs_login() {
            // The next request may be the AUTH that raises the limits.
            return input.fill(LOGIN_LIMITS, 1);
        }
        input.fill(self.context.port.request_limits(), LOOKAHEAD)
    }

    /// Answers at least one of the ready requests.
    pub(super) async fn answer(&mut self, input: &mut Input<'_>) {
        if self.unshared == 0
            && self.transaction.is_none()
            && !self.pipeline.has_failed()
            && let Some(run) = Run::at_start_of(input, &self.context)
            && Box::pin(self.answer_run(run, input)).await
        {
            return;
        }
        self.unshared = self.unshared.saturating_sub(1);
        match input.take() {
            Some(Ok(request)) => {
                if let Err(error) = self.dispatch(&request).await {
                    let is_alone = self.pipeline == Pipeline::New && input.is_drained();
                    self.fail(&request, error, is_alone);
                }
            }
            Some(Err(error)) => self.refuse_unparsed(error),
            None => {}
        }
        if self.execution.is_none() {
            self.context.caller.pin = None;
        }
        self.pipeline.advance();
    }

    /// Refuses the next request of an overflowed pipeline.
    pub(super) fn skip(&mut self, input: &mut Input<'_>) {
        let parsed = input.take();
        self.is_closing |= matches!(
            parsed,
            Some(Err(ParseError::Malformed(_) | ParseError::Http))
        );
        let request = parsed.and_then(Result::ok);
        let is = |name| request.as_ref().is_some_and(|it| it.starts_with(name));
        if is("MULTI") {
            self.transaction = Some(Transaction::new(
                self.context.port,
                self.context.client.database,
            ));
        }
        self.has_stale_settings |= ["SELECT", "HELLO", "AUTH", "RESET", "DISCARD", "QUIT"]
            .into_iter()
            .any(is);
        self.spoil_transaction(request.as_ref());
        executor::record(&self.context, None, &OVERFLOW);
        self.context.out.owe_refusal();
    }

    /// Returns false if it has answered no request. Those of the run then go one by one, and get
    /// their own errors.
    async fn answer_run(&mut self, run: Run, input: &mut Input<'_>) -> bool {
        let replies = run.execute(self.executor, &mut self.context, input).await;
        if replies.is_empty() {
            self.unshared = run.length;
        }
        let has_replies = !replies.is_empty();
        for reply in replies {
            let request = input.take().and_then(Result::ok);
            if let Err(error) = reply.write(&mut self.context.out) {
                self.refuse(request.as_ref(), error);
            }
            self.pipeline.advance();
        }
        has_replies
    }

    async fn dispatch(&mut self, request: &Request) -> CommandResult {
        let context = &mut self.context;
        let port = context.port;
        let database = self
            .transaction
            .as_ref()
            .map_or(context.client.database, |it| it.database);
        let checked = executor::check(context, request, database).await?;
        if self.pipeline == Pipeline::Repeatable && checked.usage.writes() {
            return Err(CommandError::BehindFailure);
        }
        match (checked.handler(), &mut self.transaction) {
            (Handler::Quit, _) => self.is_closing = true,
            (Handler::Multi, None) => self.transaction = Some(Transaction::new(port, database)),
            (Handler::Multi, Some(_)) => {
                // Unlike any other error, this one leaves the transaction valid.
                executor::report(
                    context,
                    Some(request),
                    CommandError::invalid("MULTI calls can not be nested"),
                );
                return Ok(());
            }
            (Handler::Discard, None) => return Err(CommandError::invalid("DISCARD without MULTI")),
            (Handler::Discard | Handler::Reset, open) | (Handler::Unwatch, open @ None) => {
                *open = None;
                self.has_refused_watch = false;
            }
            (Handler::Exec, open) => {
                let transaction = open
                    .take()
                    .ok_or(CommandError::invalid("EXEC without MULTI"))?;
                self.executor.count(&checked);
                if std::mem::take(&mut self.has_refused_watch) {
                    return Err(CommandError::Unwatched);
                }
                self.execution = Some(Box::pin(transaction.start(context)).await?);
                return Ok(());
            }
            (_, Some(transaction)) => {
                transaction.push(request, &checked, port)?;
                context.out.status("QUEUED");
                return Ok(());
            }
            (_, None) => {}
        }
        let _turn = executor::take_turn(
            port,
            port.turns.hashes(&checked.keys),
            checked.is_exclusive(request, context.store),
        )
        .await?;
        self.executor.run(context, request, &checked).await
    }

    /// Replies with `error`, and closes the connection if its client would lose track of the
    /// replies. A command that `is_alone` gets no reply if clients cope better with a closed
    /// connection.
    fn fail(&mut self, request: &Request, error: CommandError, is_alone: bool) {
        let is_lone_scan = is_alone && self.transaction.is_none() && refusals::is_scan(request);
        if is_lone_scan && error.is_transient() || is_alone && error.is_shutdown() {
            self.is_closing = true;
            return executor::record(&self.context, Some(request), &error);
        }
        if matches!(error, CommandError::Unsupported(_)) {
            let silences = ["CLIENT REPLY OFF", "CLIENT REPLY SKIP"];
            self.is_closing |= is_lone_scan || silences.iter().any(|it| request.starts_with(it));
        }
        self.refuse(Some(request), error);
    }

    fn refuse(&mut self, request: Option<&Request>, error: CommandError) {
        // For CAUSET.AWAIT, `TRYAGAIN` is an ordinary result.
        let is_await = request.is_some_and(|it| it.starts_with("CAUSET.AWAIT"));
        if self.pipeline == Pipeline::New && error.is_transient() && !is_await {
            self.pipeline = Pipeline::Repeatable;
        }
        self.spoil_transaction(request);
        executor::report(&mut self.context, request, error);
    }

    /// Makes sure that no transaction commits without the refused `request`.
    fn spoil_transaction(&mut self, request: Option<&Request>) {
        let is = |name| request.is_some_and(|it| it.starts_with(name));
        match &mut self.transaction {
            Some(_) if is("EXEC") => {
                self.transaction = None;
                self.has_refused_watch = false;
            }
            Some(transaction) => transaction.abort(),
            None => self.has_refused_watch |= is("WATCH"),
        }
    }

    fn refuse_unparsed(&mut self, error: ParseError) {
        let error = match error {
            ParseError::TooLarge(_) if self.needs_login() => CommandError::NoAuth,
            ParseError::TooLarge(RequestLimits { bytes, arguments }) => {
                CommandError::unsupported(format!(
                    "the command exceeds {bytes} bytes or {arguments} arguments (--bodies-max-bytes)"
                ))
            }
            ParseError::NoRoom => CommandError::NoRoom,
            ParseError::Malformed(defect) => {
                self.is_closing = true;
                CommandError::invalid(format!("Protocol error: {defect}"))
            }
            ParseError::Http => {
                self.is_closing = true;
                let sender = self.context.client.address.ip();
                if self.context.port.denial_log.allows(Some(sender)) {
                    log::warn!(
                        "closed a connection from {sender}, which sent HTTP to the Redis port"
                    );
                }
                return;
            }
        };
        self.refuse(None, error);
    }
}
