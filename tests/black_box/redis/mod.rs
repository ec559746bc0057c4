//! The Redis port.

mod access;
mod background_sync;
mod bad_input;
mod bytes;
mod cache_conflicts;
mod caches;
mod causality;
mod clients;
mod collecting;
mod collections;
mod defaults;
pub(crate) mod differential;
mod format;
mod global_keys;
mod growing;
mod hazards;
mod hot_keys;
mod http_programs;
mod interleavings;
mod large_keys;
mod listings;
mod long_commands;
mod monitoring;
mod moving;
mod old_forms;
mod operation;
mod outages;
mod parts;
mod pipelines;
mod production;
mod promotion;
mod queues;
pub(crate) mod reference;
mod refusals;
mod restores;
mod rules;
mod script_kinds;
mod shared_databases;
mod shares;
mod site_status;
pub(crate) mod sites;
mod story;
mod strings;
mod tags;
mod transactions;

use crate::support::{Metadata, Replica};

/// Returns a name in database 2 that belongs to `shard`.
fn name_in(node: &Replica, shard: &str, stem: &str) -> String {
    let mut names = (0..).map(|number| format!("{stem}{number}"));
    let shard_of = |name: &str| {
        node.get(&format!("redis%2F2%2F{name}"), &Metadata::none())
            .json()["shard-id"]
            .take()
    };
    names.find(|name| shard_of(name) == shard).unwrap()
}
