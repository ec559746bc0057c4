//! The journal, which records what the import has done to each key of one database. The journal is
//! stored in the cluster, so that any machine can run the next import.
//!
//! Each group of writes has one journal page, stored under the key
//! `redis-import/DATABASE/NUMBER-RANDOM`. The page is saved twice: before the writes, with a
//! `Claimed` record that announces each write, and afterwards with the results. A record in a later
//! page replaces the same key's record in an earlier page. The `RANDOM` suffix keeps two imports
//! from overwriting each other's pages.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::cluster::{ClusterSession, WriteOutcome};
use super::record::{CopyRecord, ENTRY_BYTES, NameHash};
use super::source::replication::Lineage;
use crate::tools::admin::{AttemptError, Patience};

pub(super) const JOURNAL_ROOT: &str = "redis-import/";

const FORMAT: u32 = 1;

/// The number of journal pages that one request loads, about 2 MiB in all.
const PAGES_AT_ONCE: usize = 100;

/// One page of the journal, as it is stored in a key of the cluster.
#[derive(Serialize, Deserialize)]
struct StoredPage {
    format: u32,
    /// The Redis server and database that were copied, as `ADDRESS/DATABASE`.
    source: String,
    /// The run IDs and replication IDs that identify the source Redis (see [`Lineage`]). Release
    /// 0.5.0 neither writes nor reads them.
    #[serde(default)]
    servers: BTreeSet<String>,
    /// The encoded [`CopyRecord`]s of the page, in base64.
    records: String,
}

/// The Redis server and the database from which the current import copies.
pub(super) struct Origin {
    pub(super) address: String,
    pub(super) database: u32,
    pub(super) lineage: Lineage,
}

impl Origin {
    /// True if the import that wrote `page` copied from the same database number, on this server or
    /// on this server's master or replicas.
    fn has_filled(&self, page: &StoredPage) -> bool {
        let Lineage { addresses, ids } = &self.lineage;
        let address = page.source.strip_suffix(&format!("/{}", self.database));
        address.is_some_and(|it| addresses.contains(it) || !ids.is_disjoint(&page.servers))
    }
}

/// The records of what the import has done to each key of one database. The records are stored in
/// the cluster, in pages; changes go to the one open page.
pub(super) struct Journal {
    prefix: String,
    origin: Origin,
    /// The other Redis servers or databases from which earlier runs have copied into this database.
    other_sources: BTreeSet<String>,
    /// The latest record of each key in the finished pages. Keys whose record is `Blank` are left
    /// out.
    closed: BTreeMap<NameHash, CopyRecord>,
    open: BTreeMap<NameHash, CopyRecord>,
    open_number: u64,
    random: u32,
}

impl Journal {
    pub(super) async fn load(
        cluster: &mut ClusterSession,
        database: u32,
        origin: Origin,
    ) -> Result<Self, String> {
        let mut journal = Self {
            prefix: format!("{JOURNAL_ROOT}{database}/"),
            origin,
            other_sources: BTreeSet::new(),
            closed: BTreeMap::new(),
            open: BTreeMap::new(),
            open_number: 0,
            random: rand::random(),
        };
        let mut position = Some(String::new());
        while let Some(after) = position {
            let list = cluster.list(&journal.prefix, &after, PAGES_AT_ONCE).await?;
            let keys: Vec<&str> = list.keys.iter().map(String::as_str).collect();
            for (key, read) in keys.iter().zip(cluster.values(&keys).await?) {
                let saved_ms = read.version.stamp.ms();
                read.value
                    .and_then(|it| journal.replay(key, it.get(), saved_ms))
                    .ok_or_else(|| {
                        format!("the import's record {key:?} is damaged, or from a later release")
                    })?;
            }
            position = list.after;
        }
        Ok(journal)
    }

    fn replay(&mut self, key: &str, json: &str, saved_ms: u64) -> Option<()> {
        let page = serde_json::from_str::<StoredPage>(json)
            .ok()
            .filter(|it| it.format == FORMAT)?;
        let (number, _) = key.strip_prefix(&self.prefix)?.split_once('-')?;
        self.open_number = number.parse().ok()?;
        let bytes = STANDARD.decode(&page.records).ok()?;
        let records = bytes
            .chunks(ENTRY_BYTES)
            .map(|it| CopyRecord::decode(it, saved_ms));
        self.open = records.collect::<Option<_>>()?;
        self.close_page();
        if !self.origin.has_filled(&page) {
            self.other_sources.insert(page.source);
        }
        Some(())
    }

    pub(super) fn other_sources(&self) -> &BTreeSet<String> {
        &self.other_sources
    }

    pub(super) fn get(&self, name: NameHash) -> CopyRecord {
        let record = self.open.get(&name).or_else(|| self.closed.get(&name));
        record.copied().unwrap_or(CopyRecord::Blank)
    }

    /// Iterates over the keys that the finished pages record as copied, or as about to be written.
    pub(super) fn names(&self) -> impl Iterator<Item = NameHash> {
        self.closed.keys().copied()
    }

    /// Changes a key's record in the open page. A `Claimed` record gets its time when the page is
    /// saved.
    pub(super) fn set(&mut self, name: NameHash, record: CopyRecord) {
        self.open.insert(name, record);
    }

    /// Removes a key's `Claimed` record from the open page, because the announced write was not
    /// applied.
    pub(super) fn withdraw(&mut self, name: NameHash) {
        self.open.remove(&name);
    }

    /// Stores the open page in the cluster, with retries. The page's `Claimed` records get the time
    /// of this save.
    pub(super) async fn save(&mut self, cluster: &mut ClusterSession) -> Result<(), String> {
        let attempt = async || self.save_once(cluster).await;
        Patience::for_step().retry(attempt).await
    }

    pub(super) async fn save_once(
        &mut self,
        cluster: &mut ClusterSession,
    ) -> Result<(), AttemptError> {
        let mut bytes = Vec::new();
        for (name, record) in &self.open {
            record.encode(*name, &mut bytes);
        }
        let page = StoredPage {
            format: FORMAT,
            source: format!("{}/{}", self.origin.address, self.origin.database),
            servers: self.origin.lineage.ids.clone(),
            records: STANDARD.encode(bytes),
        };
        let key = format!(
            "{}{:010}-{:08x}",
            self.prefix, self.open_number, self.random
        );
        let write = json!({ "key": key, "value": page }).to_string();
        let outcomes = cluster.write(&[&write]).await;
        let version = match outcomes.map_err(AttemptError::Fatal)?.remove(0) {
            WriteOutcome::Applied(version) => Ok(version),
            WriteOutcome::Conflict => Err(format!("the cluster has refused {key:?}")),
            WriteOutcome::Failed(reason) => Err(reason),
        };
        let version = version.map_err(AttemptError::Transient)?;
        for record in self.open.values_mut() {
            if let CopyRecord::Claimed { at_ms } = record {
                *at_ms = version.stamp.ms();
            }
        }
        Ok(())
    }

    /// Begins a new page. The open page must have been saved.
    pub(super) fn close_page(&mut self) {
        self.open_number += 1;
        for (name, record) in std::mem::take(&mut self.open) {
            match record {
                CopyRecord::Blank => self.closed.remove(&name),
                _ => self.closed.insert(name, record),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_page_recognizes_its_source_at_another_address() {
        let fixture = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/fixtures/redis-import-1-servers/export.jsonl"
        );
        let export = std::fs::read_to_string(fixture).unwrap();
        let line: serde_json::Value = serde_json::from_str(export.lines().nth(1).unwrap()).unwrap();
        let page = StoredPage::deserialize(&line["value"]).unwrap();
        let has_filled = |id: &str, database| {
            let origin = Origin {
                address: "moved:6379".to_owned(),
                database,
                lineage: Lineage {
                    addresses: ["moved:6379".to_owned()].into(),
                    ids: [id.to_owned()].into(),
                },
            };
            origin.has_filled(&page)
        };
        let run_id = "17254e2adacd6bc462b512c1b73420be946c0f1b";
        assert!(has_filled(run_id, 0));
        assert!(!has_filled(run_id, 1));
        assert!(!has_filled("another", 0));
    }
}
