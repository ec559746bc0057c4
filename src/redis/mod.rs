//! The Redis port: parses a command, calls the [`service`](crate::service) layer, and formats the
//! reply (ADR 42, ADR 51).
//!
//! It serves the commands that sessions, caches and counters need. Each behaves as in Redis 7.0,
//! apart from the differences in `docs/reference/redis.md`. The nodes of a site run all commands at
//! one node, the *home*, and can therefore offer locks, scripts and channels too (ADR 48, ADR 49).
//! Any other command is refused.
//!
//! A command passes through these modules from the top down. Each module imports only modules below
//! it in the table:
//!
//! | module | job |
//! |---|---|
//! | `port`, `embedded` | assembles the port, for the server or for the simulator |
//! | `activity` | the report for the console |
//! | `connection` | one client's socket, timeouts and session |
//! | `site` | takes a command to its home, and runs the commands that peers relay |
//! | `exec` | parsed commands, key locks, transactions, and the one function that runs them |
//! | `commands` | the table of all commands, and their functions |
//! | `state` | the state of the port and of each client |
//! | `pubsub`, `scripts` | subscriptions and messages; cached scripts and their past behaviour |
//! | `keyspace` | the stored form of keys and values |
//! | `resp` | the protocol, its errors and its buffers |
//! | `lua` | the sandbox in which scripts run, and its threads |
//! | `random` | a random number generator for each thread, which the simulator can seed |

mod activity;
mod commands;
mod connection;
mod embedded;
mod exec;
mod keyspace;
mod lua;
mod port;
mod pubsub;
mod random;
mod resp;
mod scripts;
mod site;
mod state;

pub(crate) use self::commands::support::CommandSupport;
pub(crate) use self::connection::Arrival;
pub(crate) use self::connection::socket::ClientStream;
pub use self::embedded::EmbeddedPort;
pub(crate) use self::exec::start_series;
pub(crate) use self::keyspace::glob::Pattern;
pub(crate) use self::keyspace::names::is_abbreviated;
pub(crate) use self::keyspace::portable;
pub(crate) use self::port::{Port, Worker};
pub(crate) use self::resp::error::{LOOPBACK_ONLY, TLS_REQUIRED, TOO_MANY_CLIENTS};
pub use self::resp::parser::{ParseError, Parser, RequestLimits};
pub use self::resp::request::Request;
pub(crate) use self::state::PortState;
pub use self::state::pace::CommandTimer;
pub(crate) use self::state::shutdown::StopDelay;
pub(crate) use crate::core::redis::hot_keys::KeyTally;
