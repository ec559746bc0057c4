//! Maps the numbers that scans hand out to the keys or parts after which they go on.
//!
//! A cursor stays valid after its use, because a client may repeat a request. When the table is
//! full, used cursors go first, so that one long scan does not end the others.
//!
//! A scan whose cursor is unknown starts again, since SCAN may return a key twice. Its cursors
//! count those restarts, because a scan that alternates between nodes would never end.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::core::id::Key;

const BYTES_MAX: usize = 2 << 20;

/// The memory of a cursor, apart from its key.
const CURSOR_BYTES: usize = 96;

/// The low bits of a cursor count its restarts, up to this number.
const RESTARTS_MAX: u64 = 15;

/// The random cursors of release 0.4.0 are below this number, and have no count.
const FIRST: u64 = 1 << 52;

/// Returns the cursor from which a scan advances that has lost `cursor`, unless it has restarted
/// too often.
pub(crate) fn restarted(cursor: u64) -> Option<u64> {
    let restarts = if (FIRST..2 * FIRST).contains(&cursor) {
        cursor & RESTARTS_MAX
    } else {
        0
    };
    (restarts < RESTARTS_MAX).then_some(restarts + 1)
}

/// The place after which a scan goes on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) key: Key,
    /// `None` in a scan of keys.
    pub(crate) label: Option<Arc<str>>,
}

impl From<Key> for Position {
    fn from(key: Key) -> Self {
        Self { key, label: None }
    }
}

#[derive(Debug)]
pub(crate) struct Cursors {
    unused: BTreeMap<u64, Position>,
    used: BTreeMap<u64, Position>,
    latest: u64,
    bytes: usize,
}

impl Cursors {
    /// `random` keeps the cursors of other nodes and runs invalid. All are exact as doubles.
    pub(crate) fn new(random: u64) -> Self {
        Self {
            unused: BTreeMap::new(),
            used: BTreeMap::new(),
            latest: FIRST + (random >> 13),
            bytes: 0,
        }
    }

    pub(crate) fn position(&self, cursor: u64) -> Option<Position> {
        self.unused
            .get(&cursor)
            .or_else(|| self.used.get(&cursor))
            .cloned()
    }

    /// Records that a scan has gone from `cursor` to `position`, and returns its next cursor. Both
    /// ends of a scan have the cursor 0.
    pub(crate) fn advance(&mut self, cursor: u64, position: Option<Position>) -> u64 {
        self.used.extend(self.unused.remove_entry(&cursor));
        let Some(position) = position else {
            return 0;
        };
        self.bytes += weight(&position);
        while self.bytes > BYTES_MAX
            && let Some((_, oldest)) = self.used.pop_first().or_else(|| self.unused.pop_first())
        {
            self.bytes -= weight(&oldest);
        }
        self.latest = (self.latest | RESTARTS_MAX) + 1 + (cursor & RESTARTS_MAX);
        self.unused.insert(self.latest, position);
        self.latest
    }
}

fn weight(position: &Position) -> usize {
    CURSOR_BYTES + position.key.as_bytes().len() + position.label.as_deref().map_or(0, str::len)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_scan_displaces_no_other_and_abandoned_cursors_are_bounded() {
        let mut cursors = Cursors::new(u64::MAX);
        let paused = cursors.advance(0, Key::new("paused").map(Position::from));
        let last = (0..50_000).fold(0, |cursor, _| {
            cursors.advance(cursor, Key::new("k").map(Position::from))
        });
        assert!(last < 1 << 53);
        assert_eq!(
            cursors.position(paused),
            Key::new("paused").map(Position::from)
        );
        assert_eq!(
            cursors.position(last - RESTARTS_MAX - 1),
            Key::new("k").map(Position::from)
        );

        for _ in 0..50_000 {
            cursors.advance(0, Key::new("k").map(Position::from));
        }
        assert_eq!(cursors.position(paused), None);
        assert!((cursors.used.len() + cursors.unused.len()) * CURSOR_BYTES <= BYTES_MAX);
    }
}
