//! The load generator of `causet bench`.
//!
//! A run checks the nodes, writes initial values to its keys, warms up, measures, and deletes the
//! keys that it wrote. Each connection is one client session with at most one request in flight.
//!
//! The generator often shares its cores with the servers, and must still be able to overload them.
//! It therefore runs on one thread, speaks HTTP/1.1 itself, and reuses its buffers.
//!
//! | module | job |
//! |---|---|
//! | [`settings`], [`keys`], [`schedule`] | which request is sent, and when |
//! | [`api`], [`changes`], [`framing`] | the bytes of requests and responses |
//! | [`statistics`] | counts and latencies |
//! | [`connection`], [`session`] | one client |
//! | [`checks`], [`load`], [`run`] | the phases, for all clients |

mod api;
mod changes;
mod checks;
mod connection;
mod error;
mod framing;
mod keys;
mod load;
mod run;
mod schedule;
mod session;
mod settings;
mod statistics;

pub(crate) use self::error::BenchError;
pub(crate) use self::keys::fresh_prefix;
pub(crate) use self::run::{Bench, Outcome, Phase};
pub(crate) use self::settings::{Api, Distribution, Settings, WriteKind};
pub(crate) use self::statistics::{Latencies, Statistics};
