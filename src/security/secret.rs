//! The list of cluster secrets, and its file.
//!
//! A node opens its connections to peers with the first entry, and accepts connections with any
//! entry. The entry `none` stands for plaintext. Secret `A` can therefore be replaced by `B`
//! without an interruption, in three steps that each reach all nodes: change the list from `A` to
//! `A, B`, then to `B, A`, and then to `B`.
//!
//! A secret is 32 random bytes and never a password, because a recorded handshake lets an attacker
//! test guesses offline.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};

use super::crypto;
use super::file::{FileError, TextFile};
use super::peer_key::{KeyId, PeerKey};
use crate::config::TOKEN_PREFIX;
use crate::core::collect::CollectTree;

const SECRET_BYTES: usize = 32;

/// The most entries in a secret file. A rotation needs only two, so a much longer list suggests
/// that the wrong file was given.
const ENTRIES_MAX: usize = 16;

/// A secret is refused as not random if its bytes, or the differences between adjacent bytes, have
/// fewer distinct values than this. A random secret fails with a probability below 10^-20.
const DISTINCT_MIN: usize = 12;

/// Returns a new secret as 64 hexadecimal digits.
pub fn generate() -> String {
    hex::encode(crypto::random_bytes())
}

/// The entries of a secret file.
#[derive(Debug)]
pub struct SecretList {
    /// The keys in file order; never empty. `None` is the entry `none`, which stands for plaintext.
    entries: Vec<Option<PeerKey>>,
    is_from_file: bool,
}

impl SecretList {
    /// Returns the list of a node without a secret file. Its only entry is `none` (plaintext).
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

    /// True if the list has the secret with this ID. If `id` is `None`, checks for the entry
    /// `none`, which allows plaintext.
    pub fn accepts(&self, id: Option<KeyId>) -> bool {
        (self.entries.iter()).any(|entry| entry.as_ref().map(PeerKey::id) == id)
    }

    /// True if the list has the entry `none`, so that peers need not authenticate.
    pub fn accepts_plain(&self) -> bool {
        self.accepts(None)
    }

    /// Returns the entries in order, as key IDs or `none`, separated by commas. Operators compare
    /// this text between nodes; the text reveals no secret.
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

/// Parses one entry of a secret file. The error does not quote `text`, which may be a secret.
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

/// True if `secret` is clearly not random: it repeats few bytes, is a sequence, or is ASCII text.
fn is_obviously_chosen(secret: &[u8]) -> bool {
    let values = secret.iter().copied().collect_set();
    let steps = secret
        .array_windows()
        .map(|[one, next]| next.wrapping_sub(*one));
    let steps = steps.collect_set();
    let is_text = (secret.iter()).all(|it| it.is_ascii_graphic() || it.is_ascii_whitespace());
    values.len().min(steps.len()) < DISTINCT_MIN || is_text
}

#[cfg(test)]
mod tests {
    //! Tests of the secret file.

    use std::path::Path;

    use std::collections::BTreeSet;

    use super::*;
    use crate::security::file::FileSource;

    const HEX: &str = "86addef47ef3d897d2eb81e0dcc2f91634bf88b0746abfddbb34fb868fcd6f78";
    const BASE64: &str = "hq3e9H7z2JfS64Hg3ML5FjS/iLB0ar/duzT7ho/Nb3g=";

    fn parse(text: &str, allows_none: bool) -> Result<SecretList, String> {
        let file = FileSource::new("--cluster-secret-file", Path::new("secret")).with_text(text);
        SecretList::parse(&file, allows_none).map_err(|error| error.to_string())
    }

    fn ids(text: &str) -> Vec<Option<KeyId>> {
        let entries = parse(text, true).unwrap().entries;
        let ids = entries.iter().map(|it| it.as_ref().map(PeerKey::id));
        ids.collect()
    }

    #[test]
    fn the_spelling_of_a_list_does_not_matter() {
        let expected = ids(&format!("{HEX}, none"));
        assert!(matches!(expected[..], [Some(_), None]));
        for text in [
            format!("{HEX}\nnone\n\n"),
            format!("\u{feff}{}\r\nNone\r\n", HEX.to_uppercase()),
            format!("# the new one\n{BASE64} # since May\n\tnone,"),
            format!("{},none", BASE64.replace('/', "_")),
        ] {
            assert_eq!(ids(&text), expected, "{text}");
        }
    }

    #[test]
    fn the_first_entry_is_presented_and_all_are_accepted() {
        let id = ids(HEX)[0];
        let other = ids(&generate())[0];
        let turning_on = parse(&format!("none, {HEX}"), true).unwrap();
        assert!(turning_on.presented().is_none() && turning_on.accepts_plain());
        assert!(turning_on.accepts(id) && !turning_on.accepts(other));
        let rotating = parse(&format!("{HEX}, {}", generate()), false).unwrap();
        assert_eq!(rotating.presented().map(PeerKey::id), id);
        assert!(!rotating.accepts_plain());
    }

    /// Guards against an obscure error for a bad secret file, and against an error that reveals it.
    #[test]
    fn an_error_names_the_file_the_line_and_the_cause_but_not_the_entry() {
        let counting: Vec<u8> = (0..32).collect();
        for (entry, cause) in [
            ("correct horse battery staple".to_owned(), "password"),
            ("Tr0ub4dor".to_owned(), "password"),
            (format!("\"{HEX}\""), "64 hexadecimal digits"),
            (format!("{HEX} {HEX}"), "commas"),
            (HEX[..63].to_owned(), "this has 63"),
            (HEX.repeat(2), "this has 128"),
            (STANDARD.encode(HEX), "32 random bytes"),
            (format!("{TOKEN_PREFIX}{HEX}"), "token"),
            ("0".repeat(64), "not random"),
            ("0123456789abcdef".repeat(4), "not random"),
            (hex::encode(counting), "not random"),
            (
                STANDARD.encode("Jackdaws love my big quartz fox\n"),
                "not random",
            ),
            ([HEX; ENTRIES_MAX].join(","), "more than 16"),
        ] {
            let error = parse(&format!("{HEX}\n\n{entry}\n"), true).unwrap_err();
            assert!(error.starts_with("--cluster-secret-file secret, line 3: "));
            assert!(error.contains(cause), "{entry}: {error}");
            assert!(!error.contains(&entry[..8]), "{error}");
        }
        for empty in ["", "\u{feff}\r\n", "# none\n,"] {
            assert!(parse(empty, true).unwrap_err().contains("no entry"));
        }
        let error = parse(&format!("{HEX}\nnone"), false).unwrap_err();
        assert!(error.contains("line 2") && error.contains("--tokens-file"));
    }

    #[test]
    fn generated_secrets_are_valid_and_distinct() {
        let secrets: BTreeSet<_> = (0..1_000).map(|_| decode(&generate()).unwrap()).collect();
        assert_eq!(secrets.len(), 1_000);
    }

    #[test]
    fn the_summary_and_the_debug_output_show_only_the_id_of_a_key() {
        let list = parse(&format!("{HEX}, none"), true).unwrap();
        assert_eq!(list.summary(), "3f0b443f1a9f4659,none");
        let expected = "[Some(PeerKey(3f0b443f1a9f4659)), None]";
        assert_eq!(format!("{:?}", list.entries), expected);
    }
}
