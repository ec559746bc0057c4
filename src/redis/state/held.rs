//! The replies that a home has written but must not send yet, because the writes that they show are
//! not confirmed (protocol §27). All commands between two sends share one wait.

use std::ops::Range;
use std::sync::Arc;

use crate::core::Millis;
use crate::core::id::Key;
use crate::core::redis::confirmations::ShardMask;
use crate::core::sharding::map::ShardMap;
use crate::service::site::{HomeTerm, KeyMarks};

/// The reply to one command, or the replies to several that ran together.
#[derive(Debug)]
pub(crate) struct HeldReply {
    /// The offsets of the replies in the output.
    pub(crate) range: Range<u64>,
    pub(crate) count: usize,
    pub(crate) writes: bool,
    /// True if the wait has failed, so that the replies must be replaced by errors.
    is_in_doubt: bool,
}

/// The keys that some commands have used.
#[derive(Debug, Default)]
pub(crate) struct KeyUse {
    pub(crate) shards: ShardMask,
    /// The keys that may have been written; `None` if there are none.
    pub(crate) marks: Option<KeyMarks>,
}

impl KeyUse {
    /// Records that `keys` are read. An empty slice stands for all keys.
    pub(crate) fn add_reads(&mut self, keys: &[Key], map: &ShardMap) {
        if keys.is_empty() || !map.is_sharded() {
            self.shards = ShardMask::ALL;
        } else {
            for key in keys {
                self.shards.insert(map.shard_of(key));
            }
        }
    }

    /// Records that `keys` are about to be written. An empty slice stands for all keys.
    pub(crate) fn add_writes(&mut self, keys: &[Key], map: &ShardMap, term: &Arc<HomeTerm>) {
        self.add_reads(keys, map);
        let marks = (self.marks).get_or_insert_with(|| KeyMarks::new(term.clone()));
        marks.add(keys);
    }

    /// Adds the keys of `other`, which must be of the same term.
    pub(crate) fn absorb(&mut self, other: Self) {
        self.shards.merge(other.shards);
        match (&mut self.marks, other.marks) {
            (Some(own), Some(theirs)) => own.absorb(theirs),
            (own, theirs) => *own = own.take().or(theirs),
        }
    }
}

/// One client's replies that wait for the lease or for copies.
#[derive(Debug, Default)]
pub(crate) struct HeldReplies {
    /// When the first command since the last wait was admitted.
    pub(crate) began_at: Millis,
    /// The keys of the commands since the last wait.
    pub(crate) keys: KeyUse,
    /// True if the running command may show an unconfirmed write.
    pub(crate) shows_unconfirmed: bool,
    replies: Vec<HeldReply>,
    /// The number of `replies` whose wait has ended.
    settled: usize,
}

impl HeldReplies {
    pub(crate) fn push(&mut self, range: Range<u64>, count: usize, writes: bool) {
        self.replies.push(HeldReply {
            range,
            count,
            writes,
            is_in_doubt: false,
        });
    }

    /// True if a finished command needs a wait that has not happened yet.
    pub(crate) fn is_pending(&self) -> bool {
        self.settled < self.replies.len() || self.keys.marks.is_some()
    }

    /// Records the result of the wait for all pending replies.
    pub(crate) fn settle(&mut self, is_in_doubt: bool) {
        for reply in &mut self.replies[self.settled..] {
            reply.is_in_doubt = is_in_doubt;
        }
        self.settled = self.replies.len();
        let keys = std::mem::take(&mut self.keys);
        if let Some(marks) = keys.marks.filter(|_| !is_in_doubt) {
            marks.release();
        }
    }

    /// Puts the replies of all writes in doubt. Returns false if there is none.
    pub(crate) fn doubt_writes(&mut self) -> bool {
        for reply in &mut self.replies {
            reply.is_in_doubt |= reply.writes;
        }
        self.replies.iter().any(|it| it.writes)
    }

    pub(crate) fn has_doubts(&self) -> bool {
        self.replies.iter().any(|it| it.is_in_doubt)
    }

    /// Forgets all replies, and returns those that are in doubt.
    pub(crate) fn take_doubted(&mut self) -> Vec<HeldReply> {
        self.settled = 0;
        let doubted = self.replies.drain(..).filter(|it| it.is_in_doubt).collect();
        self.replies.shrink_to(4);
        doubted
    }
}
