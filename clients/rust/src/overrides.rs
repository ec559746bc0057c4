//! The parts of a session that tests replace, so that they do not depend on a real clock.
//!
//! The client takes all times from tokio, whose clock a test can pause. A paused clock jumps ahead
//! whenever the runtime waits for a socket, so such a test also needs a [`Network`] in memory.

use std::panic::RefUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use crate::stream::Stream;

/// A connection that is being opened.
pub type Connecting = Pin<Box<dyn Future<Output = io::Result<Box<dyn Stream>>> + Send>>;

/// Opens streams in place of the name lookup, TCP and TLS.
pub trait Network: fmt::Debug + Send + Sync + RefUnwindSafe {
    /// Opens a stream to the node whose address has this host.
    fn connect(&self, host: &str) -> Connecting;
}

/// The replacements for one session and all that are derived from it. The default replaces nothing.
#[derive(Debug, Clone, Default)]
pub struct Overrides {
    /// The network that carries all requests.
    pub network: Option<Arc<dyn Network>>,
    /// The silence after which a call first gives up on a node.
    pub attempt_timeout: Option<Duration>,
}
