//! The queue of unanswered commands, for a connection or for a message that a peer has relayed.
//!
//! A command's keys depend on the selected database. The queue therefore stops parsing at a command
//! that concerns the connection itself, such as SELECT. It also stops at a blocking command. A
//! blocking command is relayed alone, because no later command may run while it waits.

use std::collections::VecDeque;

use super::command::Command;
use crate::redis::commands::context::Context;
use crate::redis::keyspace::names::Database;
use crate::redis::resp::input::Input;
use crate::redis::resp::parser::{ParseError, RequestLimits};
use crate::redis::resp::request::Request;
use crate::redis::state::PortState;

/// An idle connection keeps capacity for this many commands.
const KEPT_COMMANDS: usize = 4;

/// The most requests that are parsed ahead of execution. More may be parsed if the requests are
/// relayed to another node.
pub(crate) const LOOKAHEAD: usize = 64;

/// The unanswered commands of one connection or relayed message, in order.
#[derive(Debug)]
pub(crate) struct CommandQueue<'a> {
    /// The received bytes and requests that follow `commands`. This field's memory reservation
    /// covers `commands` too.
    pub(crate) input: Input<'a>,
    /// The parsed commands. They are kept contiguous, so that they form one slice.
    commands: VecDeque<Command>,
    /// This many of the next commands must run one by one.
    separated: usize,
    /// This many of the next commands were relayed to a node that did not answer, so the commands
    /// may have run.
    in_doubt: usize,
    /// The answered commands, which are kept until `take_answered` collects them; `None` if this
    /// queue drops them.
    answered: Option<Vec<Command>>,
}

impl<'a> CommandQueue<'a> {
    pub(crate) fn new(port: &'a PortState) -> Self {
        Self {
            input: Input::new(&port.bodies, &port.overdraft),
            commands: VecDeque::new(),
            separated: 0,
            in_doubt: 0,
            answered: None,
        }
    }

    /// Creates a queue that keeps its answered commands. The caller must [collect
    /// them](Self::take_answered) regularly.
    pub(crate) fn keeping_answered(port: &'a PortState) -> Self {
        Self {
            answered: Some(Vec::new()),
            ..Self::new(port)
        }
    }

    /// Reads up to `count` requests ahead, unless the queue still has a parsed command. Returns
    /// false if the queue has neither a command nor a complete request.
    pub(crate) fn fill(&mut self, limits: RequestLimits, count: usize) -> bool {
        let has_request = !self.commands.is_empty() || self.input.fill(limits, count);
        if !has_request {
            self.commands.shrink_to(KEPT_COMMANDS);
            if let Some(answered) = &mut self.answered {
                answered.shrink_to(KEPT_COMMANDS);
            }
        }
        has_request
    }

    /// Parses the ready requests, so that there is a [first command](Self::first). If the next
    /// request is invalid, removes that request and returns its error. [`Self::fill`] must have
    /// returned true.
    pub(crate) async fn parse(
        &mut self,
        database: Database,
        context: &mut Context<'_>,
    ) -> Result<(), ParseError> {
        if self.commands.is_empty()
            && let Some(error) = self.input.take_error()
        {
            return Err(error);
        }
        self.extend(database, context).await;
        Ok(())
    }

    /// Parses further ahead than usual, to fill one relayed message to another node.
    pub(crate) async fn look_further(&mut self, context: &mut Context<'_>) {
        let weight = self.commands.iter().map(|it| it.request.weight()).sum();
        self.input
            .look_further(context.port.request_limits(), weight);
        self.extend(context.client.database, context).await;
    }

    async fn extend(&mut self, database: Database, context: &mut Context<'_>) {
        while self
            .commands
            .back()
            .is_none_or(|it| !it.usage.stays_at_node() && it.blocking().is_none())
            && let Some(request) = self.input.take_request()
        {
            self.commands
                .push_back(Command::parse(request, database, context).await);
        }
        self.commands.make_contiguous();
    }

    pub(crate) fn first(&self) -> &Command {
        &self.commands[0]
    }

    /// Returns the next commands that may be executed as one batch, or relayed in one message.
    pub(crate) fn together(&self) -> &[Command] {
        let (all, _) = self.commands.as_slices();
        match all {
            _ if self.separated > 0 => &all[..1],
            [others @ .., last] if !others.is_empty() && last.blocking().is_some() => others,
            _ => all,
        }
    }

    /// Puts a blocked command back at the front of the queue, which holds no other command then.
    pub(crate) async fn resume(&mut self, request: Request, context: &mut Context<'_>) {
        let command = Command::parse(request, context.client.database, context).await;
        self.commands.push_front(command);
    }

    pub(crate) fn pop(&mut self) -> Command {
        self.separated = self.separated.saturating_sub(1);
        self.in_doubt = self.in_doubt.saturating_sub(1);
        self.commands
            .pop_front()
            .expect("only a parsed command is answered")
    }

    /// Removes `count` answered commands.
    pub(crate) fn advance(&mut self, count: usize) {
        for _ in 0..count {
            let command = self.pop();
            self.keep_answered(command);
        }
    }

    /// Keeps an answered command for `take_answered`, after the command was [removed](Self::pop)
    /// from the queue.
    pub(crate) fn keep_answered(&mut self, command: Command) {
        if let Some(answered) = &mut self.answered {
            answered.push(command);
        }
    }

    pub(crate) fn take_answered(&mut self) -> impl ExactSizeIterator<Item = Command> {
        self.answered.get_or_insert_default().drain(..)
    }

    /// Makes the next `count` commands run one by one.
    pub(crate) fn separate(&mut self, count: usize) {
        self.separated = self.separated.max(count);
    }

    /// Records that the next `count` commands may have run, because the node to which they were
    /// relayed did not answer.
    pub(crate) fn doubt(&mut self, count: usize) {
        self.in_doubt = count;
        self.separate(count);
    }

    /// True if the next command may already have run at a node that did not answer.
    pub(crate) fn has_doubts(&self) -> bool {
        self.in_doubt > 0
    }

    /// True if every received byte belongs to an answered command.
    pub(crate) fn is_drained(&self) -> bool {
        self.commands.is_empty() && self.input.is_drained()
    }
}
