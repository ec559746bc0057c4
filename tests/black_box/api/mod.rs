//! The requests of clients, tested against real replica processes.
//!
//! These tests are derived from the contract, not from the implementation: if the two disagree, the
//! contract decides. Each module names the section that it checks.

mod availability;
pub(crate) mod batches;
mod bodies;
mod causality;
pub(crate) mod conditional_writes;
mod connections;
mod dependencies;
mod errors;
pub(crate) mod expiry;
mod http_clients;
mod keys;
mod limits;
mod lists;
mod long_keys;
mod metadata;
mod overload;
mod parked_requests;
mod patches;
mod reformatted_metadata;
mod results;
mod retries;
mod setup;
mod shards;
mod snapshots;
mod values;
mod watch;
mod write_concern;
