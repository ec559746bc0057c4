//! Stands in for the module `tls` when the cargo feature of that name is off.

use std::future::{Ready, ready};
use std::io;
use std::path::Path;

use crate::Error;

/// A connector that cannot exist.
#[derive(Debug, Clone)]
pub enum TlsConnector {}

impl TlsConnector {
    pub(crate) fn new(_ca_file: Option<&Path>) -> Result<Self, Error> {
        let reason = "an https:// node needs the cargo feature \"tls\" of causet-client";
        Err(Error::Input(reason.to_owned()))
    }

    #[expect(clippy::unused_self, reason = "the signature is that of the real one")]
    pub(crate) fn connect<S>(&self, _host: &str, _stream: S) -> Ready<io::Result<S>> {
        ready(Err(io::ErrorKind::Unsupported.into()))
    }
}
