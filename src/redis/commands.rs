//! The [`table`] of all commands, and their functions, in one file for each Redis data type.
//!
//! A function gets its arguments as a [`Call`](call::Call), after all checks and while its keys are
//! locked. It reads and writes through its [`Context`](context::Context) and the typed operations
//! in [`ops`], and writes its reply to the context's output. It does not know whether a client, a
//! peer, a transaction or a script has sent the command.

mod bitmaps;
pub(crate) mod blocking;
pub(crate) mod call;
mod client;
mod connections;
pub(crate) mod context;
mod hashes;
pub(crate) mod hazards;
pub(crate) mod increments;
pub(crate) mod keys;
mod lists;
pub(crate) mod ops;
pub(crate) mod publishing;
pub(crate) mod reasons;
pub(crate) mod script_rejections;
pub(crate) mod scripts;
mod server;
mod sets;
pub(crate) mod sharing;
pub(crate) mod signature;
mod sorted_sets;
pub(crate) mod spec;
mod streams;
mod strings;
pub(crate) mod support;
pub(crate) mod table;
