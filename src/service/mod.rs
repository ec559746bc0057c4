//! The operations that a node offers to clients, operators and peers, independent of HTTP.
//!
//! This layer sits between the HTTP handlers (or the simulator) and the actors. It decides which
//! node executes a request, retries on other owners, and merges key lists from several shards. It
//! also waits for writes to reach other replicas, and runs admin operations that take several
//! steps. Requests, results and errors are Rust types; status codes and JSON belong to `http`.
//!
//! The code runs on the caller's thread, normally an HTTP worker, and holds no protocol state. It
//! reaches the actors only by messages. Each module imports only those listed before it:
//!
//! | module | job |
//! |---|---|
//! | `error` | [`ServiceError`] and [`PeerError`] |
//! | `log_limit`, `identity` | rate-limited warnings; the envelope check on peer messages |
//! | `last_probe` | the shards that did not answer the last probe |
//! | `handle` | [`NodeHandle`]: one method for each actor message |
//! | `waiver` | the dependencies that a request does without |
//! | `write_run` | executes writes of a batch on this node |
//! | `local` | get, put, delete, read a part, count and open a feed on this node |
//! | `forward` | chooses an owner of a shard, and retries on the others |
//! | [`export`] | snapshots, and surveys of the members' writes |
//! | `scatter` | runs an operation at one owner of a shard, or of every shard |
//! | `snapshot`, `batch` | the rounds of a snapshot read; the runs of a batch write |
//! | `feed_reader`, `watch` | polls the feeds at one node; [`Watch`] merges one feed of each shard |
//! | [`admin`] | view changes, resharding and their progress |
//! | `probe` | tests the forwarding to every shard |
//! | `status` | this node's report on itself; gathers those of all members |
//! | `capacity` | refuses a reshard that would fill a store |
//! | `router` | [`Router`]: local or remote execution |
//! | [`availability`] | requests that do without the writes of members that are down |
//! | [`catch_up`] | whether this node has caught up since its start |
//! | [`peer`] | inbound calls from other nodes |

pub mod admin;
pub mod availability;
mod batch;
mod capacity;
pub mod catch_up;
mod error;
pub mod export;
mod feed_reader;
mod forward;
mod handle;
mod identity;
mod last_probe;
mod local;
mod log_limit;
pub mod peer;
mod probe;
mod router;
mod scatter;
mod snapshot;
mod status;
#[cfg(test)]
mod tests;
mod waiver;
mod watch;
mod write_run;

pub use self::batch::{Batch, BatchResponse};
pub use self::error::{PeerError, ServiceError};
pub use self::handle::NodeHandle;
pub(crate) use self::handle::{HandleEdges, HandleParts};
pub(crate) use self::log_limit::LogLimiter;
pub use self::router::Router;
pub use self::snapshot::{KeyCount, RequestContext};
pub(crate) use self::status::SharedPoll;
pub use self::watch::{Watch, WatchRequest};
pub use crate::status::capacity::Shortfall;
