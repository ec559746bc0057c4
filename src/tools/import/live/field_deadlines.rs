//! Finds the Redis hashes that have per-field TTLs, so that the report can name them. causet does
//! not support per-field TTLs, so the copy loses these TTLs.
//!
//! INFO counts such hashes, but no command lists them. The search asks for the deadlines of all
//! fields of each hash, and ends when it has enough names for the report.

use redis_client::pipe;

use super::filter::KeyFilter;
use super::source::Source;
use super::source::keys::NameScan;
use super::tally::{NAMED_MAX, Omission, Omissions};
use crate::core::request::RedisType;

/// The number of keys that each SCAN examines, and of fields that each HSCAN does.
const HASHES_AT_ONCE: usize = 100;
const FIELDS_AT_ONCE: usize = 200;

const WITHOUT_FIELD_TTLS: Omission<'_> =
    Omission::Inexact("copied without the TTLs of single fields, which causet lacks");

/// Adds to `omissions` each hash in `database` that has fields with TTLs and that `filter` selects.
/// `count` is the number of all such hashes in the database, according to INFO.
pub(super) async fn report(
    source: &Source,
    filter: &KeyFilter,
    database: u32,
    count: u64,
    omissions: &mut Omissions,
) -> Result<(), String> {
    let mut named = 0;
    let mut scan = NameScan::new(source, filter).of_type(RedisType::Hash, HASHES_AT_ONCE);
    // If `--match` is given, the search must find all hashes with field TTLs, because `count` also
    // includes hashes that `--match` leaves out. Otherwise the search stops once it has enough
    // names for the report.
    let sought = if filter.has_patterns() {
        count
    } else {
        count.min(NAMED_MAX as u64)
    };
    while named < sought
        && let Some(hashes) = scan.next().await?
    {
        for name in with_deadlines(source, hashes).await? {
            omissions.add_key(WITHOUT_FIELD_TTLS, database, &name);
            named += 1;
        }
    }
    if named < count && !filter.has_patterns() {
        omissions.add(
            WITHOUT_FIELD_TTLS,
            count - named,
            format!("hashes in database {database}"),
        );
    }
    Ok(())
}

/// Returns those of `hashes` in which a field has a TTL. A hash that changes meanwhile may get an
/// error reply, and is then left out.
async fn with_deadlines(source: &Source, hashes: Vec<Vec<u8>>) -> Result<Vec<Vec<u8>>, String> {
    let mut found = Vec::new();
    let mut unfinished: Vec<_> = hashes.into_iter().map(|name| (name, 0_u64)).collect();
    while !unfinished.is_empty() {
        let mut commands = pipe();
        for (name, cursor) in &unfinished {
            commands
                .cmd("HSCAN")
                .arg(name)
                .arg(cursor)
                .arg(&["NOVALUES", "COUNT"])
                .arg(FIELDS_AT_ONCE);
        }
        let mut replies = source.query_all(&commands).await?;
        commands.clear();
        for (name, cursor) in &mut unfinished {
            let (next, fields): (u64, Vec<Vec<u8>>) = replies.take().unwrap_or_default();
            *cursor = next;
            commands
                .cmd("HPTTL")
                .arg(&*name)
                .arg("FIELDS")
                .arg(fields.len())
                .arg(fields);
        }
        let mut replies = source.query_all(&commands).await?;
        for (name, cursor) in std::mem::take(&mut unfinished) {
            let ttls_ms: Vec<i64> = replies.take().unwrap_or_default();
            if ttls_ms.iter().any(|it| *it >= 0) {
                found.push(name);
            } else if cursor != 0 {
                unfinished.push((name, cursor));
            }
        }
    }
    Ok(found)
}
