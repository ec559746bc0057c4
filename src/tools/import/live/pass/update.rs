//! Describes the change that makes a key of the cluster match the source Redis, and writes groups
//! of such changes. Retries are left to the caller.

use std::time::Duration;

use tokio::time::Instant;

use super::writes;
use crate::core::request::RedisType;
use crate::terminal::ticker::Ticker;
use crate::tools::import::live::cluster::{ClusterSession, WriteOutcome};
use crate::tools::import::live::journal::Journal;
use crate::tools::import::live::record::{CLAIM_MS, CopyRecord, KeyVersion, SourceState};
use crate::tools::import::live::source::Source;
use crate::tools::import::live::source::keys::{Page, Pages, SourceKey};

const CLAIM_RENEWAL: Duration = Duration::from_millis(CLAIM_MS / 6);

/// The state that a key should have in the cluster: absent, or a copy of a small or large key of
/// the source.
pub(super) enum Goal<'a> {
    Absent,
    Small(SourceKey, Page),
    Large(SourceKey, &'a Source),
}

impl Goal<'_> {
    /// True if the existing copy, which was made from `state`, still matches the source and needs
    /// no write.
    pub(super) async fn matches(&self, state: SourceState) -> Result<bool, String> {
        let (original, checksum) = match self {
            Self::Absent => return Ok(false),
            Self::Small(original, page) => (original, page.checksum()),
            Self::Large(original, source) => {
                (original, Pages::new(source, original).checksum().await?)
            }
        };
        Ok(state.matches(SourceState::new(checksum, original.deadline_ms)))
    }
}

/// The change that one key of the cluster needs.
pub(super) struct Update<'a> {
    pub(super) key: String,
    pub(super) goal: Goal<'a>,
    /// The key's version in the cluster before this attempt, or `None` if the key is absent.
    pub(super) found: Option<KeyVersion>,
    /// True if an earlier attempt failed in a way that may have applied its write.
    pub(super) is_in_doubt: bool,
}

impl<'a> Update<'a> {
    pub(super) fn new(key: String, goal: Goal<'a>) -> Self {
        Self {
            key,
            goal,
            found: None,
            is_in_doubt: false,
        }
    }
}

/// The result of one attempt to write a key.
pub(super) enum Attempt {
    Done(CopyRecord),
    /// Someone else has changed the key, or the key has expired.
    Conflict,
    /// The key may have been written in part.
    Failed(String),
    /// Nothing was written, because the first page of the value exceeds the size limit for
    /// requests.
    TooLarge,
    /// A later page of the value exceeds the size limit for requests. The key was deleted, so that
    /// nobody reads a partial value.
    Abandoned,
    /// Nothing was written, because the key was deleted or has expired at the source.
    Vanished,
}

/// Makes one attempt to write each key. A large key is always alone in `updates`. While a large key
/// is written, `journal` is saved regularly so that the `Claimed` record, which announces the
/// write, does not expire.
pub(super) async fn attempt(
    cluster: &mut ClusterSession,
    journal: &mut Journal,
    updates: &[Update<'_>],
) -> Result<Vec<Attempt>, String> {
    if let [update] = updates
        && let Goal::Large(original, source) = &update.goal
    {
        let attempt = write_large(cluster, journal, update, original, source).await?;
        return Ok(vec![attempt]);
    }
    write_small(cluster, updates).await
}

async fn write_large(
    cluster: &mut ClusterSession,
    journal: &mut Journal,
    update: &Update<'_>,
    original: &SourceKey,
    source: &Source,
) -> Result<Attempt, String> {
    let key = &update.key;
    let length = original.shape.length;
    if original.shape.kind == RedisType::String && !cluster.has_room_for(key, length).await? {
        return Ok(Attempt::TooLarge);
    }
    let mut pages = Pages::new(source, original);
    let mut latest = None;
    let mut checksum = 0_u64;
    let mut written = 0;
    let mut ticker = Ticker::start();
    let mut claimed = Instant::now();
    while let Some(page) = pages.next().await? {
        let writes = match latest {
            None => writes::replace(key, update.found, original, &page),
            Some(version) => vec![writes::append(key, version, original, &page)],
        };
        if !fits(cluster, key, &writes).await? {
            return match latest {
                None => Ok(Attempt::TooLarge),
                Some(version) => {
                    let outcomes = cluster.write(&[&writes::delete(key, version)]).await?;
                    Ok(last_version(&outcomes).err().unwrap_or(Attempt::Abandoned))
                }
            };
        }
        if claimed.elapsed() > CLAIM_RENEWAL {
            claimed = Instant::now();
            journal.save(cluster).await?;
        }
        let writes: Vec<&str> = writes.iter().map(String::as_str).collect();
        match last_version(&cluster.write(&writes).await?) {
            Ok(version) => latest = Some(version),
            Err(attempt) => return Ok(attempt),
        }
        checksum = checksum.wrapping_add(page.checksum());
        if let Page::Parts(parts) = page {
            written += parts.len();
            ticker.tick(|| format!("key {key:?}: {written} of {length} parts written"));
        }
    }
    Ok(match latest {
        Some(it) => Attempt::Done(CopyRecord::copied(
            SourceState::new(checksum, original.deadline_ms),
            it,
        )),
        None => Attempt::Vanished,
    })
}

async fn write_small(
    cluster: &mut ClusterSession,
    updates: &[Update<'_>],
) -> Result<Vec<Attempt>, String> {
    let mut writes_by_key = Vec::new();
    for Update {
        key, goal, found, ..
    } in updates
    {
        let writes = match goal {
            Goal::Small(original, page) => writes::replace(key, *found, original, page),
            _ => found.iter().map(|it| writes::delete(key, *it)).collect(),
        };
        writes_by_key.push(fits(cluster, key, &writes).await?.then_some(writes));
    }
    let all: Vec<&str> = writes_by_key
        .iter()
        .flatten()
        .flatten()
        .map(String::as_str)
        .collect();
    let mut outcomes = cluster.write(&all).await?.into_iter();
    let attempts = updates.iter().zip(writes_by_key).map(|(update, writes)| {
        let Some(writes) = writes else {
            return Attempt::TooLarge;
        };
        let outcomes: Vec<_> = outcomes.by_ref().take(writes.len()).collect();
        match (last_version(&outcomes), &update.goal) {
            (Ok(version), Goal::Small(original, page)) => {
                let state = SourceState::new(page.checksum(), original.deadline_ms);
                Attempt::Done(CopyRecord::copied(state, version))
            }
            (Ok(_), _) => Attempt::Done(CopyRecord::Blank),
            (Err(attempt), _) => attempt,
        }
    });
    Ok(attempts.collect())
}

async fn fits(cluster: &ClusterSession, key: &str, writes: &[String]) -> Result<bool, String> {
    cluster
        .has_room_for(key, writes.last().map_or(0, String::len))
        .await
}

/// Returns a key's version after its writes, or the failure if the last write was not applied.
fn last_version(outcomes: &[WriteOutcome]) -> Result<KeyVersion, Attempt> {
    match outcomes {
        [.., WriteOutcome::Applied(version)] => Ok(*version),
        [WriteOutcome::Failed(reason), ..] | [.., WriteOutcome::Failed(reason)] => {
            Err(Attempt::Failed(reason.clone()))
        }
        _ => Err(Attempt::Conflict),
    }
}
