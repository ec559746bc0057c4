//! Tests of whole clusters: the real actors in one thread, on a simulated network, in virtual time.

mod away;
mod bounds;
mod cluster;
mod conditional;
mod distance;
mod excuses;
mod fabricated_metadata;
mod full_store;
mod homes;
mod hot_entries;
mod identity;
mod keys;
mod large_keys;
mod links;
mod losses;
mod node_failures;
mod partitions;
mod patches;
mod scenarios;
mod script;
mod seeds;
mod several_faults;
mod sites;
mod steady;
mod strings;
mod waiting;
mod watch;
mod wrong_clocks;

/// The allocator of the `causet` command. A simulation spends much of its time on allocations.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
