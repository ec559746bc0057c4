//! The state machines that only the Redis port needs (protocol §27 to §30).
//!
//! Redis clients expect one server: they carry no causal metadata, and rely on locks, transactions,
//! blocking pops and ordered messages. The nodes of one *site* (normally a region) therefore run
//! their commands at one node, the *home*. The home acts as a primary, but is chosen without
//! consensus, so each side of a partition may have its own home. These modules also use the
//! following terms:
//!
//! - A *decision* is a command that can grant a lock, such as `SET NX`. Any other command is
//!   *plain*.
//! - A *group* is a transaction, a script, or a command of several writes.
//! - A *span* consists of all writes that a node makes while at least one group is running.
//! - The *node session* is the one causal client that all Redis connections of a node share.
//!
//! Two invariants hold. Two connected nodes never run the decisions of one scope, such as one site,
//! at the same time. No checkpoint, repair page or export contains only a part of a span.
//!
//! Start with [`home`], which chooses the home, and then read [`span`], which delays the
//! replication of a span's writes until the span ends. The other modules are:
//!
//! - [`waiters`]: the order in which blocked commands, such as BLPOP, are woken.
//! - [`publications`]: the detection of missed pub/sub messages.
//! - `history`, `overdue`: the dependencies that the node session waits for, and those that it
//!   skips.
//! - `delegation`: the choice of the owner that runs a command if the home does not own the
//!   command's shard.

pub(crate) mod delegation;
pub(crate) mod history;
pub mod home;
mod overdue;
pub mod publications;
pub mod span;
pub mod waiters;
