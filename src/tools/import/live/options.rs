//! The user's options for copying a running Redis, and the server and databases that they select.

use std::collections::{BTreeMap, BTreeSet};

use super::field_deadlines;
use super::filter::KeyFilter;
use super::source::address::SourceAddress;
use super::source::keys::NameScan;
use super::source::{ServerInfo, Source};
use super::tally::{Omission, Omissions};
use crate::core::accounting::databases::DATABASES;
use crate::prose::pluralize;
use crate::terminal::progress::KeyCounter;
use crate::terminal::ticker::Ticker;
use crate::tools::admin::Patience;

/// Whether the import deletes its copies of the keys that the source has deleted, and whether it
/// asks the user first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Deletion {
    Never,
    AfterQuestion,
    Confirmed,
}

/// The user's choices for one run of copying a Redis.
pub(crate) struct CopyOptions {
    pub(crate) address: SourceAddress,
    /// The number of the causet database into which the Redis database in `address` is copied.
    /// `None` keeps the source's number.
    pub(crate) into: Option<u32>,
    /// The keys that the import may copy and delete.
    pub(crate) filter: KeyFilter,
    pub(crate) deletion: Deletion,
    /// True if the copy also overwrites what clients of causet have written.
    pub(crate) overwrites: bool,
}

/// A database of the source Redis, and the causet database into which it is copied.
pub(super) struct DatabasePair {
    pub(super) from: u32,
    pub(super) to: u32,
    /// The number of selected keys at the source.
    pub(super) keys: u64,
}

impl CopyOptions {
    pub(super) async fn connect(&self) -> Result<(Source, ServerInfo), String> {
        let address = &self.address;
        let source = Source::connect(address, address.database.unwrap_or(0)).await?;
        let mut ticker = Ticker::start();
        let mut info = source.info("default").await?;
        while info.number("loading") == 1 {
            ticker.tick(|| format!("waiting until {address} has loaded its data"));
            Patience::pause().await;
            info = source.info("default").await?;
        }
        info.check_is_whole()
            .map_err(|defect| format!("{address} {defect}"))?;
        Ok((source, info))
    }

    /// Returns the databases to copy. Empty databases are included, because an earlier run may have
    /// copied keys from them.
    pub(super) async fn pairs(
        &self,
        info: &ServerInfo,
        omissions: &mut Omissions,
    ) -> Result<Vec<DatabasePair>, String> {
        let mut sizes = info.databases();
        if self.filter.has_patterns() {
            self.count_matches(&mut sizes).await?;
        }
        for number in (0..DATABASES.into()).chain(self.address.database) {
            sizes.entry(number).or_default();
        }
        let mut pairs = Vec::new();
        for (from, keys) in sizes {
            let to = self.into.unwrap_or(from);
            if self.address.database.is_some_and(|it| it != from) {
                if keys > 0 {
                    let keys = pluralize(keys, "key");
                    KeyCounter::overwrite(&format!(
                        "note: the URL leaves out database {from}, which has {keys}"
                    ));
                }
                continue;
            }
            if to < DATABASES.into() {
                pairs.push(DatabasePair { from, to, keys });
            } else if keys > 0 {
                let reason =
                    "causet has the databases 0 to 15; copy a higher one alone, with --into";
                omissions.add(
                    Omission::LeftOut(reason),
                    keys,
                    format!("all of database {from}"),
                );
            }
        }
        for &DatabasePair { from, .. } in &pairs {
            if let count @ 1.. = info.hashes_with_deadlines(from) {
                let source = Source::connect(&self.address, from).await?;
                field_deadlines::report(&source, &self.filter, from, count, omissions).await?;
            }
        }
        Ok(pairs)
    }

    /// Sets the size of each database in `sizes` to the number of its keys that match `--match`.
    /// Warns of each pattern that matches no key.
    async fn count_matches(&self, sizes: &mut BTreeMap<u32, u64>) -> Result<(), String> {
        let patterns = self.filter.patterns();
        let mut unmatched: BTreeSet<_> = (0..patterns.len()).collect();
        let mut ticker = Ticker::start();
        sizes.retain(|number, _| self.address.database.is_none_or(|it| it == *number));
        for (number, size) in sizes {
            *size = 0;
            let source = Source::connect(&self.address, *number).await?;
            let mut scan = NameScan::new(&source, &self.filter);
            while let Some(names) = scan.next().await? {
                *size += names.len() as u64;
                unmatched.retain(|it| !names.iter().any(|name| patterns[*it].matches(name)));
                ticker.tick(|| format!("{size} matching keys found in database {number}"));
            }
        }
        for index in unmatched {
            KeyCounter::overwrite(&format!(
                "warning: --match {:?} matches no key; a pattern covers the whole name, \
                 as in 'app:*'",
                patterns[index].text
            ));
        }
        Ok(())
    }
}
