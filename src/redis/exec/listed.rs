//! Finds the keys of a DEL whose members the client has just listed, as by SMEMBERS (ADR 59). Such
//! a DEL removes only the known members, and spares those that another site has added.
//!
//! Only the client's own node sees all of that client's commands. That node informs the node that
//! runs the DEL by a suffix of the command's name: `DEL@0,2` means that the first and third key
//! were listed.

use tokio::time::Instant;

use crate::core::id::Key;
use crate::redis::commands::context::Context;
use crate::redis::commands::spec::{CommandSpec, Flags};
use crate::redis::state::listings::Listings;

/// Parses a relayed command name such as `DEL@0,2` into the plain name and the indexes after the
/// `@`. The indexes identify the keys whose members the client has just read.
pub(super) fn split_name(text: &[u8]) -> (&[u8], Box<[usize]>) {
    let Some(end) = text.iter().position(|it| *it == b'@') else {
        return (text, Box::default());
    };
    let indexes = text[end + 1..].split(|it| *it == b',');
    (
        &text[..end],
        indexes
            .filter_map(|it| str::from_utf8(it).ok()?.parse().ok())
            .collect(),
    )
}

/// Reverses [`split_name`].
pub(super) fn join_name(name: &str, indexes: &[usize]) -> String {
    let indexes: Vec<_> = indexes.iter().map(usize::to_string).collect();
    format!("{name}@{}", indexes.join(","))
}

/// Tracks which sets a client or a script has just listed, as by SMEMBERS. Call it for every
/// command of that client or script. For a DEL, it returns the indexes of the keys that were
/// listed.
pub(super) fn follow(spec: &CommandSpec, keys: &[Key], context: &mut Context) -> Box<[usize]> {
    let slot = match &mut context.script {
        Some(script) => &mut script.listings,
        None => &mut context.listings,
    };
    let lists = spec.has(Flags::LISTS);
    if lists {
        let now = Instant::now();
        slot.get_or_insert_with(|| Listings::new(now).into())
            .record_listing(keys, now);
    }
    let Some(listings) = slot else {
        return Box::default();
    };
    let mut listed = Box::default();
    if spec.has(Flags::DELETES) {
        listed = listings.record_deletion(keys, Instant::now());
    } else if spec.may_add() {
        let targets = if lists { 1 } else { keys.len() };
        keys.iter()
            .take(targets)
            .for_each(|it| listings.record_addition(it));
    }
    slot.take_if(|it| it.is_empty());
    listed
}
