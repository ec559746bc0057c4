//! The list of cluster secrets, and its file.
//!
//! A node opens its connections to peers with the first entry, and accepts connections with any
//! entry. The entry `none` stands for plaintext. Three changes of the list on all nodes therefore
//! replace one entry by another without an interruption: `A`, then `A, B`, then `B, A`, then `B`.
//!
//! A secret is 32 random bytes and never a password, because a recorded handshake lets an attacker
//! test guesses offline.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};

use super::crypto;
use super::file::{FileError, TextFile};
use super::peer_key::{KeyId, PeerKey};
use crate::config::TOKEN_PREFIX;

const SECRET_BYTES: usize = 32;

/// A rotation needs two entries. A much longer list is another kind of file.
const ENTRIES_MAX: usize = 16;

/// Random bytes, and the steps between them, have fewer distinct values than this with a
/// probability below 10^-20.
const DISTINCT_MIN: usize = 12;

/// Returns a new secret as 64 hexadecimal digits.
pub fn generate() -> String {
    hex::encode(crypto::random_bytes())
}

/// The entries of a secret file.
#[derive(Debug)]
pub struct SecretList {
    /// Never empty. `None` is the entry `none`.
    entries: Vec<Option<PeerKey>>,
    is_from_file: bool,
}

impl SecretList {
    /// Returns the list of a node without a secret file: only `none`.
    pub fn plain() -> Self {
        Self {
            entries: vec![None],
            is_from_file: false,
        }
    }

    /// Returns a list of one new secret, which no other node has.
    pub fn unshared() -> Self {
        Self {
            entries: vec![Some(PeerKey::derive(&crypto::random_bytes()))],
            is_from_file: false,
        }
    }

    /// Parses a secret file, whose entries are separated by line breaks or commas. The entry `none`
    /// is an error unless `allows_none` is set.
    ///
    /// # Errors
    /// [`FileError`] if the file has no entry or an invalid one.
    pub fn parse(file: &TextFile, allows_none: bool) -> Result<Self, FileError> {
        let mut entries = Vec::new();
        for (number, line) in file.lines() {
            let line = line.split_once(" #").map_or(line, |(entries, _)| entries);
            for text in line.split(',').map(str::trim).filter(|it| !it.is_empty()) {
                if entries.len() == ENTRIES_MAX {
                    let cause = format!("the file has more than {ENTRIES_MAX} entries");
                    return Err(file.error_at(number, cause));
                }
                let entry = parse_entry(text, allows_none);
                entries.push(entry.map_err(|cause| file.error_at(number, cause))?);
            }
        }
        if entries.is_empty() {
            let cause = "the file has no entry; create a secret with `causet secret`";
            return Err(file.source().error(cause));
        }
        Ok(Self {
            entries,
            is_from_file: true,
        })
    }

    /// Returns the key with which this node opens connections, or `None` if it uses plaintext.
    pub fn presented(&self) -> Option<&PeerKey> {
        self.entries.first()?.as_ref()
    }

    /// Returns the key with this ID, if the list has it.
    pub fn find(&self, id: KeyId) -> Option<&PeerKey> {
        self.entries.iter().flatten().find(|key| key.id() == id)
    }

    /// True if the list has the secret with this ID. `None` asks for the entry `none`.
    pub fn accepts(&self, id: Option<KeyId>) -> bool {
        (self.entries.iter()).any(|entry| entry.as_ref().map(PeerKey::id) == id)
    }

    /// True if the list has the entry `none`, so that peers need not authenticate.
    pub fn accepts_plain(&self) -> bool {
        self.accepts(None)
    }

    /// Returns the entries in order, as key IDs or `none`, separated by commas. Operators compare
    /// this text between nodes; it reveals no secret.
    pub fn summary(&self) -> String {
        let name = |entry: &Option<PeerKey>| match entry {
            Some(key) => key.id().to_string(),
            None => "none".to_owned(),
        };
        self.entries.iter().map(name).collect::<Vec<_>>().join(",")
    }

    /// True if the operator has given this node a secret.
    pub fn has_shared_secret(&self) -> bool {
        self.is_from_file && self.entries.iter().any(Option::is_some)
    }

    /// True if the list comes from a file. Any other list never changes.
    pub fn is_from_file(&self) -> bool {
        self.is_from_file
    }
}

/// Returns the entry, or a cause that does not quote `text`.
fn parse_entry(text: &str, allows_none: bool) -> Result<Option<PeerKey>, String> {
    if text.eq_ignore_ascii_case("none") {
        let cause = "the entry `none` cannot be combined with --tokens-file, because any client \
                     could bypass the tokens by posing as a peer; finish turning encryption on first";
        return allows_none.then_some(None).ok_or_else(|| cause.to_owned());
    }
    let secret =
        decode(text).map_err(|cause| format!("{cause}; create one with `causet secret`"))?;
    Ok(Some(PeerKey::derive(&secret)))
}

fn decode(text: &str) -> Result<[u8; SECRET_BYTES], String> {
    if text.starts_with(TOKEN_PREFIX) {
        return Err("this is a client's token, not a cluster secret".to_owned());
    }
    let bytes = if text.bytes().all(|it| it.is_ascii_hexdigit()) {
        let digits = text.len();
        let bytes = hex::decode(text).ok().filter(|it| it.len() == SECRET_BYTES);
        bytes.ok_or_else(|| format!("a secret has 64 hexadecimal digits, and this has {digits}"))?
    } else {
        let bytes = STANDARD.decode(text).or_else(|_| URL_SAFE.decode(text));
        bytes.unwrap_or_default()
    };
    let secret = <[u8; SECRET_BYTES]>::try_from(bytes).map_err(|_| {
        "an entry is `none`, or a secret of 32 random bytes as 64 hexadecimal digits or in base64, \
         and never a password; commas or line breaks separate entries"
    })?;
    if is_obviously_chosen(&secret) {
        return Err("this secret is not random, so it could be guessed".to_owned());
    }
    Ok(secret)
}

/// True for repetitions, for sequences, and for an encoded password.
fn is_obviously_chosen(secret: &[u8]) -> bool {
    let values: BTreeSet<u8> = secret.iter().copied().collect();
    let steps = secret.windows(2).map(|pair| pair[1].wrapping_sub(pair[0]));
    let steps: BTreeSet<u8> = steps.collect();
    let is_text = (secret.iter()).all(|it| it.is_ascii_graphic() || it.is_ascii_whitespace());
    values.len().min(steps.len()) < DISTINCT_MIN || is_text
}
