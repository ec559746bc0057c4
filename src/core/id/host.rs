//! Host names. Each is kept once, and stands for a number wherever addresses are compared or travel with writes.
//!
//! The number is a function of the name alone, so all nodes have the same one. It begins with the first letters, so that most names are in the
//! order that people expect; the rest is a hash.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

use xxhash_rust::xxh3::xxh3_64;

/// Names are remembered for as long as the process lives; beyond so many, new ones are not taken.
const NAMES_MAX: usize = 10_000;
/// The longest name, and the longest part between dots (RFC 1035).
const LENGTHS: (usize, usize) = (253, 63);

static NAMES: RwLock<BTreeMap<HostId, Arc<str>>> = RwLock::new(BTreeMap::new());

/// What stands for a host name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct HostId(pub(super) u64, pub(super) u64, pub(super) u32);

impl HostId {
    /// That of a name; `None` if it can be none, or an IP address that went wrong.
    pub(super) fn from_name(name: &str) -> Option<Self> {
        let parts = || name.split('.');
        let is_letter = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        let is_part =
            |part: &str| (1..=LENGTHS.1).contains(&part.len()) && part.chars().all(is_letter);
        let is_number = |part: &str| part.chars().all(|c| c.is_ascii_digit());
        let is_name = name.len() <= LENGTHS.0 && parts().all(is_part);
        if !is_name || parts().next_back().is_none_or(is_number) {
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
        let (half, rest) = (hash >> 32, hash & 0xffff_ffff);
        // An IP address has zero in the last place.
        let last = u32::try_from(rest).unwrap_or_default() | 1;
        Some(Self(letters(0), letters(8) & !0xffff_ffff | half, last))
    }

    /// The same, and it is remembered from now on. `None` also if too many are.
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

    /// The name, if it was ever told here.
    pub(super) fn name(self) -> Option<Arc<str>> {
        let names = NAMES.read().unwrap_or_else(PoisonError::into_inner);
        names.get(&self).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_in_their_order_and_letter_case_makes_no_difference() {
        let names = ["alice", "bob", "causet-0.causet", "causet-1.causet", "db_2"];
        let hosts = names.map(|name| HostId::from_name(name).unwrap());
        assert!(hosts.is_sorted());
        assert_eq!(HostId::from_name("Alice"), HostId::from_name("alice"));
        let unheard = "never-heard-of";
        assert_eq!(HostId::from_name(unheard).unwrap().name(), None);
        let told = HostId::intern("Never-Heard-Of").unwrap().name();
        assert_eq!(told.as_deref(), Some(unheard));
    }

    #[test]
    fn what_looks_like_a_number_is_no_name() {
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
