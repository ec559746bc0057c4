//! Measures what a key costs in memory: the bytes that a replica's store allocates for each of many keys of 20 bytes
//! with values of 100.
//!
//! ```sh
//! cargo run --release --example memory -- --keys 1000000
//! ```
//!
//! A version is kept with what it depends on, so it matters how clients write: without metadata, or each write after the one before.

use std::sync::Arc;

use causet::core::causality::buffer::BufferLimits;
use causet::core::causality::metadata::Metadata;
use causet::core::causality::write::{Content, Value};
use causet::core::id::Key;
use causet::core::id::writer::{Generation, Member};
use causet::core::membership::cluster::ClusterState;
use causet::core::replication::replica::{Replica, ReplicaConfig};
use causet::core::sharding::map::ShardMap;
use causet::core::store::Store;
use clap::Parser;
use peak_alloc::PeakAlloc;

#[global_allocator]
static ALLOCATED: PeakAlloc = PeakAlloc;

const WALL_MS: u64 = 1_800_000_000_000;

/// Measures what a key costs in memory.
#[derive(Debug, Parser)]
struct Arguments {
    /// How many keys
    #[arg(long, default_values_t = [100_000, 1_000_000])]
    keys: Vec<u64>,
}

fn replica() -> Replica {
    let own = Member::new("10.10.0.2:8090".parse().expect("an address"));
    let generation = Generation::new(WALL_MS, 0);
    let cluster = ClusterState::new(own, generation, &[own], ShardMap::unsharded());
    let rules = ReplicaConfig {
        margin_ms: 0,
        bootstrap_ms: 0,
        silence_ms: 0,
        repair_timeout_ms: 0,
        max_drift_ms: 60_000,
        clock_page_entries: 1,
        buffer: BufferLimits {
            writes: 0,
            bytes: 0,
        },
    };
    Replica::new(own, generation, Arc::new(cluster), rules, 0)
}

/// Bytes for each of so many keys.
fn bytes_each(keys: u64, chained: bool) -> usize {
    let before = ALLOCATED.current_usage();
    let (mut replica, mut store, mut seen) = (replica(), Store::default(), Metadata::default());
    let (number, nothing) = store.begin_index();
    store.install_index(number, nothing.build_index());
    drop(nothing);
    for n in 0..keys {
        let key = Key::new(&format!("{n:020}")).expect("twenty characters");
        let value = Value::new(&format!("\"{n:098}\"")).expect("a string is not nested");
        let written = replica.write(key, Content::Value(value), &seen, WALL_MS + n / 100);
        let (write, _) = written.expect("it keeps all keys");
        if chained {
            seen.observe(&write.version);
        }
        store.apply(write);
    }
    let bytes = ALLOCATED.current_usage() - before;
    drop(store);
    bytes / usize::try_from(keys.max(1)).unwrap_or(usize::MAX)
}

fn main() {
    for keys in Arguments::parse().keys {
        println!("{keys} keys");
        for (how, chained) in [
            ("without metadata", false),
            ("each after the one before", true),
        ] {
            println!("  {how:<26} {:>5} bytes each", bytes_each(keys, chained));
        }
    }
}
