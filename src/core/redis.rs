//! The state machines that only the Redis port needs (protocol §27 to §30).
//!
//! Redis clients expect one server: they carry no causal metadata, and rely on locks, transactions,
//! blocking pops and ordered messages. The nodes of one *site* (normally a region) therefore run
//! their commands at one node, the *home*. The home acts as a primary: it is elected, holds a
//! lease, and replies only once its site's other owners have the writes. These modules also use the
//! following terms:
//!
//! - The *roster* lists the site's nodes that have all its acknowledged writes.
//! - A *group* is a transaction, a script, or a command of several writes.
//! - A *span* consists of all writes that a node makes while at least one group is running.
//! - The *node session* is the one causal client that all Redis connections of a node share.
//!
//! Two invariants hold. A site's commands are linearizable through any one failure, if its roster
//! has three voters and two owners of each shard. No checkpoint, repair page or export contains
//! only a part of a span.
//!
//! Start with [`election`], which chooses the home, and [`confirmations`], which holds its replies.
//! Then read [`span`], which delays the replication of a span's writes until the span ends. The
//! other modules are:
//!
//! - [`home`]: the node at which each command runs.
//! - [`serving`]: the owner to which a home sends its requests for another shard.
//! - [`waiters`]: the order in which blocked commands, such as BLPOP, are woken.
//! - [`publications`]: the detection of missed pub/sub messages.
//! - `history`, `overdue`: the dependencies that the node session waits for, and those that it
//!   skips.

pub mod confirmations;
pub mod election;
pub(crate) mod history;
pub mod home;
pub mod hot_keys;
mod overdue;
pub mod publications;
pub mod serving;
pub mod span;
pub mod waiters;
