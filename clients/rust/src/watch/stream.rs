//! One connection of a watch: opens it at a node, and reads events until it ends or falls silent.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use super::event::{Received, decode};
use super::sse::{Message, Parser};
use crate::attempt::{Attempt, Job};
use crate::connection::Connection;
use crate::request::{Operation, OperationKind};
use crate::response::Setback;
use crate::route::Envelope;

/// A node sends something every second. After this time without a byte, it counts as frozen. The
/// time that the stream took to open is added, up to the same amount, to allow for distance.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// The subject and position of a watch. As a job, it opens a stream at that position.
#[derive(Debug, Clone)]
pub(super) struct Subscription {
    pub(super) prefix: String,
    pub(super) values: bool,
    pub(super) cursor: Option<String>,
    /// True from a `reset` to the next `synced`. A cursor from that time starts the watch again.
    pub(super) is_listing: bool,
}

impl Subscription {
    /// Returns a small read that needs the same grant as the watch. Its purpose is the metadata of
    /// its response, which covers all tokens of its request.
    pub(super) fn merging_read(&self) -> Operation {
        Operation::list(&[("prefix", &self.prefix), ("limit", "1")])
    }

    fn operation(&self) -> Operation {
        let mut query = vec![("prefix", self.prefix.as_str())];
        query.extend(self.values.then_some(("values", "true")));
        query.extend(self.cursor.as_deref().map(|cursor| ("cursor", cursor)));
        Operation::watch(&query)
    }
}

impl Job for Subscription {
    type Output = EventStream;

    fn kind(&self) -> OperationKind {
        OperationKind::Read
    }

    async fn run(&self, attempt: &mut Attempt<'_>) -> Result<EventStream, Setback> {
        let (watch, start) = (self.operation(), Instant::now());
        // A cursor has its own dependencies. Those of the session would only rule out more nodes.
        let connection = if self.cursor.is_some() && !self.is_listing {
            attempt.open(&watch, &Envelope::default()).await?
        } else {
            let merging = self.merging_read();
            attempt.open_in_session(&watch, &merging).await?
        };
        let silence_max = SILENCE_MAX + start.elapsed().min(SILENCE_MAX);
        Ok(EventStream {
            node: attempt.node,
            opened: Instant::now(),
            has_spoken: false,
            connection,
            parser: Parser::default(),
            messages: VecDeque::new(),
            silence_max,
            silence: Box::pin(sleep(silence_max)),
        })
    }
}

/// The reason why a stream has no further events.
#[derive(Debug, thiserror::Error)]
pub(super) enum StreamEnd {
    #[error("the stream of events ended")]
    Closed,
    #[error("the stream of events fell silent")]
    Silent,
    #[error("an event is malformed: {0}")]
    Malformed(#[from] serde_json::Error),
}

#[derive(Debug)]
pub(super) struct EventStream {
    pub(super) node: usize,
    pub(super) opened: Instant,
    /// True once a part of the body has arrived, if only a comment.
    pub(super) has_spoken: bool,
    connection: Box<Connection>,
    parser: Parser,
    messages: VecDeque<Message>,
    silence_max: Duration,
    silence: Pin<Box<Sleep>>,
}

impl EventStream {
    pub(super) fn poll_event(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<Received, StreamEnd>> {
        loop {
            while let Some(message) = self.messages.pop_front() {
                if let Some(received) = decode(message)? {
                    return Poll::Ready(Ok(received));
                }
            }
            // The timer is polled last: bytes that waited for a slow program disprove a silence.
            let chunk = self.connection.poll_chunk(context);
            if self.connection.has_received() || chunk.is_ready() {
                let expires = Instant::now() + self.silence_max;
                self.silence.as_mut().reset(expires);
            }
            match chunk {
                Poll::Ready(Some(bytes)) => {
                    self.has_spoken = true;
                    self.messages.extend(self.parser.feed(&bytes));
                }
                Poll::Ready(None) => return Poll::Ready(Err(StreamEnd::Closed)),
                Poll::Pending => {
                    ready!(self.silence.as_mut().poll(context));
                    return Poll::Ready(Err(StreamEnd::Silent));
                }
            }
        }
    }
}
