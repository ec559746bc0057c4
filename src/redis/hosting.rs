//! Runs the commands that a peer has relayed, in a session that lasts for one message.
//!
//! The session ends before the first command that this node refuses, or whose home it is no longer.
//! The sender then finds another way for the rest.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use tokio::time::sleep;

use super::connection::{SEND_BYTES, is_due};
use super::executor::Executor;
use super::input::{Input, READ_BYTES};
use super::port::{ClientState, Port};
use super::request::is_word;
use super::session::Session;
use super::site::Site;
use super::site::assembly::RelayMessage;
use super::site::channel::RelayChannel;
use crate::budget::Charge;
use crate::core::Millis;
use crate::core::id::Scope;
use crate::core::wire::relay::{HomeRole, RelayRequest, RelayResponse, decode_head, encode_head};

/// A node that has lost its place as the home, as for a slow disk, waits this long for its writes
/// to be confirmed.
const CONFIRMATION_TIME: Duration = Duration::from_secs(2);

/// Returns the response with its share of the budget, or `None` if the outcome is in doubt.
pub(super) async fn run(
    port: &Port,
    executor: &Executor,
    channel: &RelayChannel,
    message: RelayMessage,
) -> Option<(Vec<u8>, Charge)> {
    let site = port.site.as_ref()?;
    let (request, commands) = decode_head::<RelayRequest>(&message.bytes)?;
    let scope = request.scope;
    port.metadata.import(scope, &request.history);
    let is_resp3 = request.client.is_resp3;
    let mut visit = Visit {
        session: Session::new(port, executor, ClientState::of_relayed(request.client)?),
        input: Input::new(&port.bodies, &port.overdraft),
        answered: 0,
        site,
        channel,
        woke_at: site.read(|homes, _| homes.woke_at()),
    };
    visit.session.context.out.is_resp3 = is_resp3;
    visit.session.context.relayed_in = Some(scope);
    if let Some(watched) = request.transaction {
        visit.session.context.watches.adopt(watched);
        visit.session.begin_transaction();
    }
    visit.answer(commands).await?;
    visit.report_doubts();
    visit.confirm(scope).await?;
    Some(visit.into_response())
}

struct Visit<'a> {
    session: Session<'a>,
    input: Input<'a>,
    answered: usize,
    site: &'a Site,
    channel: &'a RelayChannel,
    /// The end of the process' last pause before the visit.
    woke_at: Option<Millis>,
}

impl Visit<'_> {
    /// Answers commands until their replies are large or due.
    async fn answer(&mut self, commands: &[u8]) -> Option<()> {
        let mut reads = commands.chunks(READ_BYTES);
        let mut send_at = None;
        while !self.session.is_closing && self.session.context.refusal.is_none() {
            if self.session.has_request(&mut self.input) {
                if self.answered > 0
                    && !self.session.has_doubts()
                    && (!self.has_room() || is_due(&mut send_at))
                {
                    break;
                }
                self.answer_unless_late().await?;
            } else if self.input.lacks_room() {
                Box::pin(self.input.await_room()).await;
            } else if let Some(bytes) = reads.next() {
                self.input.receive(bytes);
                self.session.context.pace.spend(bytes.len()).await;
            } else {
                break;
            }
        }
        Some(())
    }

    /// Drops a command after a pause, or when its connection ends. Its client may since have written
    /// through another node, and a late command would undo that. A transaction or script that has
    /// begun outlasts its connection all the same, because half of one does more harm.
    async fn answer_unless_late(&mut self) -> Option<()> {
        let Self {
            site,
            channel,
            woke_at,
            ..
        } = *self;
        let next = self.input.ready().flatten().next();
        let is_script = next
            .and_then(|it| it.argument(0).get(..4))
            .is_some_and(|it| is_word(it, "EVAL"));
        let must_finish = (is_script || self.session.is_queueing()) && !channel.has_ended();
        let is_late = || {
            site.read(|homes, _| homes.woke_at()) != woke_at || !must_finish && channel.has_ended()
        };
        let mut work = pin!(self.answer_next());
        poll_fn(|task| {
            if is_late() {
                Poll::Ready(None)
            } else {
                work.as_mut().poll(task).map(Some)
            }
        })
        .await
    }

    /// Answers the commands that the global home may have run, or the sender would repeat them.
    fn report_doubts(&mut self) {
        if self.session.has_doubts()
            && let Some(error) = self.session.context.refusal.take()
        {
            self.session.context.out.error(&error);
            self.answered += 1;
        }
        while self.session.has_doubts() {
            self.session.skip(&mut self.input);
            self.answered += 1;
        }
    }

    fn has_room(&mut self) -> bool {
        let out = &mut self.session.context.out;
        out.begin_reply() && out.unsent().len() < SEND_BYTES
    }

    async fn answer_next(&mut self) {
        let session = &mut self.session;
        let start = session.context.out.mark();
        let taken = self.input.taken();
        session.answer(&mut self.input).await;
        if let Some(mut execution) = session.execution.take() {
            while Box::pin(execution.step(session.executor, &mut session.context)).await {}
        }
        // The sender has replied to each command of a transaction as it was queued.
        if session.context.refusal.is_some() || session.is_queueing() {
            session.context.out.rewind(start);
        } else {
            self.answered += self.input.taken() - taken;
        }
    }

    async fn confirm(&mut self, scope: Scope) -> Option<()> {
        let site = self.site;
        let context = &mut self.session.context;
        let is_overdue = async {
            site.until(|homes, _| (homes.role(scope) == HomeRole::Sender).then_some(()))
                .await;
            sleep(CONFIRMATION_TIME).await;
        };
        tokio::select! {
            biased;
            result = context.store.confirm(&mut context.caller) => result.ok(),
            () = is_overdue => None,
        }
    }

    fn into_response(self) -> (Vec<u8>, Charge) {
        let context = self.session.context;
        let response = RelayResponse {
            answered: self.answered,
            refusal: context
                .refusal
                .map(|it| (it.code().to_owned(), it.to_string())),
            metadata: context.store.metadata(),
            written: context.caller.written,
            watched: context.watches.to_vec(),
            database: context.client.database.to_byte(),
            name: context.client.name,
        };
        context.out.into_message(encode_head(&response, 0))
    }
}
