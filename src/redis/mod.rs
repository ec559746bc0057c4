//! The Redis port: parses a command, calls the [`service`](crate::service) layer, and formats the
//! reply (ADR 42).
//!
//! It serves the commands that sessions, caches and counters need. Each behaves as in Redis 7.0,
//! apart from the differences in `docs/guides/redis.md`. Any other command is refused, because
//! replicas that take writes independently cannot offer locks, queues or scripts.
//!
//! Each module imports only those listed before it:
//!
//! | module | job |
//! |---|---|
//! | `error`, `refusals` | error replies; the reasons for which commands are refused |
//! | `request`, `inline`, `parser`, `doubles` | RESP requests, within bounds; the text of scores |
//! | `input`, `output` | a connection's buffers, within the node's budgets |
//! | `names`, `stored` | the stored format of keys and values |
//! | `glob`, `cursors`, `turns`, `pace` | patterns; SCAN's positions; the order for each key; yielding |
//! | `pipeline`, `shutdown`, `statistics` | a failed pipeline; a planned stop; INFO's counts |
//! | `signature`, `port` | a command's keys and grants; the state of the node and of a connection |
//! | `call`, `commands`, `table` | a running command; one function for each; their list |
//! | `executor`, `transaction` | checks and retries; MULTI |
//! | `runs`, `session` | the commands of a pipeline that travel together; the order of all |
//! | `connection` | reading, writing and timeouts |

mod call;
mod commands;
mod connection;
mod cursors;
mod doubles;
mod error;
mod executor;
mod glob;
mod inline;
mod input;
mod names;
mod output;
mod pace;
mod parser;
mod pipeline;
mod port;
mod refusals;
mod request;
mod runs;
mod session;
mod shutdown;
mod signature;
mod statistics;
mod stored;
mod table;
mod transaction;
mod turns;

pub(crate) use self::connection::{ClientStream, Worker};
pub(crate) use self::error::{TLS_REQUIRED, TOO_MANY_CLIENTS};
pub(crate) use self::executor::start_series;
pub use self::parser::{ParseError, Parser, RequestLimits};
pub(crate) use self::port::Port;
pub use self::request::Request;
