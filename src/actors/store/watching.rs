//! Reports changed keys to watches and to blocked Redis pops, such as BLPOP. A watch gets one
//! shard's changes from a *feed*. The node that serves the watch fetches the feed's updates by long
//! polling.
//!
//! The rules are in [`Feeds`]. This module holds the polls that wait, and runs the *pulse*, the
//! feeds' periodic timer. While no watch is open, the store tracks no changes and runs no timer.

use std::collections::BTreeMap;
use std::time::Duration;

use actix::{AsyncContext, Context, Handler};
use tokio::sync::mpsc;

use super::Store;
use crate::core::gate::ClientOutcome;
use crate::core::id::Key;
use crate::core::request::ClientRefusal;
use crate::core::store::Job;
use crate::core::watch::{Feeds, OpenError, PULSE_MS, PollResponse, ReaderId};
use crate::messages::mailbox::{Mail, Reply};
use crate::messages::store::{
    AdvanceFeeds, AwaitChanges, FindKeys, OpenFeed, PollFeeds, ReadWatchStamp,
};
use crate::metrics::as_gauge;

/// The store's state for watches: the feeds (streams of changes), and the long polls that wait for
/// their updates.
#[derive(Debug)]
pub(super) struct Watching {
    pub(super) feeds: Feeds,
    polls: BTreeMap<ReaderId, Reply<PollResponse>>,
    /// The channel on which changes of awaited keys are reported; `None` before the first
    /// `AwaitChanges`.
    changes: Option<mpsc::UnboundedSender<Key>>,
    /// True while the feeds' periodic timer runs and the store tracks changed keys.
    is_active: bool,
}

impl Watching {
    pub(super) fn new(feeds: Feeds) -> Self {
        Self {
            feeds,
            polls: BTreeMap::new(),
            changes: None,
            is_active: false,
        }
    }
}

impl Store {
    /// Reports changed keys to blocked Redis commands, and runs
    /// [`update_feeds`](Self::update_feeds) for a bounded amount of work. A background job does any
    /// remaining work. Call this function after every change.
    pub(super) fn serve_feeds(&mut self) {
        while let Some(key) = self.versions.changed_keys_mut().pop_awaited() {
            if let Some(changes) = &self.watching.changes {
                let _ = changes.send(key);
            }
        }
        if !self.watching.is_active {
            return;
        }
        self.begin_step();
        self.update_feeds();
        if self.versions.meter().is_spent() {
            self.jobs.add(Job::UpdateFeeds);
        }
    }

    /// Passes changed and expired keys to the feeds, and answers the polls that have updates.
    pub(super) fn update_feeds(&mut self) {
        let Watching { feeds, polls, .. } = &mut self.watching;
        feeds.catch_up(&mut self.versions);
        let due = polls.keys().filter(|reader| feeds.is_answer_due(**reader));
        for reader in due.copied().collect::<Vec<_>>() {
            self.answer_poll(reader);
        }
    }

    /// Answers the waiting poll of `reader`, if there is one.
    fn answer_poll(&mut self, reader: ReaderId) {
        let Watching { feeds, polls, .. } = &mut self.watching;
        if let Some(reply) = polls.remove(&reader) {
            let updates = feeds.take_updates(reader, &self.versions);
            if reply.send(PollResponse::Updates(reader, updates)).is_err() {
                feeds.drop_reader(reader);
            }
        }
    }

    /// Starts the feeds' periodic timer and the tracking of changed keys, if there are feeds or
    /// readers. Only the timer's own callback, `pulse`, stops the timer and the tracking, so two
    /// timers never run at once.
    fn start_pulse(&mut self, ctx: &mut Context<Self>) {
        if !self.watching.is_active && !self.watching.feeds.is_idle() {
            self.watching.is_active = true;
            self.versions.changed_keys_mut().set_enabled(true);
            ctx.run_later(Duration::from_millis(PULSE_MS), Self::pulse);
        }
    }

    fn pulse(&mut self, ctx: &mut Context<Self>) {
        self.watching.feeds.pulse();
        self.serve_feeds();
        let feeds = &self.watching.feeds;
        let metrics = &self.parts.metrics;
        metrics.feeds.set(as_gauge(feeds.count()));
        metrics.feed_backlog.set(as_gauge(feeds.longest_backlog()));
        self.watching.is_active = false;
        self.start_pulse(ctx);
        self.versions
            .changed_keys_mut()
            .set_enabled(self.watching.is_active);
        self.end_message(ctx);
    }

    fn open_feed(&mut self, open: OpenFeed) {
        self.begin_step();
        let feeds = &mut self.watching.feeds;
        feeds.advance(open.progress, &self.versions);
        let outcome = match feeds.open(open.query, &open.cursor, &self.versions) {
            Ok(feed) => ClientOutcome::FeedOpened(feed),
            Err(OpenError::Reset(reason)) => ClientOutcome::CursorRejected(reason),
            Err(OpenError::NotReady) => ClientOutcome::Refused(ClientRefusal::Starting),
            Err(OpenError::Full) => ClientOutcome::Refused(ClientRefusal::Overloaded),
        };
        open.reply.send(outcome);
    }

    fn hold_poll(&mut self, PollFeeds { poll, reply }: PollFeeds) {
        // The new poll replaces the reader's previous poll, which gets an empty response. Had there
        // been updates, the previous poll would already have been answered.
        if let Some(reader) = poll.reader {
            self.answer_poll(reader);
        }
        let Some(reader) = self.watching.feeds.poll(&poll) else {
            let _ = reply.send(PollResponse::UnknownReader);
            return;
        };
        self.watching.polls.insert(reader, reply);
        // A reader's first poll is answered at once. The response carries the reader's ID, which
        // the reader needs in order to poll for further feeds.
        if poll.reader.is_none() {
            self.answer_poll(reader);
        }
    }
}

impl Handler<Mail<OpenFeed>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<OpenFeed>, ctx: &mut Context<Self>) {
        self.open_feed(mail.open());
        self.start_pulse(ctx);
        self.serve_feeds();
        self.end_message(ctx);
    }
}

impl Handler<Mail<PollFeeds>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<PollFeeds>, ctx: &mut Context<Self>) {
        self.hold_poll(mail.open());
        self.start_pulse(ctx);
        self.serve_feeds();
        self.end_message(ctx);
    }
}

impl Handler<Mail<AwaitChanges>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<AwaitChanges>, _: &mut Context<Self>) {
        let request = mail.open();
        let changed_keys = self.versions.changed_keys_mut();
        for key in request.dropped {
            changed_keys.set_awaited(key, false);
        }
        for key in request.keys {
            changed_keys.set_awaited(key, true);
        }
        self.watching.changes = Some(request.changes);
    }
}

impl Handler<Mail<FindKeys>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<FindKeys>, _: &mut Context<Self>) {
        let FindKeys { keys, reply } = mail.open();
        let _ = reply.send(keys.iter().map(|it| self.versions.may_have(it)).collect());
    }
}

impl Handler<Mail<ReadWatchStamp>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadWatchStamp>, _: &mut Context<Self>) {
        let ReadWatchStamp {
            key,
            watches,
            reply,
        } = mail.open();
        let stamps = &mut self.versions.changed_keys_mut().stamps;
        let _ = reply.send(if watches {
            Some(stamps.watch(&key, self.parts.first_feed_id))
        } else {
            stamps.stamp(&key)
        });
    }
}

impl Handler<Mail<AdvanceFeeds>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<AdvanceFeeds>, _: &mut Context<Self>) {
        let AdvanceFeeds { progress, uptime } = mail.open();
        self.begin_step();
        self.watching.feeds.advance(progress, &self.versions);
        self.serve_feeds();
        self.served_pages.advance(uptime);
        let deletes = self.versions.recent_deletes_mut();
        deletes.advance(uptime);
        let gauge = &self.parts.metrics.recent_deletes_bytes;
        gauge.set(as_gauge(deletes.bytes()));
        let journal = self.versions.journal_mut();
        journal.advance(uptime);
        let gauge = &self.parts.metrics.journal_bytes;
        gauge.set(as_gauge(journal.bytes()));
    }
}
