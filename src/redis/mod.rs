//! The Redis port: parses a command, calls the [`service`](crate::service) layer, and formats the
//! reply (ADR 42).
//!
//! It serves the commands that sessions, caches and counters need. Each behaves as in Redis 7.0,
//! apart from the differences in `docs/reference/redis.md`. The nodes of a site run all commands at
//! one of them, and can therefore offer locks, scripts and channels too (ADR 48, ADR 49). Any other
//! command is refused.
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
//! | `channels` | subscriptions, and the messages for each subscriber |
//! | `site`, `watches` | the homes and the connections to them; a connection's watched keys |
//! | `signature`, `port` | a command's keys and grants; the state of the node and of a connection |
//! | `call`, `commands`, `table` | a running command; one function for each; their list |
//! | `demand`, `relay` | the home that a command needs; its way there |
//! | `executor`, `transaction` | checks and retries; MULTI |
//! | `runs`, `session` | the commands of a pipeline that travel together; the order of all |
//! | `connection` | reading, writing and timeouts |
//! | `hosting`, `peering` | the commands of other nodes; the tasks of a site |
//! | `embedded` | the port without sockets |
//! | `portable`, `support` | the data and the commands of a Redis server, for imports and exports |

mod call;
mod channels;
mod commands;
mod connection;
mod cursors;
mod demand;
mod doubles;
mod embedded;
mod error;
mod executor;
mod glob;
mod hosting;
mod inline;
mod input;
mod names;
mod output;
mod pace;
mod parser;
mod peering;
mod pipeline;
mod port;
pub(crate) mod portable;
mod refusals;
mod relay;
mod request;
mod runs;
mod session;
mod shutdown;
mod signature;
mod site;
mod statistics;
mod stored;
mod support;
mod table;
mod transaction;
mod turns;
mod watches;

pub(crate) use self::connection::{ClientStream, Worker};
pub use self::embedded::EmbeddedPort;
pub(crate) use self::error::{TLS_REQUIRED, TOO_MANY_CLIENTS};
pub(crate) use self::executor::start_series;
pub(crate) use self::names::is_abbreviated;
pub use self::parser::{ParseError, Parser, RequestLimits};
pub(crate) use self::peering::join_site;
pub(crate) use self::port::Port;
pub use self::request::Request;
pub(crate) use self::support::CommandSupport;
