//! `causet get` with several keys, and `causet delete --prefix`.

use serde_json::value::RawValue;

use super::JsonLine;
use super::invocation::{Invocation, KeyError};
use crate::prose::pluralize;
use crate::terminal::progress::KeyCounter;
use crate::terminal::{confirm, escape};

/// Prints the keys that exist, and then fails if any requested key does not exist.
pub(super) async fn get(
    invocation: &Invocation,
    keys: &[String],
    as_json: bool,
) -> Result<(), KeyError> {
    let entries = invocation.session.get_many::<Box<RawValue>>(keys).await?;
    let mut absent = Vec::new();
    for (key, entry) in keys.iter().zip(entries) {
        match entry {
            Some(entry) if as_json => invocation.print(&JsonLine::of_entry(key, entry).text())?,
            Some(entry) => {
                let key = escape::key(key);
                let value = escape::json(entry.value.get());
                invocation.print(&format!("{key}\t{value}\n"))?;
            }
            None if absent.contains(key) => {}
            None => absent.push(key.clone()),
        }
    }
    match &absent[..] {
        [] => Ok(()),
        [key] => Err(KeyError::Absent(key.clone())),
        _ => Err(KeyError::SeveralAbsent(absent)),
    }
}

pub(super) async fn delete_prefix(
    invocation: &Invocation,
    prefix: &str,
    is_confirmed: bool,
    is_forced: bool,
) -> Result<(), KeyError> {
    invocation.mute();
    // An empty prefix needs no confirmation, because the client library refuses an empty prefix
    // anyway.
    if !is_confirmed && !prefix.is_empty() {
        let count = invocation.session.count(prefix).await?;
        let keys = pluralize(count, "key");
        if count > 0 && !confirm::ask(&format!("Delete {keys} with the prefix {prefix:?}?")) {
            return Err(KeyError::Declined);
        }
    }
    let mut counter = KeyCounter::default();
    let progress = |keys| counter.update(keys);
    let session = &invocation.session;
    let deleted = if is_forced {
        (session.delete_prefix_with_force(prefix, true, progress)).await?
    } else {
        session.delete_prefix(prefix, progress).await?
    };
    KeyCounter::overwrite(&format!("deleted {}", pluralize(deleted, "key")));
    Ok(())
}
