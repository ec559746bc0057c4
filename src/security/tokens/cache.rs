//! Remembers the token of a connection's last request, so that the next one needs no hash.
//!
//! Each request is still looked up in the current tokens, so a removal takes effect at once.

use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;

use super::{Token, Tokens};
use crate::security::crypto;

/// The last token that one connection has presented with success.
#[derive(Default)]
pub struct TokenCache(RefCell<Option<Accepted>>);

struct Accepted {
    text: Box<[u8]>,
    token: Arc<Token>,
}

impl TokenCache {
    /// Returns the same entry as [`Tokens::find`].
    pub fn find<'a>(&self, tokens: &'a Tokens, presented: &[u8]) -> Option<&'a Arc<Token>> {
        let mut last = self.0.borrow_mut();
        // A proxy may send several clients' requests on one connection.
        if let Some(accepted) = &*last
            && crypto::are_equal(&accepted.text, presented)
        {
            return tokens.find_again(&accepted.token);
        }
        let token = tokens.find(presented)?;
        *last = Some(Accepted {
            text: presented.into(),
            token: token.clone(),
        });
        Some(token)
    }
}

impl fmt::Debug for TokenCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenCache").finish_non_exhaustive()
    }
}
