//! The tokens of clients: their names, their grants, and the file that lists them.
//!
//! A token is `causet_` followed by 32 random bytes in hexadecimal. The file holds only each
//! token's SHA-256 hash. The hash needs no salt or stretching, because a token cannot be guessed. A
//! lookup need not take constant time, because its duration can reveal only a hash.
//!
//! | module | job |
//! |---|---|
//! | `grants` | the rights that a token can have |
//! | `line` | the format of one line of the file |
//! | `edit` | adding and removing lines |
//! | `cache` | remembering a connection's last token, to avoid hashing it again |

mod cache;
mod edit;
mod grants;
mod line;

use std::collections::HashMap;
use std::sync::Arc;

pub use self::cache::TokenCache;
pub use self::edit::{add, add_and_deliver, remove};
pub use self::grants::{Grant, Grants};
use super::crypto;
use super::file::{FileError, TextFile};
use crate::config::{TOKEN_PREFIX, resembles_credential};

const NAME_MAX_CHARS: usize = 64;

/// The SHA-256 hash of a token's whole text.
type TokenHash = [u8; 32];

/// One entry of a tokens file. It does not contain the token's text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    name: String,
    grants: Grants,
    hash: TokenHash,
}

impl Token {
    /// Returns the token's name, which is unique in the tokens file and safe to log.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the grants, of which there is at least one.
    pub fn grants(&self) -> &Grants {
        &self.grants
    }
}

/// The tokens of a tokens file.
#[derive(Debug, Default)]
pub struct Tokens {
    by_hash: HashMap<TokenHash, Arc<Token>>,
    checksum: String,
}

impl Tokens {
    /// Parses a tokens file. An empty file has no tokens.
    ///
    /// # Errors
    /// [`FileError`] for the first invalid line.
    pub fn parse(file: &TextFile) -> Result<Self, FileError> {
        let (tokens, error) = Self::parse_valid_lines(file);
        error.map_or(Ok(tokens), Err)
    }

    /// Returns the tokens of the valid lines, and the error of the first invalid one. A running
    /// node uses these, so that a typo in one line cannot keep a removed token alive.
    pub(super) fn parse_valid_lines(file: &TextFile) -> (Self, Option<FileError>) {
        let mut tokens = Self::default();
        let mut line_of_name = HashMap::new();
        let mut add = |number, text| {
            let token = line::parse(text)?;
            let name = token.name.clone();
            if let Some(other) = tokens.by_hash.get(&token.hash) {
                let first = line_of_name[&other.name];
                return Err(format!("line {first} already has this hash"));
            }
            tokens.by_hash.insert(token.hash, Arc::new(token));
            match line_of_name.insert(name.clone(), number) {
                Some(first) => Err(format!("line {first} already has the name {name}")),
                None => Ok(()),
            }
        };
        let mut error = None;
        for (number, text) in file.lines() {
            if let Err(cause) = add(number, text) {
                error.get_or_insert_with(|| file.error_at(number, cause));
            }
        }
        let mut entries = Vec::new();
        for token in tokens.sorted() {
            entries.extend(token.hash);
            entries.extend(token.grants.to_string().bytes());
        }
        tokens.checksum = hex::encode(&crypto::sha256(&entries)[..4]);
        (tokens, error)
    }

    /// Returns a short text that is equal for files with the same tokens and grants.
    pub fn checksum(&self) -> &str {
        &self.checksum
    }

    /// Returns the entry for the text that a client has presented. Text without [the form of a
    /// token](is_well_formed) has no entry, so a password does not work even if its hash is listed.
    pub fn find(&self, presented: &[u8]) -> Option<&Arc<Token>> {
        let hash = is_well_formed(presented).then(|| crypto::sha256(presented))?;
        self.by_hash.get(&hash)
    }

    /// Looks up `token`, which comes from an earlier version of the tokens file, in this version.
    /// Returns `None` if the token has been removed.
    pub fn find_again(&self, token: &Token) -> Option<&Arc<Token>> {
        self.by_hash.get(&token.hash)
    }

    /// Returns all entries, sorted by name.
    pub fn sorted(&self) -> Vec<&Token> {
        let mut tokens: Vec<&Token> = self.by_hash.values().map(AsRef::as_ref).collect();
        tokens.sort_by_key(|token| &token.name);
        tokens
    }
}

/// True if `text` is `causet_` followed by 64 hexadecimal digits.
pub fn is_well_formed(text: &[u8]) -> bool {
    let digits = text.strip_prefix(TOKEN_PREFIX.as_bytes());
    digits.is_some_and(|digits| digits.len() == 64 && digits.iter().all(u8::is_ascii_hexdigit))
}

/// Checks that `name` can be the name of a token.
///
/// # Errors
/// The rule that the name breaks. The error does not quote the name, which may be a token by
/// mistake.
pub fn check_name(name: &str) -> Result<(), String> {
    if resembles_credential(name) && !name.contains(char::is_control) {
        return Err("expected the name of a token, but this looks like a token or a hash".into());
    }
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.@".contains(c);
    let starts_well = name.starts_with(|c: char| c.is_ascii_alphanumeric());
    if starts_well && name.len() <= NAME_MAX_CHARS && name.chars().all(is_allowed) {
        return Ok(());
    }
    Err(format!(
        "a name has 1 to {NAME_MAX_CHARS} ASCII letters, digits or characters of -_.@, and starts \
         with a letter or digit"
    ))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::security::file::FileSource;

    fn parse(text: &str) -> Result<Tokens, String> {
        let file = FileSource::new("--tokens-file", Path::new("f")).with_text(text);
        Tokens::parse(&file).map_err(|error| error.to_string())
    }

    fn line(name: &str, token: &str) -> String {
        let hash = hex::encode(crypto::sha256(token.as_bytes()));
        format!("{name}: monitor sha256={hash}\n")
    }

    #[test]
    fn a_cached_token_stands_for_no_other_and_follows_the_file() {
        let [a, b] = ["a", "b"].map(|digit| format!("{TOKEN_PREFIX}{}", digit.repeat(64)));
        let cache = TokenCache::default();
        let name = |tokens: &Arc<Tokens>, presented: &str| {
            let token = cache.find(tokens, presented.as_bytes());
            token.map_or_default(|it| it.name().to_owned())
        };
        let load = |file: String| Arc::new(parse(&file).unwrap());
        let both = load(line("a", &a) + &line("b", &b));
        let names = [&a[..], &a, &a[..70], "", &b, &a].map(|it| name(&both, it));
        assert_eq!(names, ["a", "a", "", "", "b", "a"]);
        assert_eq!(name(&load(line("renamed", &a)), &a), "renamed");
        assert_eq!(name(&load(line("b", &b)), &a), "");
    }

    #[test]
    fn a_file_without_entries_is_valid() {
        for text in ["", "\n", "# nothing yet\r\n"] {
            assert_eq!(parse(text).unwrap().sorted().len(), 0);
        }
    }

    #[test]
    fn a_repeated_name_or_hash_is_refused_with_both_lines() {
        for (second, cause) in [
            (line("a", "2"), "the name a"),
            (line("b", "1"), "this hash"),
        ] {
            let error = parse(&format!("{}\n{second}", line("a", "1"))).unwrap_err();
            let expected = format!("--tokens-file f, line 3: line 1 already has {cause}");
            assert_eq!(error, expected);
        }
    }

    #[test]
    fn only_a_well_formed_token_is_found() {
        let token = format!("{TOKEN_PREFIX}{}", "ab".repeat(32));
        let text = line("a", &token) + &line("b", "password") + &line("c", "");
        let tokens = parse(&text).unwrap();
        assert_eq!(tokens.find(token.as_bytes()).unwrap().name(), "a");
        for other in ["password", "", &token.replace("ab", "AB"), &token[7..]] {
            assert!(tokens.find(other.as_bytes()).is_none(), "{other}");
        }
    }
}
