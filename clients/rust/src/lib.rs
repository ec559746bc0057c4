//! A client for causet, the causally consistent key-value store.
//!
//! A [`Session`] reads its own writes and never reads a version older than one that it has already
//! seen, whichever node responds. When a node fails, the session tries the next one until the
//! call's deadline.
//!
//! ```no_run
//! # async fn example() -> Result<(), causet_client::Error> {
//! use causet_client::Session;
//!
//! let session = Session::new(["http://127.0.0.1:8090", "http://127.0.0.1:8091"])?;
//! session.put("dinner", &["soup", "bread"]).await?;
//! let dinner = session.get::<Vec<String>>("dinner").await?;
//! assert_eq!(dinner.map(|entry| entry.value.len()), Some(2));
//! # Ok(())
//! # }
//! ```
//!
//! # Counters, fields and sets
//!
//! Of two concurrent puts, one is discarded. Concurrent patches merge instead:
//!
//! ```no_run
//! # async fn example(session: causet_client::Session) -> Result<(), causet_client::Error> {
//! let visitors = session.increment("visitors", 1).await?.value;
//! session.update_fields("user/ada", &serde_json::json!({"city": "London"})).await?;
//! session.add("user/ada/tags", ["admin", "author"]).await?;
//! session.remove("user/ada/tags", ["admin"]).await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Conditional writes
//!
//! A write with `if_unchanged` is applied only if the key has not changed since it was read:
//!
//! ```no_run
//! # async fn example(session: causet_client::Session) -> Result<(), causet_client::Error> {
//! use causet_client::{Error, Version};
//!
//! loop {
//!     let entry = session.get::<u64>("record").await?;
//!     let (record, version) = entry.map_or((0, Version::absent()), |e| (e.value, e.version));
//!     match session.put("record", &record.max(42)).if_unchanged(&version).await {
//!         Err(Error::Changed(_)) => {} // Another client wrote first: read again.
//!         put => {
//!             put?;
//!             break;
//!         }
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Following changes
//!
//! [`Session::watch`] returns the changes of the keys with a prefix, and resumes at another node
//! when its node fails. [`Session::mirror`] uses a watch to keep a copy of these keys in memory:
//!
//! ```no_run
//! # async fn example(session: causet_client::Session) -> Result<(), causet_client::Error> {
//! let mut settings = session.mirror("settings/").await?;
//! loop {
//!     println!("{:?}", settings.get::<u32>("settings/workers")?);
//!     settings.changed().await?;
//! }
//! # }
//! ```
//!
//! # Passing causal context to another session
//!
//! A program that learns of a write outside the store, for example through a message queue, may
//! read from a replica that does not have the write yet. To prevent this, send the text from
//! [`Session::save`] with the message. After [`Session::restore`], the receiver sees everything
//! that the sender has seen.
//!
//! # Secured clusters
//!
//! [`Session::builder`] takes an access token and a CA file. Nodes with `https://` addresses need
//! the cargo feature `tls`. Their certificates are always verified.
//!
//! # When a call fails
//!
//! [`Error::write`] tells whether a failed write may have taken effect. Reads and unconditional
//! writes are retried until the deadline. A write with `if_unchanged`, or an increment without an
//! `id`, is retried only if the failed attempt is known to have had no effect.
//!
//! The client needs a tokio runtime of either flavor with I/O and time enabled. It spawns a task
//! only for a mirror, and to probe a node that has not responded. The client looks up host names on
//! short-lived threads, which hold up neither a call's deadline nor the shutdown of the runtime.

mod access_token;
mod attempt;
mod batch;
mod batch_progress;
mod builder;
mod call;
mod clocks;
mod cluster;
mod connection;
mod context;
mod credential_file;
mod dialer;
mod endpoint;
mod entry;
mod error;
mod failures;
mod list;
mod lock;
mod metered;
mod mirror;
mod nodes;
mod overrides;
mod patch;
mod patience;
mod rejection;
mod report;
mod request;
mod request_failure;
mod response;
mod route;
mod session;
mod stream;
#[cfg_attr(not(feature = "tls"), path = "no_tls.rs")]
mod tls;
mod touch;
mod version;
mod watch;
mod write;
mod write_result;

pub use batch::Batch;
pub use builder::SessionBuilder;
pub use entry::Entry;
pub use error::{Changed, Error, Fate};
pub use list::{Entries, Keys};
pub use mirror::Mirror;
pub use patch::{Increment, Incremented, Patch};
pub use rejection::Rejection;
pub use report::Report;
pub use session::Session;
pub use touch::{Touch, Touched};
pub use version::Version;
pub use watch::{Event, Update, Watch};
pub use write::{Counted, Delete, Put};
pub use write_result::WriteResult;

// Shared with the `causet` command; not part of the supported API.
#[doc(hidden)]
pub use access_token::TokenSource;
#[cfg(feature = "tls")]
#[doc(hidden)]
pub use tls::TlsConnector;

/// The connections that the `causet` command shares, and the parts that tests replace; not part of
/// the supported API.
#[doc(hidden)]
pub mod internal {
    pub use crate::connection::{Connection, Request};
    pub use crate::endpoint::{Endpoint, Socket};
    pub use crate::overrides::{Connecting, Network, Overrides};
    pub use crate::patience::Limits;
    pub use crate::request_failure::{Failure, FailureKind};
    pub use crate::stream::Stream;
}
