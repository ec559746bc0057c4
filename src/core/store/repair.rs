//! The store's side of anti-entropy: finds the versions that a peer lacks, and applies those that a
//! peer sends (protocol §4).
//!
//! A repair transfers state, not a log. Unlike Dynamo (SOSP 2007), it needs no Merkle
//! tree: the requester sends its vector clock, and gets the current versions that this clock does
//! not cover, in *pages* of whole slots.
//!
//! Invariant: a page shows its slots at one moment, and is applied in one step. The requester drops
//! a version that the page omits only if the sender's clock covers it.
//!
//! - `page` reads and applies pages. Start here.
//! - `fragments` sends the keys that are too large for a page. `layout::staging` receives them.
//! - `conflicts` finds cache entries that were written concurrently, and has them evicted.

pub(super) mod conflicts;
pub(super) mod fragments;
pub(super) mod page;
