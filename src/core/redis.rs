//! The state machines that only the Redis port needs (protocol §27 to §30).
//!
//! Redis clients expect one server: they carry no causal metadata, and rely on locks, transactions,
//! blocking pops and ordered messages. The nodes of one *site* (normally a region) therefore run
//! their commands at one node, the *home*. It acts as a primary, but is chosen without consensus,
//! so both sides of a partition may have one.
//!
//! - A *decision* is a command that can grant a lock, such as `SET NX`. Any other is *plain*.
//! - A *group* is a transaction, a script, or a command of several writes.
//! - A *span* is all that a node writes while any group is open.
//! - The *node session* is the one causal client that all Redis connections of a node share.
//!
//! Invariants: two linked nodes never run the decisions of one scope at once, and no checkpoint,
//! repair page or export contains only a part of a span.
//!
//! Start with [`home`], which chooses the home, and then read [`span`], which holds a span's writes
//! back until it ends.
//!
//! - [`waiters`]: the order in which blocked commands, such as BLPOP, are woken.
//! - [`publications`]: the detection of missed pub/sub messages.
//! - `history`, `overdue`: the dependencies that the node session waits for, and those that it
//!   skips.
//! - `delegation`: the owner that runs commands for a home which does not own their shard.

pub(crate) mod delegation;
pub(crate) mod history;
pub mod home;
mod overdue;
pub mod publications;
pub mod span;
pub mod waiters;
