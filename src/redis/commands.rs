//! One function for each command. It runs in its keys' turn, and writes its reply to the context.

pub(super) mod answers;
mod assignment;
pub(super) mod client;
pub(super) mod edits;
pub(super) mod expiry;
pub(super) mod info;
pub(super) mod keys;
mod level_3;
mod lifetime;
pub(super) mod part_decisions;
pub(super) mod publishing;
pub(super) mod questions;
pub(super) mod rename;
pub(super) mod scans;
pub(super) mod scripts;
pub(super) mod sentinel;
pub(super) mod server;
pub(super) mod set;
pub(super) mod sets;
pub(super) mod sorted_sets;
pub(super) mod strings;
pub(super) mod watch;
