//! Answers a connection's requests in order.
//!
//! Each command depends on those before it, whether it runs alone or in a [`Run`].

mod placing;

use super::call::Context;
use super::channels::mailbox::SubscriberMailbox;
use super::commands::publishing;
use super::error::{CommandError, CommandResult, OVERFLOW};
use super::executor::{self, Executor};
use super::input::Input;
use super::output::Output;
use super::pace::Pace;
use super::parser::{ParseError, RequestLimits};
use super::pipeline::Pipeline;
use super::port::{ClientState, Port};
use super::refusals;
use super::relay::{self, Admission};
use super::request::Request;
use super::runs::Run;
use super::table::Handler;
use super::transaction::{Execution, Transaction};
use super::watches::Watches;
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
    /// True if the pipeline has skipped a change of the connection's settings. The client may rely
    /// on that change, so the connection ends with the pipeline.
    has_stale_settings: bool,
    /// The number of next requests whose run has failed.
    unshared: usize,
    /// The number of next requests that a home may have run without an answer.
    in_doubt: usize,
}

impl<'a> Session<'a> {
    pub(super) fn new(port: &'a Port, executor: &'a Executor, client: ClientState) -> Self {
        let context = Context {
            port,
            store: &executor.store,
            signatures: &executor.signatures,
            client,
            out: Output::new(&port.responses, port.limits.bodies_max_bytes),
            pace: Pace::new(&executor.long_work),
            caller: Caller::default(),
            replica_wait: None,
            is_lookup: false,
            is_in_transaction: false,
            watches: Watches::new(&port.bodies),
            relayed_in: None,
            refusal: None,
            script: None,
            subscriber: None,
            has_published: false,
        };
        Self {
            context,
            is_closing: false,
            executor,
            pipeline: Pipeline::New,
            execution: None,
            transaction: None,
            has_stale_settings: false,
            unshared: 0,
            in_doubt: 0,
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

    /// True if a home may have run the next request.
    pub(super) fn has_doubts(&self) -> bool {
        self.in_doubt > 0
    }

    /// Returns `None` unless the connection gets messages.
    pub(super) fn mailbox(&self) -> Option<&SubscriberMailbox> {
        let subscriber = self.context.subscriber.as_ref()?;
        (!self.is_closing).then_some(&subscriber.mailbox)
    }

    pub(super) fn is_within_message(&self) -> bool {
        self.mailbox()
            .is_some_and(SubscriberMailbox::is_within_message)
    }

    /// Refills an empty output with messages, and returns their bytes. Returns `None` if the
    /// subscriber has lost a message or its grant.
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

    pub(super) fn begin_transaction(&mut self) {
        let database = self.context.client.database;
        self.transaction = Some(Transaction::new(self.context.port, database));
    }

    pub(super) fn end_pipeline(&mut self) {
        self.pipeline = Pipeline::New;
        self.is_closing |= self.has_stale_settings;
    }

    /// True if `input` has a complete request for this session.
    pub(super) fn has_request(&self, input: &mut Input) -> bool {
        if self.is_closing || self.is_within_message() {
            return false;
        }
        if self.needs_login() {
            // The next request may be the AUTH that raises the limits.
            return input.fill(LOGIN_LIMITS, 1);
        }
        input.fill(self.context.port.request_limits(), LOOKAHEAD)
    }

    /// Answers some of the ready requests, or finds that their home has left them in doubt.
    pub(super) async fn answer(&mut self, input: &mut Input<'_>) {
        let site = self.context.port.site.as_ref();
        let placed = site.and_then(|site| Some((site, self.next_demand(site, input)?)));
        let mut admission = None;
        if let Some((site, demand)) = placed {
            if self.in_doubt == 0 {
                admission = Admission::at_once(site, &self.context, demand);
            }
            if admission.is_none() {
                admission = Box::pin(self.place(site, input, demand)).await;
            }
            if admission.is_none() {
                return;
            }
        }
        self.context.caller.decides = placed.and_then(|(_, demand)| demand.decides());
        let has_succeeded = self.answer_here(input).await;
        match (&mut self.execution, admission) {
            (Some(execution), admission) => execution.admission = admission,
            (None, Some(admission)) if has_succeeded => admission.succeed(),
            (None, _) => {}
        }
    }

    /// Returns false after an error.
    async fn answer_here(&mut self, input: &mut Input<'_>) -> bool {
        if self.unshared == 0
            && self.in_doubt == 0
            && self.transaction.is_none()
            && !self.pipeline.has_failed()
            && let Some(run) = Run::at_start_of(input, &self.context)
            && Box::pin(self.answer_run(run, input)).await
        {
            return true;
        }
        self.unshared = self.unshared.saturating_sub(1);
        let mut has_succeeded = false;
        match input.take() {
            Some(Ok(request)) => match self.dispatch(&request).await {
                Ok(()) => has_succeeded = true,
                Err(error) => {
                    let is_alone = self.pipeline == Pipeline::New && input.is_drained();
                    self.fail(&request, error, is_alone);
                }
            },
            Some(Err(error)) => self.refuse_unparsed(error),
            None => {}
        }
        if self.execution.is_none() {
            self.context.caller.pin = None;
        }
        self.pipeline.advance();
        has_succeeded
    }

    /// Fails the next request, which is in doubt or belongs to an overflowed pipeline.
    pub(super) fn skip(&mut self, input: &mut Input<'_>) {
        if self.in_doubt > 0 {
            self.in_doubt -= 1;
            return self.fail_next(input, CommandError::Unanswered);
        }
        let parsed = input.take();
        self.is_closing |= matches!(
            parsed,
            Some(Err(ParseError::Malformed(_) | ParseError::Http))
        );
        let request = parsed.and_then(Result::ok);
        let is = |name| request.as_ref().is_some_and(|it| it.starts_with(name));
        if is("MULTI") {
            self.begin_transaction();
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
            (handler @ (Handler::Multi | Handler::Watch), Some(_)) => {
                // Unlike any other error, these leave the transaction valid.
                let text = match handler {
                    Handler::Multi => "MULTI calls can not be nested",
                    _ => "WATCH inside MULTI is not allowed",
                };
                executor::report(context, Some(request), CommandError::invalid(text));
                return Ok(());
            }
            (Handler::Discard, None) => return Err(CommandError::invalid("DISCARD without MULTI")),
            (Handler::Discard | Handler::Reset, open) | (Handler::Unwatch, open @ None) => {
                *open = None;
                context.watches.clear();
            }
            (Handler::Exec, open) => {
                let transaction = open
                    .take()
                    .ok_or(CommandError::invalid("EXEC without MULTI"))?;
                self.executor.count(&checked);
                let started = Box::pin(transaction.start(context)).await;
                context.watches.clear();
                self.execution = started?;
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
            checked.is_exclusive(request, context),
        )
        .await?;
        self.executor.run(context, request, &checked).await?;
        if let Some(site) = port
            .site
            .as_ref()
            .filter(|_| checked.name() == "CAUSET.AWAIT")
        {
            Box::pin(relay::share_metadata(site, context)).await;
        }
        Ok(())
    }

    /// Replies with `error`, and closes the connection if its client would lose track of the
    /// replies. A command that `is_alone` gets no reply if clients cope better with a closed
    /// connection.
    fn fail(&mut self, request: &Request, error: CommandError, is_alone: bool) {
        if self.context.hand_back(&error) {
            return;
        }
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
                self.context.watches.clear();
            }
            Some(transaction) => transaction.abort(),
            None => self.context.watches.is_refused |= is("WATCH"),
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
        if !self.context.hand_back(&error) {
            self.refuse(None, error);
        }
    }
}
