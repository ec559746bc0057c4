//! causet: a causally consistent, replicated key-value store.
//!
//! A node is built in layers. Each layer imports only those above it in this table, which
//! `tests/project/layers/` checks.
//!
//! | module | job |
//! |---|---|
//! | [`core`] | the protocol as pure state machines, without I/O, clocks or threads |
//! | [`config`], [`time`], `encoding`, `prose` | settings, clocks, text files, and phrases for messages |
//! | [`security`] | secrets, certificates and tokens |
//! | [`transport`], [`disk`] | the network and storage |
//! | [`budget`] | limits on the memory of requests and responses |
//! | [`messages`], [`metrics`] | the messages between actors; Prometheus metrics |
//! | [`actors`] | the actors that own the state machines and perform their effects |
//! | `status` | the verdict on a cluster's health, from its members' reports |
//! | [`service`] | routing, forwarding, retries and admin operations, independent of HTTP |
//! | [`http`] | the HTTP interface: parses, calls the service, prints |
//! | [`redis`] | the Redis port: a second interface to the service |
//! | [`server`] | sockets, TLS and threads below both interfaces |
//! | [`node`] | assembles and runs one node |
//! | `terminal` | messages and progress on standard error |
//! | [`tools`] | programs that drive a cluster from outside: admin, bench, verify, import, export |
//! | [`cli`] | the `causet` command: arguments in, text out |
//!
//! Apart from these, [`checker`] checks recorded histories for causal consistency.
//!
//! Comments cite the manual. "Contract §2" is section 2 of `docs/reference/http.md`, "protocol §6"
//! is section 6 of `docs/internals/protocol.md`, and "ADR 14" is in `docs/internals/adr/`.

pub mod actors;
pub mod budget;
pub mod checker;
pub mod cli;
pub mod config;
pub mod core;
pub mod disk;
mod encoding;
pub mod http;
pub mod messages;
pub mod metrics;
pub mod node;
mod prose;
pub mod redis;
pub mod security;
pub mod server;
pub mod service;
mod spelling;
mod status;
mod terminal;
pub mod time;
pub mod tools;
pub mod transport;
