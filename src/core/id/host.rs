//! Fixed-size IDs for host names, so that addresses are cheap to copy, compare and encode.
//!
//! The ID depends only on the name, so all nodes compute the same ID. It consists of the name's
//! first 12 characters, followed by a hash of the name. Most IDs therefore sort in the alphabetical
//! order of their names. A process-wide table maps IDs back to names.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

use xxhash_rust::xxh3::xxh3_64;

/// The maximum number of host names in the process-wide table. The table never removes a name, and
/// rejects new names once it is full.
const NAMES_MAX: usize = 10_000;
/// The maximum lengths of a host name and of one of its dot-separated labels (RFC 1035).
const LENGTHS_MAX: (usize, usize) = (253, 63);

static NAMES: RwLock<BTreeMap<HostId, Arc<str>>> = RwLock::new(BTreeMap::new());

/// The 160-bit ID of a host name. The last field is never zero.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct HostId(pub(super) u64, pub(super) u64, pub(super) u32);

impl HostId {
    /// Computes the ID of a host name, ignoring case. Returns `None` if the name is invalid. A name
    /// whose last part is a number counts as invalid, because it is probably a mistyped IP address.
    pub(super) fn from_name(name: &str) -> Option<Self> {
        let labels = || name.split('.');
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        let is_label = |label: &str| {
            (1..=LENGTHS_MAX.1).contains(&label.len()) && label.chars().all(is_allowed)
        };
        let is_number = |label: &str| label.chars().all(|c| c.is_ascii_digit());
        let is_name = name.len() <= LENGTHS_MAX.0 && labels().all(is_label);
        if !is_name || labels().next_back().is_none_or(is_number) {
            return None;
        }
        let name = name.to_ascii_lowercase();
        let letters = |from: usize| {
            let letters = name.bytes().chain(std::iter::repeat(0)).skip(from);
            letters
                .take(8)
                .fold(0, |number, letter| number << 8 | u64::from(letter))
        };
        let hash = xxh3_64(name.as_bytes());
        let half = hash >> 32;
        let rest = hash & 0xffff_ffff;
        // Setting the lowest bit keeps the last field non-zero. An address whose last field is zero
        // would be taken for an IPv6 address.
        let last = u32::try_from(rest).unwrap_or_default() | 1;
        Some(Self(letters(0), letters(8) & !0xffff_ffff | half, last))
    }

    /// Computes the ID of a host name and adds the name to the table. Returns `None` if the name is
    /// invalid or the table is full.
    pub(super) fn intern(name: &str) -> Option<Self> {
        let host = Self::from_name(name)?;
        if host.name().is_none() {
            let mut names = NAMES.write().unwrap_or_else(PoisonError::into_inner);
            if names.len() >= NAMES_MAX {
                return None;
            }
            names.insert(host, name.to_ascii_lowercase().into());
        }
        Some(host)
    }

    /// Returns the host name, if it is in this process's table of names.
    pub(super) fn name(self) -> Option<Arc<str>> {
        let names = NAMES.read().unwrap_or_else(PoisonError::into_inner);
        names.get(&self).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_ids_sort_like_their_names_and_ignore_case() {
        let names = ["alice", "bob", "causet-0.causet", "causet-1.causet", "db_2"];
        let hosts = names.map(|name| HostId::from_name(name).unwrap());
        assert!(hosts.is_sorted());
        assert_eq!(HostId::from_name("Alice"), HostId::from_name("alice"));
        let unknown = "never-heard-of";
        assert_eq!(HostId::from_name(unknown).unwrap().name(), None);
        let interned = HostId::intern("Never-Heard-Of").unwrap().name();
        assert_eq!(interned.as_deref(), Some(unknown));
    }

    #[test]
    fn malformed_and_numeric_host_names_are_rejected() {
        for text in [
            "",
            "10.10.0.300",
            "10.10.0",
            "7",
            "a..b",
            "a b",
            "a/b",
            ".a",
            "ä",
        ] {
            assert_eq!(HostId::from_name(text), None, "{text:?}");
        }
        assert!(HostId::from_name(&format!("{}.a", "a".repeat(64))).is_none());
    }
}
