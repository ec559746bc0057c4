//! Measures the memory that a replica's store allocates per key, for keys of 20 bytes and values of
//! 100 bytes.
//!
//! ```sh
//! cargo run --release --example memory -- --keys 1000000
//! ```
//!
//! The store keeps the dependencies of a write until they are stable. The program therefore
//! measures three cases: writes without dependencies, and writes that each depend on the previous
//! one, before and after they have become stable.

use std::sync::Arc;

use causet::core::id::Key;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::{Generation, Member, ShardRange, WriteId, Writer};
use causet::core::metadata::Metadata;
use causet::core::store::Store;
use causet::core::write::{Content, Value, Version, Write};
use clap::Parser;
use peak_alloc::PeakAlloc;

#[global_allocator]
static ALLOCATED: PeakAlloc = PeakAlloc;

const WALL_MS: u64 = 1_800_000_000_000;

/// Measures the memory that the store allocates per key.
#[derive(Debug, Parser)]
struct Arguments {
    /// Number of keys to write; repeat the flag for several runs
    #[arg(long, default_values_t = [100_000, 1_000_000])]
    keys: Vec<u64>,
}

fn writer() -> Writer {
    Writer {
        range: ShardRange::ALL,
        member: Member::new("10.10.0.2:8090".parse().expect("an address")),
        generation: Generation::new(WALL_MS, 0),
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Case {
    WithoutMetadata,
    /// Each write depends on the previous one.
    Chained,
    ChainedAndStable,
}

/// Writes `keys` keys and returns the allocated bytes per key.
fn bytes_per_key(keys: u64, case: Case) -> usize {
    let before = ALLOCATED.current_usage();
    let writer = writer();
    let mut timestamp = Timestamp::ZERO;
    let mut store = Store::default();
    let mut metadata = Metadata::default();
    let snapshot = store.begin_index();
    store.install_index(snapshot.build_index());
    drop(snapshot);
    for n in 0..keys {
        let key = Key::new(&format!("{n:020}")).expect("a valid key");
        let value = Value::new(&format!("\"{n:098}\"")).expect("a string is not nested");
        timestamp = timestamp.tick(metadata.timestamp, WALL_MS + n / 100);
        let version = Arc::new(Version {
            id: WriteId { timestamp, writer },
            deps: metadata.deps.clone(),
            content: Content::Value(value),
        });
        let write = Write { key, version };
        if case != Case::WithoutMetadata {
            metadata.observe(&write.version);
        }
        store.apply(write);
    }
    if case == Case::ChainedAndStable {
        let writers = metadata.deps.clock.iter();
        let stable = writers
            .map(|(writer, upto)| (writer.member, upto))
            .collect();
        store.prune_dependencies(metadata.timestamp, &stable);
    }
    let bytes = ALLOCATED.current_usage() - before;
    drop(store);
    bytes / usize::try_from(keys.max(1)).unwrap_or(usize::MAX)
}

fn main() {
    for keys in Arguments::parse().keys {
        println!("{keys} keys");
        for (label, case) in [
            ("without metadata", Case::WithoutMetadata),
            ("chained", Case::Chained),
            ("chained, stable", Case::ChainedAndStable),
        ] {
            println!(
                "  {label:<16} {:>5} bytes per key",
                bytes_per_key(keys, case)
            );
        }
    }
}
