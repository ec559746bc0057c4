//! The subscriptions of a node's connections, and the delivery of messages to them (ADR 49).
//!
//! Invariant: a subscriber gets each matching message that reaches the node, in order, or else its
//! connection is closed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::core::wire::relay::SubscriptionQuery;
use bytes::Bytes;

use super::mailbox::{Piece, SubscriberMailbox};
use crate::budget::ResponseBudget;
use crate::config::SiteMemory;
use crate::redis::keyspace::glob::Pattern;
use crate::redis::resp::error::{CommandError, CommandResult};

/// The Redis Sentinel channel on which a node announces a new master. The master is the node that
/// runs the site's commands. No client may publish on this channel.
pub(crate) const SWITCH_MASTER: &[u8] = b"+switch-master";

/// The limits on the length of a channel or pattern, and on the steps of one match. They are needed
/// because each message is matched against all patterns without yielding.
pub(crate) const NAME_MAX_BYTES: usize = 1_024;
const MATCH_STEPS_MAX: usize = 8_192;
/// The most matching steps for one message, divided evenly among all patterns. In addition, each
/// pattern gets one step for each byte of the channel's name.
const MESSAGE_STEPS_MAX: usize = 1_024 * MATCH_STEPS_MAX;

/// Identifies a subscriber. Later subscribers have larger numbers.
pub(crate) type SubscriberId = u64;

type Recipients = BTreeMap<SubscriberId, Arc<SubscriberMailbox>>;

/// The kind of name to which a client subscribes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Topic {
    Channel,
    Pattern,
}

impl Topic {
    /// Estimates the memory of one subscription.
    fn weight(self, name: &[u8]) -> usize {
        match self {
            Self::Channel => 320 + 2 * name.len(),
            Self::Pattern => 320 + 2 * name.len() + Pattern::weight(name),
        }
    }
}

#[derive(Debug, Default)]
struct Subscriptions {
    all: Recipients,
    channels: BTreeMap<Vec<u8>, Recipients>,
    patterns: BTreeMap<Vec<u8>, (Pattern, Recipients)>,
    bytes: usize,
    latest_id: SubscriberId,
}

/// A node's subscriptions to channels and patterns.
#[derive(Debug)]
pub(crate) struct Channels {
    subscriptions: Mutex<Subscriptions>,
    memory: SiteMemory,
    is_sentinel: bool,
    pub(crate) deliveries: ResponseBudget,
    pub(crate) closed_slow: AtomicU64,
    pub(crate) closed_missed: AtomicU64,
}

impl Channels {
    pub(crate) fn new(memory: SiteMemory) -> Self {
        Self {
            subscriptions: Mutex::default(),
            memory,
            is_sentinel: false,
            deliveries: ResponseBudget::with_limit(memory.deliveries),
            closed_slow: AtomicU64::default(),
            closed_missed: AtomicU64::default(),
        }
    }

    /// Creates the subscription table of the Sentinel port. That port's subscribers get none of the
    /// messages that clients publish.
    pub(crate) fn of_sentinel(memory: SiteMemory) -> Self {
        Self {
            is_sentinel: true,
            ..Self::new(memory)
        }
    }

    pub(crate) fn new_subscriber(&self) -> Subscriber<'_> {
        let mut subscriptions = self.lock();
        subscriptions.latest_id += 1;
        let subscriber = Subscriber {
            channels: self,
            id: subscriptions.latest_id,
            mailbox: Arc::default(),
            names: Default::default(),
        };
        subscriptions
            .all
            .insert(subscriber.id, subscriber.mailbox.clone());
        subscriber
    }

    /// Returns the number of subscribers, and the bytes of their subscriptions.
    pub(crate) fn size(&self) -> (usize, usize) {
        let subscriptions = self.lock();
        (subscriptions.all.len(), subscriptions.bytes)
    }

    /// Returns the numbers of the channels and of the patterns that have subscribers.
    pub(crate) fn topic_counts(&self) -> (usize, usize) {
        let subscriptions = self.lock();
        (subscriptions.channels.len(), subscriptions.patterns.len())
    }

    pub(crate) fn latest_subscriber(&self) -> Option<SubscriberId> {
        self.lock().all.keys().next_back().copied()
    }

    /// Returns the number of subscriptions that match `channel`.
    pub(crate) fn count(&self, channel: &[u8]) -> usize {
        self.matches(&self.lock(), channel)
            .map(|it| it.1.len())
            .sum()
    }

    /// Returns the channels or patterns that `query` selects and that have subscribers, each with
    /// its number of subscribers.
    pub(crate) fn survey(&self, query: &SubscriptionQuery) -> BTreeMap<Bytes, usize> {
        let Subscriptions {
            channels, patterns, ..
        } = &*self.lock();
        let entry =
            |(name, recipients): (&Vec<u8>, &Recipients)| (name.clone().into(), recipients.len());
        match query {
            SubscriptionQuery::Channels(names) => names
                .iter()
                .filter_map(|it| channels.get_key_value(&it[..]))
                .map(entry)
                .collect(),
            SubscriptionQuery::Prefix(prefix) => channels
                .range(prefix.to_vec()..)
                .take_while(|it| it.0.starts_with(prefix))
                .map(entry)
                .collect(),
            SubscriptionQuery::Patterns => patterns
                .iter()
                .map(|(name, it)| entry((name, &it.1)))
                .collect(),
        }
    }

    /// A quick check that compares no pattern. If the result is false, no subscription matches
    /// `channel`.
    pub(crate) fn may_match(&self, channel: &[u8]) -> bool {
        let subscriptions = self.lock();
        !subscriptions.patterns.is_empty() || subscriptions.channels.contains_key(channel)
    }

    /// Estimates the work of delivering a message to this number of `recipients`. The unit is bytes
    /// processed, as for `Pace`.
    pub(crate) fn work(&self, channel: &[u8], payload: &[u8], recipients: usize) -> usize {
        let matching = 8 * channel.len() * self.lock().patterns.len();
        matching.saturating_add(recipients.saturating_mul(64 + payload.len()))
    }

    /// Gives a message to each matching subscription, and returns the number of those
    /// subscriptions.
    pub(crate) fn deliver(&self, channel: &[u8], payload: &[u8]) -> usize {
        let subscriptions = self.lock();
        let budget = &self.deliveries;
        let mut body = None;
        let mut count = 0;
        for (pattern, recipients) in self.matches(&subscriptions, channel) {
            let places = recipients.len();
            let head = match pattern {
                None => Piece::new(b"3\r\n", &[b"message"], places, budget),
                Some(pattern) => Piece::new(b"4\r\n", &[b"pmessage", pattern], places, budget),
            };
            let body = body.get_or_insert_with(|| Piece::new(b"", &[channel, payload], 0, budget));
            let delivery = [head, body.clone()];
            count += recipients.values().filter(|it| it.push(&delivery)).count();
        }
        drop(body);
        self.close_slowest(&subscriptions.all);
        count
    }

    /// Closes the subscribers with IDs up to `latest`, because a message was lost. A closed
    /// connection is the only way to tell a Redis client of such a loss.
    pub(crate) fn close_after_gap(&self, latest: SubscriberId) {
        for (_, mailbox) in self.lock().all.range(..=latest) {
            close(mailbox, &self.closed_missed);
        }
    }

    /// Iterates over the recipients of `channel`, each with its pattern if it has subscribed by
    /// one.
    fn matches<'s>(
        &self,
        subscriptions: &'s Subscriptions,
        channel: &[u8],
    ) -> impl Iterator<Item = (Option<&'s [u8]>, &'s Recipients)> {
        let share = MESSAGE_STEPS_MAX / subscriptions.patterns.len().max(1);
        let steps_max = (share + channel.len()).min(MATCH_STEPS_MAX);
        // On the ordinary Redis port, Sentinel's announcements match no pattern. Applications that
        // subscribe to `*` must not receive the announcements.
        let takes_patterns = self.is_sentinel || channel != SWITCH_MASTER;
        let patterns = subscriptions
            .patterns
            .iter()
            .filter(move |_| takes_patterns);
        let matching = patterns.filter_map(move |(text, (pattern, recipients))| {
            let Ok(comparison) = pattern.compare_within(channel, steps_max) else {
                for mailbox in recipients.values() {
                    close(mailbox, &self.closed_slow);
                }
                return None;
            };
            comparison.is_match.then_some((Some(&text[..]), recipients))
        });
        let exact = subscriptions.channels.get(channel).map(|it| (None, it));
        exact.into_iter().chain(matching)
    }

    fn close_slowest(&self, all: &Recipients) {
        while self.deliveries.used() > self.memory.deliveries
            && let Some(most @ 1..) = all.values().map(|it| it.bytes()).max()
        {
            for mailbox in all.values().filter(|it| it.bytes() > most / 2) {
                close(mailbox, &self.closed_slow);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Subscriptions> {
        self.subscriptions
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

fn close(mailbox: &SubscriberMailbox, closed: &AtomicU64) {
    if mailbox.close() {
        closed.fetch_add(1, Ordering::Relaxed);
    }
}

/// The subscriptions of one connection. Dropping this value ends the subscriptions.
#[derive(Debug)]
pub(crate) struct Subscriber<'a> {
    channels: &'a Channels,
    id: SubscriberId,
    pub(crate) mailbox: Arc<SubscriberMailbox>,
    names: [BTreeSet<Vec<u8>>; 2],
}

impl Subscriber<'_> {
    pub(crate) fn names(&self, topic: Topic) -> &BTreeSet<Vec<u8>> {
        &self.names[topic as usize]
    }

    pub(crate) fn count(&self) -> usize {
        self.names.iter().map(BTreeSet::len).sum()
    }

    /// Subscribes to a channel or a pattern. Returns true if the subscription is new.
    pub(crate) fn add(&mut self, topic: Topic, name: &[u8]) -> CommandResult<bool> {
        if self.names(topic).contains(name) {
            return Ok(false);
        }
        let table = &mut *self.channels.lock();
        let limit = self.channels.memory.subscriptions;
        if table.bytes + topic.weight(name) > limit {
            return Err(CommandError::unsupported(format!(
                "the node's subscriptions exceed {limit} bytes (1/8 of --bodies-max-bytes)"
            )));
        }
        let recipients = match topic {
            Topic::Channel => table.channels.entry(name.to_vec()).or_default(),
            Topic::Pattern => {
                let new = (Pattern::new(name)?, Recipients::new());
                &mut table.patterns.entry(name.to_vec()).or_insert(new).1
            }
        };
        recipients.insert(self.id, self.mailbox.clone());
        table.bytes += topic.weight(name);
        Ok(self.names[topic as usize].insert(name.to_vec()))
    }

    pub(crate) fn remove(&mut self, topic: Topic, name: &[u8]) {
        if !self.names[topic as usize].remove(name) {
            return;
        }
        let table = &mut *self.channels.lock();
        table.bytes -= topic.weight(name);
        let was_last = |it: &mut Recipients| it.remove(&self.id).is_some() && it.is_empty();
        if topic == Topic::Channel {
            if table.channels.get_mut(name).is_some_and(was_last) {
                table.channels.remove(name);
            }
        } else if table
            .patterns
            .get_mut(name)
            .is_some_and(|it| was_last(&mut it.1))
        {
            table.patterns.remove(name);
        }
    }

    pub(crate) fn close_as_slow(&self) {
        close(&self.mailbox, &self.channels.closed_slow);
    }
}

impl Drop for Subscriber<'_> {
    fn drop(&mut self) {
        self.mailbox.close();
        for topic in [Topic::Channel, Topic::Pattern] {
            while let Some(name) = self.names(topic).first().cloned() {
                self.remove(topic, &name);
            }
        }
        self.channels.lock().all.remove(&self.id);
    }
}
