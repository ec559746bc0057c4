//! One connection of a watch: opens it at a node, and reads events until it ends or falls silent.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Mutex;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use super::backlog::without_superseded;
use super::event::{Received, decode};
use super::sse::Parser;
use crate::attempt::{Attempt, Job};
use crate::connection::Connection;
use crate::lock::lock;
use crate::request::{Operation, OperationKind};
use crate::response::{Refusal, Setback};
use crate::route::Envelope;

/// A node sends something every second. After this time without a byte, it counts as frozen. The
/// time that the stream took to open is added, up to the same amount, to allow for distance.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// A watch that has run reports a refusal only once it has lasted this long. A write may still be
/// on its way, and a script may be rewriting the nodes' tokens file.
pub(super) const REFUSAL_MAX: Duration = Duration::from_secs(10);

/// The stream reads no further ahead than this.
const BATCH_MAX_BYTES: usize = 4 << 20;

/// The subject and position of a watch. As a job, it opens a stream at that position.
#[derive(Debug, Clone)]
pub(super) struct Subscription {
    pub(super) prefix: String,
    pub(super) values: bool,
    pub(super) cursor: Option<String>,
    /// True from a `reset` to the next `synced`. A cursor from that time starts the watch again.
    pub(super) is_listing: bool,
    /// True if the watch skips the session's dependencies.
    pub(super) is_detached: bool,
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
        let watch = self.operation();
        let start = Instant::now();
        // A cursor has its own dependencies. Those of the session would only rule out more nodes.
        let connection = if self.is_detached || self.cursor.is_some() && !self.is_listing {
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
            events: VecDeque::new(),
            end: None,
            silence_max,
            silence: Box::pin(sleep(silence_max)),
        })
    }
}

/// Opens a stream for a watch that has run. Gives up once nodes have long lacked a dependency.
#[derive(Debug)]
pub(super) struct Resumption<'a> {
    pub(super) subscription: &'a Subscription,
    pub(super) unsatisfied_since: Mutex<Option<Instant>>,
}

impl Job for Resumption<'_> {
    type Output = EventStream;

    fn kind(&self) -> OperationKind {
        OperationKind::Read
    }

    async fn run(&self, attempt: &mut Attempt<'_>) -> Result<EventStream, Setback> {
        let result = self.subscription.run(attempt).await;
        if result.as_ref().is_err_and(Setback::is_unsatisfied) {
            let since = *lock(&self.unsatisfied_since).get_or_insert_with(Instant::now);
            if since.elapsed() >= REFUSAL_MAX {
                return Err(Setback::Refused(Refusal::unsatisfied()));
            }
        }
        result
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
    events: VecDeque<Received>,
    /// The end that follows `events`, if it has arrived.
    end: Option<StreamEnd>,
    silence_max: Duration,
    silence: Pin<Box<Sleep>>,
}

impl EventStream {
    pub(super) fn poll_event(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<Received, StreamEnd>> {
        loop {
            if let Some(received) = self.events.pop_front() {
                return Poll::Ready(Ok(received));
            }
            if let Some(end) = self.end.take() {
                return Poll::Ready(Err(end));
            }
            // The timer is polled last: bytes that waited for a slow program disprove a silence.
            let has_read = self.read_batch(context);
            if self.connection.has_received() || has_read {
                let expires = Instant::now() + self.silence_max;
                self.silence.as_mut().reset(expires);
            }
            if !has_read {
                ready!(self.silence.as_mut().poll(context));
                return Poll::Ready(Err(StreamEnd::Silent));
            }
        }
    }

    /// Reads all that has arrived into `events` and `end`. Returns false if there was nothing.
    fn read_batch(&mut self, context: &mut Context<'_>) -> bool {
        let mut events = Vec::new();
        let mut bytes = 0;
        let mut has_read = false;
        while self.end.is_none()
            && bytes < BATCH_MAX_BYTES
            && let Poll::Ready(chunk) = self.connection.poll_chunk(context)
        {
            has_read = true;
            self.end = match chunk {
                Some(chunk) => {
                    bytes += chunk.len();
                    self.parse(&chunk, &mut events).err()
                }
                None => Some(StreamEnd::Closed),
            };
        }
        self.events = without_superseded(events);
        has_read
    }

    fn parse(&mut self, chunk: &[u8], events: &mut Vec<Received>) -> Result<(), StreamEnd> {
        self.has_spoken = true;
        for message in self.parser.feed(chunk) {
            events.extend(decode(message)?);
        }
        Ok(())
    }
}
