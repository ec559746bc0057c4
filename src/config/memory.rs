//! Fits the byte limits to the available memory. The operating system kills a node that
//! exceeds that memory, and the node then loses all data that it has not persisted.

use super::error::SettingSource;
use super::validate::{find, number_setting};
use super::{Limits, RawSetting, SETTINGS, Setting, SettingKind, Settings, Unit};

/// The memory that an empty node with a thousand connections uses.
const BASELINE_BYTES: u64 = 24 << 20;

/// The memory that a node must have for each connection that it allows. A Redis port raises the
/// default of `connections-max`, and this ratio caps the raised default on a small machine. Idle
/// connections then take about an eighth of the memory, which the other budgets leave unused.
const BYTES_PER_CONNECTION: u64 = 96 << 10;

impl Setting {
    /// Returns a help text such as "at most 1/32 of memory", which describes the cap on this
    /// setting's default. Returns `None` if the default does not depend on memory.
    pub fn share_of_memory(&self) -> Option<&'static str> {
        Some(match self.flag {
            "body-max-bytes" | "buffer-max-bytes" => "at most 1/32 of memory",
            "batch-max-bytes" => "at most 1/256 of memory",
            "outbox-max-bytes" => "at most 1/16 of memory for all peers",
            "bodies-max-bytes" => "at most 1/16 of memory",
            "store-max-bytes" => {
                "with known memory: 1/2 of it, at most 4/5 of what the other limits leave"
            }
            _ => return None,
        })
    }
}

/// The memory budgets, in bytes, for Lua scripts and pub/sub at a node with a Redis port.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SiteMemory {
    /// The budget for all running scripts and their Lua states.
    pub(crate) lua: usize,
    /// The budget for the source code of cached scripts.
    pub(crate) sources: usize,
    pub(crate) subscriptions: usize,
    /// The budget for published messages that subscribers have not read yet.
    pub(crate) deliveries: usize,
    /// The budget for published messages in transit. It applies twice: to the messages that wait to
    /// be sent to a peer, and to those that wait for the writes on which they depend.
    pub(crate) transit: usize,
}

impl SiteMemory {
    fn total(self) -> usize {
        self.lua + self.sources + self.subscriptions + self.deliveries + 2 * self.transit
    }
}

impl Settings {
    pub(crate) fn site_memory(&self) -> SiteMemory {
        let bodies = self.limits.bodies_max_bytes.max(8 << 20);
        SiteMemory {
            lua: bodies.max(16 << 20),
            sources: bodies / 16,
            subscriptions: bodies / 8,
            deliveries: bodies / 4,
            transit: bodies / 8,
        }
    }

    /// Lowers each byte limit that the operator has not set, so that the limit is at most a fixed
    /// fraction of `memory` bytes. The store's limit may also rise. Returns the flags and new
    /// values of the changed limits.
    pub fn fit_to_memory(&mut self, memory: u64, given: &[RawSetting]) -> Vec<(&'static str, u64)> {
        let mut changed = Vec::new();
        let mut lower = |settings: &mut Self, flag, share: u64| {
            let number = number_setting(flag);
            if find(given, flag).is_none() && share < number.get(settings) {
                number.set(settings, share.max(1));
                changed.push((flag, share));
            }
        };
        let connections_min = Limits::default().connections_max as u64;
        lower(
            self,
            "connections-max",
            connections_min.max(memory / BYTES_PER_CONNECTION),
        );
        lower(self, "body-max-bytes", memory / 32);
        lower(self, "batch-max-bytes", memory / 256);
        let body = self.bytes("body-max-bytes");
        let batch = self.bytes("batch-max-bytes");
        // Each queue's limit must be at least the size of the largest write. `bodies-max-bytes`
        // must leave room for a peer's message, which may be twice that size.
        let write = body.max(batch);
        lower(self, "buffer-max-bytes", write.max(memory / 32));
        lower(
            self,
            "outbox-max-bytes",
            write.max(memory / 16 / self.peer_count()),
        );
        lower(
            self,
            "bodies-max-bytes",
            (2 * write + 2 * batch).max(memory / 16),
        );
        let left = memory.saturating_sub(self.bytes_needed_outside_store());
        if find(given, "store-max-bytes").is_none() {
            self.limits.store_max_bytes = write.max((memory / 2).min(left / 5 * 4));
            changed.push(("store-max-bytes", self.limits.store_max_bytes));
        }
        changed
    }

    /// Returns a warning if the node could use more than `memory` bytes within its limits. The
    /// warning names the byte limits that the operator has set.
    pub fn memory_warning(&self, memory: u64, given: &[RawSetting]) -> Option<String> {
        let needed = self.bytes_needed_outside_store() + self.bytes("store-max-bytes") / 4 * 5;
        if needed <= memory {
            return None;
        }
        let in_bytes = SETTINGS.iter().filter(|setting| match &setting.kind {
            SettingKind::Number(number) => number.unit == Unit::Bytes,
            _ => false,
        });
        let culprits = in_bytes.filter_map(|setting| find(given, setting.flag));
        let mut culprits: Vec<String> = culprits
            .map(|given| format!("{} = {}", given.source, given.text))
            .collect();
        if culprits.is_empty() {
            let store = self.bytes("store-max-bytes");
            culprits.push(format!(
                "{} = {store}",
                SettingSource::Flag("store-max-bytes")
            ));
        }
        let needed = needed >> 20;
        let memory = memory >> 20;
        let culprits = culprits.join(", ");
        Some(format!(
            "{culprits}: all limits together may take {needed} MiB, but only {memory} MiB of memory are available; if it uses more, this replica refuses writes, and the operating system may throttle or kill it"
        ))
    }

    /// Returns the maximum memory that the node can use apart from its stored keys and values.
    /// `bodies-max-bytes` counts four times: clients and peers each have that budget, and parsing a
    /// request body makes a second copy of the body.
    fn bytes_needed_outside_store(&self) -> u64 {
        /// The number of repair responses assumed to be in flight at once.
        const REPAIRS: u64 = 4;
        BASELINE_BYTES
            + u64::from(self.redis_port.is_some()) * self.site_memory().total() as u64
            + 4 * self.bytes("bodies-max-bytes")
            + self.bytes("buffer-max-bytes")
            + self.peer_count() * self.bytes("outbox-max-bytes")
            + 2 * REPAIRS * self.bytes("batch-max-bytes")
    }

    fn bytes(&self, flag: &str) -> u64 {
        number_setting(flag).get(self)
    }

    /// Returns the number of peers to reserve memory for. It is at least two, because peers may
    /// later join a node that starts alone.
    fn peer_count(&self) -> u64 {
        (self.view.len() as u64 - 1).max(2)
    }
}
