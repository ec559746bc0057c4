//! Runs the contract tests of `tests/black_box/api/` against replicas with all security switched on.
//!
//! If the variable [`VARIABLE`] is set, every replica gets a cluster secret, a certificate and a
//! tokens file, and the helpers reach it with TLS and a token of all grants. A test whose subject
//! is the unprotected protocol calls [`without_security`] or [`without_client_tls`] first.

use std::cell::Cell;
use std::env;
use std::sync::{Arc, Mutex, Weak};

use super::credentials::Credentials;

pub(crate) const VARIABLE: &str = "CAUSET_TEST_SECURE";

/// The settings that a test's replicas get in this mode.
#[derive(Debug, Clone, Copy)]
enum Protection {
    Full,
    SecretAndTokens,
    None,
}

thread_local! {
    static PROTECTION: Cell<Protection> = const { Cell::new(Protection::Full) };
}

pub(crate) fn is_on() -> bool {
    env::var_os(VARIABLE).is_some_and(|it| !it.is_empty() && it != "0")
}

/// Exempts the replicas of the calling test from this mode. Call it only if the test itself plays a
/// peer, or gives its replicas credentials of its own.
pub(crate) fn without_security() {
    PROTECTION.set(Protection::None);
}

/// Leaves the replicas of the calling test their secret and tokens, but gives them no certificate.
/// Call it only if the test's client cannot complete a TLS handshake.
pub(crate) fn without_client_tls() {
    PROTECTION.set(Protection::SecretAndTokens);
}

/// The credentials that this mode gives to one replica.
#[derive(Debug)]
pub(super) struct Secured {
    credentials: Arc<Credentials>,
    protection: Protection,
}

impl Secured {
    /// Returns `None` if the mode is off.
    pub(super) fn for_this_test() -> Option<Self> {
        is_on().then(|| Self {
            credentials: shared_credentials(),
            protection: PROTECTION.get(),
        })
    }

    pub(super) fn settings(&self) -> Vec<(&str, &str)> {
        let all = &self.credentials;
        match self.protection {
            Protection::Full => all.settings(),
            Protection::SecretAndTokens => [all.secret_settings(), all.token_settings()].concat(),
            Protection::None => Vec::new(),
        }
    }
}

/// Returns the credentials that all existing replicas share, so that any two can form a cluster.
/// The files are removed with the last replica.
fn shared_credentials() -> Arc<Credentials> {
    static SHARED: Mutex<Weak<Credentials>> = Mutex::new(Weak::new());
    let mut shared = SHARED.lock().expect("creating credentials does not panic");
    let credentials = shared.upgrade();
    let credentials = credentials.unwrap_or_else(|| Arc::new(Credentials::new()));
    *shared = Arc::downgrade(&credentials);
    credentials
}
