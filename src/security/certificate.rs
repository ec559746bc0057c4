//! The certificate that a node presents to clients.

use std::sync::Arc;

use rustls::ServerConfig;

use super::file::{FileError, TextFile};

/// A certificate chain with its private key.
#[derive(Debug)]
pub struct Certificate {
    config: Arc<ServerConfig>,
}

impl Certificate {
    /// Parses a chain and its key, both in PEM form.
    ///
    /// # Errors
    /// [`FileError`] if either is invalid, or if they do not belong together.
    pub fn parse(chain: &TextFile, _key: &TextFile) -> Result<Self, FileError> {
        Err(chain.source().error("this build does not support TLS"))
    }

    /// Returns the configuration for a client's TLS connection.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        self.config.clone()
    }
}
