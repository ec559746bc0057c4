//! Remembers the token of a connection's last request, so that the next request needs no hashing.
//!
//! A cached token is valid only for the version of the tokens file in which it was found, so
//! removing a token takes effect at once.

use std::cell::RefCell;
use std::fmt;
use std::sync::{Arc, Weak};

use super::{Token, Tokens};
use crate::security::crypto;

/// The last token that one connection has presented with success.
#[derive(Default)]
pub struct TokenCache(RefCell<Option<Accepted>>);

struct Accepted {
    text: Box<[u8]>,
    token: Arc<Token>,
    /// The version of the tokens file in which `token` was found. Versions are compared by memory
    /// address, and the weak reference keeps a later version from reusing that address.
    source: Weak<Tokens>,
}

impl TokenCache {
    /// Returns the same entry as [`Tokens::find`].
    pub fn find(&self, tokens: &Arc<Tokens>, presented: &[u8]) -> Option<Arc<Token>> {
        let mut last = self.0.borrow_mut();
        // Compare in constant time, because a proxy may send several clients' tokens on one
        // connection.
        if let Some(accepted) = &*last
            && accepted.source.as_ptr() == Arc::as_ptr(tokens)
            && crypto::are_equal(&accepted.text, presented)
        {
            return Some(accepted.token.clone());
        }
        let token = tokens.find(presented)?;
        *last = Some(Accepted {
            text: presented.into(),
            token: token.clone(),
            source: Arc::downgrade(tokens),
        });
        Some(token.clone())
    }
}

impl fmt::Debug for TokenCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenCache").finish_non_exhaustive()
    }
}
