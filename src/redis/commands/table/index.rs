//! Finds a command's row by its name.

use std::sync::LazyLock;

use hashbrown::HashTable;
use xxhash_rust::xxh3::xxh3_64;

use super::{GROUPS, UNKNOWN};
use crate::redis::commands::spec::CommandSpec;
use crate::redis::resp::request::is_word;

/// A reference to one entry of the command table.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Row {
    /// The entry's position in [`rows`].
    pub(crate) number: usize,
    pub(crate) spec: &'static CommandSpec,
}

static BY_NAME: LazyLock<HashTable<Row>> = LazyLock::new(|| {
    let hash_row = |row: &Row| hash(row.spec.signature.name.as_bytes());
    let mut table = HashTable::new();
    for row in rows() {
        table.insert_unique(hash_row(&row), row, hash_row);
    }
    table
});

/// Iterates over all entries of the command table, beginning with the entry for unknown commands.
pub(crate) fn rows() -> impl Iterator<Item = Row> {
    let specs = std::iter::once(&UNKNOWN).chain(GROUPS.iter().flat_map(|(_, specs)| *specs));
    specs.enumerate().map(|(number, spec)| Row { number, spec })
}

pub(crate) fn find(name: &[u8]) -> Row {
    let found = BY_NAME.find(hash(name), |it| is_word(name, it.spec.signature.name));
    found.copied().unwrap_or(Row {
        number: 0,
        spec: &UNKNOWN,
    })
}

/// Hashes a command name without regard to case. Only the first 16 bytes count, because a client
/// may send a name of several megabytes.
fn hash(name: &[u8]) -> u64 {
    let mut start = [0; 16];
    for (capital, byte) in start.iter_mut().zip(name) {
        *capital = byte.to_ascii_uppercase();
    }
    xxh3_64(&start)
}
