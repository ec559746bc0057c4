//! Limits in bytes that fit into the memory that there is: a replica that the system kills for want of memory takes along
//! all that it holds.

use super::error::SettingSource;
use super::validate::{find, number_setting};
use super::{RawSetting, SETTINGS, SettingKind, Settings, Unit};

/// What a replica takes that holds nothing, with a thousand connections.
const BASELINE_BYTES: u64 = 24 << 20;

/// How much of the memory a limit has at most that nobody gave, as its help says it.
pub(super) fn memory_share(flag: &str) -> Option<&'static str> {
    Some(match flag {
        "body-max-bytes" | "buffer-max-bytes" => "at most 1/32 of memory",
        "batch-max-bytes" => "at most 1/256 of memory",
        "outbox-max-bytes" => "at most 1/16 of memory for all peers",
        "bodies-max-bytes" => "at most 1/16 of memory",
        "store-max-bytes" => "at most 3/8 of the memory that others leave",
        _ => return None,
    })
}

impl Settings {
    /// Lowers the limits in bytes that are not among `given` to their share of `memory`. Returns those that it lowered,
    /// with their values.
    pub fn fit_to_memory(&mut self, memory: u64, given: &[RawSetting]) -> Vec<(&'static str, u64)> {
        let mut lowered = Vec::new();
        let mut lower = |settings: &mut Self, flag, share: u64| {
            let number = number_setting(flag);
            if find(given, flag).is_none() && share < number.get(settings) {
                number.set(settings, share.max(1));
                lowered.push((flag, share));
            }
        };
        lower(self, "body-max-bytes", memory / 32);
        lower(self, "batch-max-bytes", memory / 256);
        let (body, batch) = (self.bytes("body-max-bytes"), self.bytes("batch-max-bytes"));
        // Whatever holds writes must hold the largest, and what peers send may be twice as large.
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
        lower(self, "store-max-bytes", write.max(left / 8 * 3));
        lowered
    }

    /// What speaks against running with these settings in so much `memory`, if anything.
    pub fn memory_warning(&self, memory: u64, given: &[RawSetting]) -> Option<String> {
        let needed = self.bytes_needed_outside_store() + self.bytes("store-max-bytes") / 3 * 8;
        if needed <= memory {
            return None;
        }
        let in_bytes = SETTINGS.iter().filter(|setting| match &setting.kind {
            SettingKind::Number(number) => number.unit == Unit::Bytes,
            _ => false,
        });
        let blamed = in_bytes.filter_map(|setting| find(given, setting.flag));
        let mut blamed: Vec<String> = blamed
            .map(|given| format!("{} = {}", given.source, given.text))
            .collect();
        if blamed.is_empty() {
            let store = self.bytes("store-max-bytes");
            blamed.push(format!(
                "{} = {store}",
                SettingSource::Flag("store-max-bytes")
            ));
        }
        let (needed, memory, blamed) = (needed >> 20, memory >> 20, blamed.join(", "));
        Some(format!(
            "{blamed}: all limits together may take {needed} MiB, and there are {memory} MiB of memory; beyond that the system kills this replica with all that it holds"
        ))
    }

    /// Bodies of clients and peers are there twice while they are taken apart.
    fn bytes_needed_outside_store(&self) -> u64 {
        /// Answers to joins that may be on their way at once.
        const JOINS: u64 = 4;
        BASELINE_BYTES
            + 4 * self.bytes("bodies-max-bytes")
            + self.bytes("buffer-max-bytes")
            + self.peer_count() * self.bytes("outbox-max-bytes")
            + 2 * JOINS * self.bytes("batch-max-bytes")
    }

    fn bytes(&self, flag: &str) -> u64 {
        number_setting(flag).get(self)
    }

    /// Two at least: whoever starts alone may be joined.
    fn peer_count(&self) -> u64 {
        (self.view.len() as u64 - 1).max(2)
    }
}
