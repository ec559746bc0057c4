//! Joins successive streams into one sequence of events, and records the events in the session.
//!
//! A survey runs beside the current stream and discards the events that it receives. Delivering
//! them could put a write of an isolated node into the cursor, and no other node could then resume
//! the watch. The current stream is dropped only after a better one has opened.
//!
//! Each event adds a metadata token to the session, and only a node can merge tokens of an unknown
//! shape. If they pile up, the follower makes a small read, which replaces them by one.

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::BoxFuture;
use super::choice::{Backoff, NodeChoice, Report};
use super::event::{Event, Received};
use super::stream::{EventStream, REFUSAL_MAX, Resumption, StreamEnd, Subscription};
use crate::call::Caller;
use crate::error::Error;
use crate::lock::lock;

/// With this many tokens in the session, the follower merges them before it reads on.
const TOKENS_MAX: usize = 256;
/// The same limit after a `synced` event. It keeps the session's other requests small.
const TOKENS_AT_REST_MAX: usize = 16;
/// After a merge has failed, the follower tries no other for this long.
const MERGE_PAUSE: Duration = Duration::from_secs(10);
/// A survey skips a node that sends events for this long, but no `synced`.
const REPORT_TIMEOUT: Duration = Duration::from_secs(60);

/// The latest failure while a watch is reconnecting; otherwise `None`.
pub(super) type Interruption = Arc<Mutex<Option<Error>>>;

pub(super) struct Follower {
    caller: Caller,
    subscription: Subscription,
    stream: EventStream,
    survey: Option<BoxFuture<Option<Report>>>,
    choice: NodeChoice,
    backoff: Backoff,
    interruption: Interruption,
    /// True if the last event was `synced`.
    is_at_rest: bool,
    merge_not_before: Instant,
}

enum Progress {
    Received(Received),
    Ended(StreamEnd),
    Surveyed(Option<Report>),
}

impl Follower {
    /// Opens the first stream, within the session's deadline.
    pub(super) async fn start(
        caller: Caller,
        subscription: Subscription,
        interruption: Interruption,
    ) -> Result<Self, Error> {
        Ok(Self {
            stream: caller.call(&subscription).await?,
            caller,
            subscription,
            survey: None,
            choice: NodeChoice::default(),
            backoff: Backoff::default(),
            interruption,
            is_at_rest: false,
            merge_not_before: Instant::now(),
        })
    }

    pub(super) fn cursor(&self) -> Option<&str> {
        self.subscription.cursor.as_deref()
    }

    /// Returns the next event. The caller must not cancel the future and then call again.
    pub(super) async fn next(&mut self) -> Result<Event, Error> {
        // The rare steps are boxed, because the caller allocates this future for each event.
        if self.is_merge_due() {
            Box::pin(self.merge_tokens()).await;
        }
        loop {
            match poll_fn(|context| self.poll_progress(context)).await {
                Progress::Received(received) => return Ok(self.record(received)),
                Progress::Ended(end) => Box::pin(self.reconnect(end)).await?,
                Progress::Surveyed(best) => Box::pin(self.settle(best)).await,
            }
        }
    }

    fn poll_progress(&mut self, context: &mut Context<'_>) -> Poll<Progress> {
        if let Some(survey) = &mut self.survey
            && let Poll::Ready(best) = survey.as_mut().poll(context)
        {
            self.survey = None;
            return Poll::Ready(Progress::Surveyed(best));
        }
        let event = self.stream.poll_event(context);
        if self.stream.has_spoken {
            *lock(&self.interruption) = None;
        }
        event.map(|event| event.map_or_else(Progress::Ended, Progress::Received))
    }

    fn record(&mut self, received: Received) -> Event {
        if let Some(metadata) = &received.metadata {
            self.caller.context().update(&[], metadata);
        }
        if received.cursor.is_some() {
            self.subscription.cursor = received.cursor;
        }
        self.is_at_rest = matches!(received.event, Event::Synced { .. });
        self.subscription.is_listing |= matches!(received.event, Event::Reset);
        if let Event::Synced { unreachable } = received.event {
            self.subscription.is_listing = false;
            if !self.choice.reported(unreachable, Instant::now()) {
                self.survey = None;
            } else if self.survey.is_none() {
                let caller = self.caller.clone();
                let subscription = self.subscription.clone();
                self.survey = Some(Box::pin(survey(caller, subscription, self.stream.node)));
            }
        }
        received.event
    }

    /// Replaces a stream that has ended. Fails only if the nodes refuse for good or for long.
    async fn reconnect(&mut self, end: StreamEnd) -> Result<(), Error> {
        let cluster = self.caller.cluster();
        let node = self.stream.node;
        cluster.failed(node);
        self.survey = None;
        let said = vec![format!("{}: {end}", cluster.address(node))];
        let mut failure = Error::NoAnswer { write: None, said };
        let mut lifetime = self.stream.opened.elapsed();
        let resumption = Resumption {
            subscription: &self.subscription,
            unsatisfied_since: Mutex::default(),
        };
        let mut denied_since = None;
        loop {
            *lock(&self.interruption) = Some(failure);
            sleep(self.backoff.after(lifetime)).await;
            let result = self.caller.call(&resumption).await;
            let is_denial_new = matches!(result, Err(Error::Denied { .. })) && {
                let since = denied_since.get_or_insert_with(Instant::now);
                since.elapsed() < REFUSAL_MAX.min(self.caller.deadline)
            };
            match result {
                Ok(stream) => {
                    self.stream = stream;
                    return Ok(());
                }
                Err(error) if is_fatal(&error) && !is_denial_new => {
                    *lock(&self.interruption) = None;
                    return Err(error);
                }
                Err(error) => (failure, lifetime) = (error, Duration::ZERO),
            }
        }
    }

    /// Moves to the best node of a survey, if that is better than the current one.
    async fn settle(&mut self, best: Option<Report>) {
        if let Some(node) = self.choice.surveyed(best, Instant::now())
            && let Some(stream) = self.caller.try_at(node, &self.subscription).await
        {
            self.caller.cluster().failed(self.stream.node);
            self.caller.cluster().responded(node);
            self.stream = stream;
        }
    }

    fn is_merge_due(&self) -> bool {
        let limit = if self.is_at_rest {
            TOKENS_AT_REST_MAX
        } else {
            TOKENS_MAX
        };
        self.caller.context().tokens().len() >= limit && Instant::now() >= self.merge_not_before
    }

    /// Merges the session's tokens at the current node, which has the writes of the events.
    async fn merge_tokens(&mut self) {
        let read = self.subscription.merging_read();
        if self.caller.try_at(self.stream.node, &read).await.is_none() {
            self.merge_not_before = Instant::now() + MERGE_PAUSE;
        }
    }
}

fn is_fatal(error: &Error) -> bool {
    match error {
        Error::Refused { status, .. } => matches!(status, 400 | 404 | 503) && !error.is_foreign(),
        Error::Denied { .. } | Error::Input(_) => true,
        _ => false,
    }
}

/// Asks each node except `current` once, until one reports 0. Returns the best report.
async fn survey(caller: Caller, subscription: Subscription, current: usize) -> Option<Report> {
    let mut reports = Vec::new();
    for node in (0..caller.cluster().len()).filter(|node| *node != current) {
        let Some(stream) = caller.try_at(node, &subscription).await else {
            continue;
        };
        if let Ok(Some(unreachable)) = timeout(REPORT_TIMEOUT, first_count(stream)).await {
            reports.push(Report { unreachable, node });
            if unreachable == 0 {
                break;
            }
        }
    }
    reports.into_iter().min()
}

/// Returns the count of the stream's first `synced` event.
async fn first_count(mut stream: EventStream) -> Option<u64> {
    loop {
        let received = poll_fn(|context| stream.poll_event(context)).await.ok()?;
        if let Event::Synced { unreachable } = received.event {
            return Some(unreachable);
        }
    }
}
