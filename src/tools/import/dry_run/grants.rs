//! Finds out which keys the token may write, without writing anything.
//!
//! A token's permissions (grants) apply to key prefixes, and are tested by probe requests that
//! cannot write. Once a key proves writable, a few more probes find its shortest writable prefix,
//! so other keys with that prefix need no probe. Each key that the token may not write costs one
//! probe.

use crate::tools::import::destination::probe::{ProbeError, Prober};

/// The prefixes on which the token is known to grant `write`.
#[derive(Debug, Default)]
pub(super) struct WriteGrants(Vec<String>);

impl WriteGrants {
    pub(super) fn assume_all(&mut self) {
        self.0.push(String::new());
    }

    /// True if the token grants `write` on `key`.
    pub(super) async fn allows(
        &mut self,
        key: &str,
        prober: &Prober<'_>,
    ) -> Result<bool, ProbeError> {
        if self.0.iter().any(|prefix| key.starts_with(prefix)) {
            return Ok(true);
        }
        if !prober.may_write(key).await? {
            return Ok(false);
        }
        let mut shortest = key;
        for (end, _) in key.char_indices().skip(1) {
            if prober.may_write(&key[..end]).await? {
                shortest = &key[..end];
                break;
            }
        }
        self.0.push(shortest.to_owned());
        Ok(true)
    }
}
