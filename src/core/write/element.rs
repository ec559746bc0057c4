//! The labels of *elements*, the parts of lists and streams (ADR 60).
//!
//! A label is a sequence of fixed-width numbers, encoded so that labels sort like their numbers.
//! The last number is a random *nonce*, which distinguishes the elements that two sites write at
//! the same position.
//!
//! | element | label |
//! |---|---|
//! | Of a list | Its position, any fractions of that, and the nonce |
//! | An entry of a stream | The two halves of its ID, and the nonce |
//! | A *mark*, which keeps an ID once its entry is gone | `~`, and the two halves |
//!
//! Labels are stored, so later releases must be able to read these forms.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::core::id::timestamp::Timestamp;

/// The 64 digits in which labels encode numbers, in ascending order. None needs an escape in JSON.
const DIGITS: &[u8; 64] = b"-0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz";

/// The prefix of a mark, the hidden element that keeps the ID of a removed stream entry. The prefix
/// sorts after every digit.
pub(crate) const MARK: &str = "~";

/// The number of digits for each number in a list element's label. The width is small enough that a
/// tombstone's label needs no allocation.
const WIDTH: usize = 10;
/// The number of digits for each half of a stream entry's ID.
const ID_WIDTH: usize = 11;

/// The exclusive upper bound on each number in a list element's label.
const END: u64 = 1 << (6 * WIDTH);
const MIDDLE: u64 = END / 2;
/// The number of list positions for each millisecond. A push takes its position from the current
/// time, so more pushes than this in one millisecond use the positions of later times.
const POSITIONS_PER_MS: u64 = 1 << 10;
/// The distance from an inserted element's number to its neighbour's number, when the new number is
/// bounded on only one side. A fixed step, unlike halving the free range, leaves room for a long
/// series of insertions before the labels need a further number.
const FRACTION_STEP: u64 = 1 << 28;

/// The type of a key that consists of elements.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ElementKind {
    /// A Redis list, whose elements are strings.
    List,
    /// A Redis stream, whose elements are entries, each an array of names and values.
    Stream,
}

/// One end of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListEnd {
    /// The left end, where LPUSH adds.
    Head,
    /// The right end, where RPUSH adds.
    Tail,
}

fn push_number(label: &mut String, number: u64, width: usize) {
    let digit = |place: usize| char::from(DIGITS[((number >> (6 * place)) & 63) as usize]);
    label.extend((0..width).rev().map(digit));
}

fn numbers(label: &str, width: usize) -> impl Iterator<Item = u64> {
    let value = |digit: &u8| DIGITS.partition_point(|it| it < digit) as u64;
    let number = move |digits: &[u8]| digits.iter().fold(0, |sum, it| sum << 6 | value(it));
    label.as_bytes().chunks_exact(width).map(number)
}

/// Appends the random `nonce` to `label`. The nonce is made odd, so that the label never ends in
/// the number zero. No other label could sort between such a label and the same label without the
/// zero.
fn with_nonce(mut label: String, nonce: u64) -> Arc<str> {
    push_number(&mut label, nonce | 1, WIDTH);
    label.into()
}

fn label_at(position: u64, nonce: u64) -> Arc<str> {
    let mut label = String::with_capacity(2 * WIDTH);
    push_number(&mut label, position, WIDTH);
    with_nonce(label, nonce)
}

/// Iterates over the labels for elements that are pushed at `end`. `outermost` is the label of the
/// element that is now at that end. The new positions lie beyond that element, and are derived from
/// `now`, so that concurrent pushes merge in the order of time.
pub(crate) fn pushed_labels(
    end: ListEnd,
    outermost: Option<&str>,
    now: Timestamp,
    nonce: u64,
) -> impl Iterator<Item = Arc<str>> + use<> {
    let distance = now.ms().saturating_mul(POSITIONS_PER_MS).min(MIDDLE / 2);
    let taken = outermost.and_then(|it| numbers(it, WIDTH).next());
    let first = match end {
        ListEnd::Head => (MIDDLE - distance).min(taken.map_or(END, |it| it.saturating_sub(1))),
        ListEnd::Tail => (MIDDLE + distance).max(taken.map_or(0, |it| it + 1)),
    };
    (0..).map(move |index| match end {
        ListEnd::Head => label_at(first.saturating_sub(index), nonce),
        ListEnd::Tail => label_at(first + index, nonce),
    })
}

/// Returns the label under which an import writes the list element with this index. The label is
/// the same if the import is repeated. The label sorts after all pushes at the head, and before all
/// pushes at the tail.
pub fn imported_label(index: u32) -> Arc<str> {
    label_at(MIDDLE + u64::from(index), 0)
}

/// Returns a label that sorts between `lower` and `upper`. `None` stands for an end of the list.
pub(crate) fn label_between(lower: Option<&str>, upper: Option<&str>, nonce: u64) -> Arc<str> {
    let mut lows = numbers(lower.unwrap_or_default(), WIDTH);
    let mut highs = upper.map(|it| numbers(it, WIDTH));
    let mut label = String::new();
    loop {
        let low = lows.next();
        let high = highs.as_mut().and_then(Iterator::next);
        let floor = low.unwrap_or(0);
        let gap = high.unwrap_or(END).saturating_sub(floor);
        if gap > 1 {
            let step = FRACTION_STEP.min(gap / 2);
            let number = match (low, high) {
                (Some(low), None) => low + step,
                (None, Some(high)) => high - step,
                _ => floor + gap / 2,
            };
            push_number(&mut label, number, WIDTH);
            return with_nonce(label, nonce);
        }
        push_number(&mut label, floor, WIDTH);
        // After a gap of 1, the label already sorts before `upper`, so the remaining numbers of
        // `upper` are ignored.
        highs.take_if(|_| gap == 1);
    }
}

/// The ID of a stream's entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub struct StreamId {
    /// The first half of the ID, usually the entry's Unix time in milliseconds.
    pub ms: u64,
    /// The second half of the ID, which numbers the entries within one millisecond.
    pub sequence: u64,
}

impl StreamId {
    /// The ID `0-0`, which no entry can have.
    pub const ZERO: Self = Self { ms: 0, sequence: 0 };
    /// The greatest ID.
    pub const MAX: Self = Self {
        ms: u64::MAX,
        sequence: u64::MAX,
    };

    /// Parses `MS-SEQUENCE`, or `MS` alone, which gets `default_sequence`.
    pub fn parse(text: &[u8], default_sequence: u64) -> Option<Self> {
        let text = str::from_utf8(text).ok()?;
        let (ms, sequence) = match text.split_once('-') {
            Some((ms, sequence)) => (ms, sequence.parse().ok()?),
            None => (text, default_sequence),
        };
        Some(Self {
            ms: ms.parse().ok()?,
            sequence,
        })
    }

    /// Decodes the ID from the label of a stream entry, or of the mark that a removed entry has
    /// left.
    pub fn of_label(label: &str) -> Self {
        let mut halves = numbers(label.trim_start_matches(MARK), ID_WIDTH);
        Self {
            ms: halves.next().unwrap_or(0),
            sequence: halves.next().unwrap_or(0),
        }
    }

    /// Returns the following ID, or `None` after the greatest.
    pub fn next(self) -> Option<Self> {
        let (sequence, carries) = self.sequence.overflowing_add(1);
        let ms = self.ms.checked_add(carries.into())?;
        Some(Self { ms, sequence })
    }

    /// Returns the preceding ID, or `None` before [`StreamId::ZERO`].
    pub fn previous(self) -> Option<Self> {
        let (sequence, borrows) = self.sequence.overflowing_sub(1);
        let ms = self.ms.checked_sub(borrows.into())?;
        Some(Self { ms, sequence })
    }

    /// Returns the label of an entry with this ID.
    pub fn entry_label(self, nonce: u64) -> Arc<str> {
        with_nonce(self.digits(), nonce)
    }

    /// Returns the label under which an import writes an entry with this ID. `json` is the entry
    /// in its stored form. The label is the same if the import is repeated.
    pub(crate) fn imported_label(self, json: &str) -> Arc<str> {
        self.entry_label(xxh3_64(json.as_bytes()))
    }

    /// Returns the label of the mark, the hidden element that keeps this ID after its entry is
    /// removed.
    pub fn mark_label(self) -> Arc<str> {
        [MARK, &self.digits()].concat().into()
    }

    /// Returns a lower bound for labels. It sorts before the entries with this ID, and after all
    /// entries with smaller IDs.
    pub(crate) fn start(self) -> Arc<str> {
        self.digits().into()
    }

    /// Returns an upper bound for labels. It sorts after the entries with this ID, and before all
    /// entries with greater IDs.
    pub(crate) fn end(self) -> Arc<str> {
        (self.digits() + MARK).into()
    }

    fn digits(self) -> String {
        let mut label = String::with_capacity(2 * ID_WIDTH + WIDTH);
        push_number(&mut label, self.ms, ID_WIDTH);
        push_number(&mut label, self.sequence, ID_WIDTH);
        label
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ms, self.sequence)
    }
}

/// True for the label of a mark, which only keeps the ID of a stream's removed entry.
pub(crate) fn is_mark(label: &[u8]) -> bool {
    label.starts_with(MARK.as_bytes())
}

#[cfg(test)]
mod tests {
    use xxhash_rust::xxh3::xxh3_64;

    use super::*;

    fn pushed(end: ListEnd, outermost: Option<&str>, ms: u64) -> Arc<str> {
        let mut labels = pushed_labels(end, outermost, Timestamp::from_ms(ms), ms);
        labels.next().unwrap()
    }

    #[test]
    fn pushes_that_have_not_seen_each_other_are_in_the_order_of_time() {
        let [early, late] = [1_000, 1_001];
        let in_order = [
            pushed(ListEnd::Head, None, late),
            pushed(ListEnd::Head, None, early),
            imported_label(0),
            imported_label(1),
            pushed(ListEnd::Tail, None, early),
            pushed(ListEnd::Tail, None, late),
        ];
        assert!(in_order.is_sorted_by(|one, other| one < other));
    }

    #[test]
    fn a_push_passes_the_end_although_its_clock_is_slow() {
        let tail = pushed(ListEnd::Tail, None, 9_000);
        assert!(pushed(ListEnd::Tail, Some(&tail), 1) > tail);
        let head = pushed(ListEnd::Head, None, 9_000);
        assert!(pushed(ListEnd::Head, Some(&head), 1) < head);
    }

    #[test]
    fn insertions_keep_the_order_and_a_series_keeps_its_labels_short() {
        let places: [fn(u64, usize) -> usize; 3] = [
            |_, _| 1,
            |_, len| len - 1,
            |random, len| usize::try_from(random % (len as u64 + 1)).unwrap(),
        ];
        for place in places {
            let now = Timestamp::from_ms(5);
            let mut labels: Vec<_> = pushed_labels(ListEnd::Tail, None, now, 0).take(2).collect();
            for round in 0..3_000_u64 {
                let random = xxh3_64(&round.to_le_bytes());
                let index = place(random, labels.len());
                let lower = index.checked_sub(1).map(|it| &*labels[it]);
                let new = label_between(lower, labels.get(index).map(|it| &**it), random);
                labels.insert(index, new);
            }
            assert!(labels.is_sorted_by(|one, other| one < other));
            assert!(labels.iter().all(|it| it.len() <= 5 * WIDTH));
        }
    }

    #[test]
    fn the_labels_of_a_stream_sort_like_their_ids() {
        let ids = ["0-1", "0-64", "1", "1-18446744073709551615", "2-0"]
            .map(|it| StreamId::parse(it.as_bytes(), 0).unwrap());
        let texts = ids.iter().chain([&StreamId::MAX]).flat_map(|id| {
            assert_eq!(StreamId::of_label(&id.entry_label(7)), *id);
            assert_eq!(StreamId::of_label(&id.mark_label()), *id);
            [id.start(), id.entry_label(u64::MAX), id.end()]
        });
        assert!(texts.chain([ids[0].mark_label()]).is_sorted());
        assert_eq!(
            (ids[3].next(), ids[4].previous()),
            (Some(ids[4]), Some(ids[3]))
        );
        assert_eq!(
            (StreamId::MAX.next(), StreamId::ZERO.previous()),
            (None, None)
        );
    }
}
