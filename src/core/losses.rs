//! What is lost for ever, so that whoever names it can be told.
//!
//! A write is lost if everybody has everything up to its stamp, and nobody ever had it. So the last write of each stream is remembered after
//! it has left the clocks, for a while.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::clock::Clock;
use super::name::Stream;
use super::stamp::Stamp;

/// Streams whose last write is remembered.
const STREAMS_MAX: usize = 4_096;
/// For how long, in milliseconds: a week.
const KEEP_MS: u64 = 7 * 24 * 3_600 * 1_000;

/// Writes that are lost, by stream: after which stamp, up to which.
pub type Lost = BTreeMap<Stream, (Stamp, Stamp)>;

/// The JSON form, as in `"lost"`: by writer the first and the last stamp that is lost. `*` stands for all who had written up to `base`.
pub fn lost_to_json(lost: &Lost, base: Option<Stamp>) -> String {
    let base = base.map(|base| format!(r#""*":[0,{base}]"#));
    let lost = lost.iter().map(|(stream, (after, upto))| {
        let first = after.next();
        format!(r#""{}":[{first},{upto}]"#, stream.writer())
    });
    format!(
        "{{{}}}",
        base.into_iter().chain(lost).collect::<Vec<_>>().join(",")
    )
}

/// What a node remembers of streams that have ended.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Losses {
    /// The last write that anybody here ever had of each.
    last: Clock,
    /// What ended up to there may have been dropped from that.
    since: Stamp,
    /// Everything up to there was lost, with the memory of all who had it.
    nothing_before: Stamp,
}

impl Losses {
    /// This has left the clocks.
    pub fn note(&mut self, stream: Stream, last: Stamp) {
        self.last.raise(stream, last);
    }

    /// What anybody had of these streams may be gone.
    pub fn forget(&mut self, mut is_meant: impl FnMut(&Stream) -> bool) {
        self.last.retain(|stream, _| !is_meant(stream));
    }

    /// All have begun with nothing, and agree on that up to there.
    pub fn note_nothing_before(&mut self, stamp: Stamp) {
        self.nothing_before = self.nothing_before.max(stamp);
    }

    /// Whether a client that has seen everything up to `base` has seen what is lost.
    pub fn has_lost(&self, base: Stamp) -> bool {
        base > Stamp::ZERO && base <= self.nothing_before
    }

    /// The last write of a stream that anybody had, if this one, which is waited for no more, is lost.
    pub fn last_before(&self, stream: &Stream, stamp: Stamp, has: &Clock) -> Option<Stamp> {
        let last = self.last.get(stream).max(has.get(stream));
        (last < stamp && stamp > self.since).then_some(last)
    }

    /// Takes over what another node remembers.
    pub fn merge(&mut self, other: &Self) {
        self.last.merge(&other.last);
        self.since = self.since.max(other.since);
        self.nothing_before = self.nothing_before.max(other.nothing_before);
    }

    /// Whether anything is to be dropped.
    pub fn is_too_much(&self, now_ms: u64) -> bool {
        let since = self.kept_since(now_ms);
        self.last.iter().any(|(_, stamp)| stamp <= since)
    }

    /// Drops what is too old or too much.
    pub fn limit(&mut self, now_ms: u64) {
        let since = self.kept_since(now_ms);
        self.last.retain(|_, stamp| stamp > since);
        self.since = self.since.max(since);
    }

    fn kept_since(&self, now_ms: u64) -> Stamp {
        let since = Stamp::at(now_ms.saturating_sub(KEEP_MS));
        let Some(excess) = self.last.len().checked_sub(STREAMS_MAX + 1) else {
            return since;
        };
        let mut stamps: Vec<Stamp> = self.last.iter().map(|(_, stamp)| stamp).collect();
        stamps.sort_unstable();
        since.max(stamps[excess])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::{name, stream};

    #[test]
    fn what_comes_after_the_last_write_that_anybody_had_is_lost() {
        let (mut losses, mut has) = (Losses::default(), Clock::default());
        let stamp = |ms| Stamp::at(ms);
        losses.note(stream(1), stamp(5));
        assert_eq!(
            losses.last_before(&stream(1), stamp(7), &has),
            Some(stamp(5))
        );
        assert_eq!(losses.last_before(&stream(1), stamp(5), &has), None);
        has.raise(name(1, 7).stream, stamp(7));
        assert_eq!(losses.last_before(&stream(1), stamp(7), &has), None);
    }

    #[test]
    fn of_what_ended_too_long_ago_nothing_is_said() {
        let (mut losses, has) = (Losses::default(), Clock::default());
        losses.note(stream(1), Stamp::at(5));
        losses.limit(KEEP_MS + 6);
        assert_eq!(losses.last_before(&stream(1), Stamp::at(6), &has), None);
        let later = losses.last_before(&stream(1), Stamp::at(7), &has);
        assert_eq!(later, Some(Stamp::ZERO));
    }
}
