//! Tests that the history checker accepts every behavior of a correct store and rejects each kind
//! of violation.

mod brute_force;
mod finals;
mod good;
mod merges;
mod model;
mod patterns;
mod random;
mod sessions;
mod shorthand;
mod snapshots;
mod text;
