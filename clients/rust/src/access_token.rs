//! The access token that a client presents in the `Authorization` header.
//!
//! An access token has nothing to do with the metadata tokens of a session's causal context.
//!
//! A token file may change before the nodes know its new token, and may be read while it is half
//! written. The source therefore remembers the last token that a node accepted, and offers it after
//! a node has rejected the file's token.

use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyper::header::HeaderValue;
use tokio::time::Instant;

use crate::Error;
use crate::credential_file::CredentialFile;
use crate::lock::lock;

/// While nodes accept the token, a change of its file takes effect within this time.
const REREAD_AFTER: Duration = Duration::from_secs(1);

/// A valid value of the `Authorization` header. Its `Debug` output hides the token.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Bearer(HeaderValue);

impl Bearer {
    /// Parses a token, which may have padding and a leading `Bearer`. The error is a predicate that
    /// does not quote the text.
    fn parse(text: &str) -> Result<Self, String> {
        let mut words: Vec<&str> = text.trim_matches('\u{feff}').split_whitespace().collect();
        if matches!(words[..], [first, ..] if first.eq_ignore_ascii_case("bearer")) {
            words.remove(0);
        }
        match words[..] {
            [] => Err("is empty".to_owned()),
            [token] if token.bytes().all(|byte| byte.is_ascii_graphic()) => {
                let value = HeaderValue::try_from(format!("Bearer {token}"));
                let mut value = value.expect("visible ASCII is valid in a header");
                value.set_sensitive(true);
                Ok(Self(value))
            }
            [_] => Err("has a character that is not visible ASCII".to_owned()),
            _ => Err("has several words or lines; expected only the token".to_owned()),
        }
    }

    pub(crate) fn header_value(&self) -> HeaderValue {
        self.0.clone()
    }
}

impl fmt::Debug for Bearer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Bearer(…)")
    }
}

/// Supplies the current access token. Clones follow the same file.
#[derive(Debug, Clone)]
pub struct TokenSource(Arc<Mutex<TokenState>>);

#[derive(Debug)]
struct TokenState {
    /// `None` for a fixed token.
    file: Option<CredentialFile>,
    read_at: Instant,
    /// The last well-formed token of the file.
    latest: Bearer,
    /// The last token that a node accepted; until then, the first token.
    accepted: Bearer,
}

impl TokenSource {
    /// Returns a source of one token.
    ///
    /// # Errors
    /// [`Error::Input`] if the text cannot be a token.
    pub fn fixed(text: &str) -> Result<Self, Error> {
        let invalid = |cause| Error::Input(format!("the token {cause}"));
        Ok(Self::new(None, Bearer::parse(text).map_err(invalid)?))
    }

    /// Returns a source that follows the token in a file.
    ///
    /// # Errors
    /// [`Error::Input`] if the file is unreadable now, or its text cannot be a token.
    pub fn file(path: impl AsRef<Path>) -> Result<Self, Error> {
        let (file, bearer) = CredentialFile::open("token file", path.as_ref(), Bearer::parse)?;
        Ok(Self::new(Some(file), bearer))
    }

    fn new(file: Option<CredentialFile>, bearer: Bearer) -> Self {
        Self(Arc::new(Mutex::new(TokenState {
            file,
            read_at: Instant::now(),
            latest: bearer.clone(),
            accepted: bearer,
        })))
    }

    /// Returns the value of the `Authorization` header: `Bearer` and the token.
    pub fn header(&self) -> String {
        String::from_utf8_lossy(self.current().0.as_bytes()).into_owned()
    }

    pub(crate) fn current(&self) -> Bearer {
        let mut state = lock(&self.0);
        if state.read_at.elapsed() >= REREAD_AFTER {
            state.reread();
        }
        state.latest.clone()
    }

    /// Returns a token to try at a node that has rejected these, if there is one.
    pub(crate) fn alternative(&self, rejected: &[Bearer]) -> Option<Bearer> {
        let mut state = lock(&self.0);
        state.reread();
        let mut candidates = [&state.latest, &state.accepted].into_iter();
        candidates.find(|it| !rejected.contains(it)).cloned()
    }

    /// Records that a node has accepted this token.
    pub(crate) fn confirm(&self, bearer: Bearer) {
        let mut state = lock(&self.0);
        // A late response to an older token must not bring that token back.
        if bearer == state.latest {
            state.accepted = bearer;
        }
    }
}

impl TokenState {
    fn reread(&mut self) {
        self.read_at = Instant::now();
        let text = self.file.as_ref().and_then(CredentialFile::reread);
        if let Some(bearer) = text.and_then(|text| Bearer::parse(&text).ok()) {
            self.latest = bearer;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn padding_and_a_leading_scheme_are_ignored() {
        for text in ["abc", "abc\r\n", "\u{feff}abc\n\n", " bearer  abc"] {
            assert_eq!(TokenSource::fixed(text).unwrap().header(), "Bearer abc");
        }
    }

    #[test]
    fn neither_an_error_nor_debug_output_has_the_token() {
        for (text, cause) in [
            ("Bearer \n", "is empty"),
            ("s3cret\r\nHost: a", "has several words or lines"),
            ("“s3cret”", "not visible ASCII"),
            ("s3cret\0", "not visible ASCII"),
        ] {
            let error = TokenSource::fixed(text).unwrap_err().to_string();
            assert!(error.contains(cause) && !error.contains("s3"), "{error}");
        }
        assert!(!format!("{:?}", TokenSource::fixed("s3cret")).contains("s3cret"));
    }
}
