//! Finds names of Redis keys that share a shard.

use causet::core::id::ShardId;
use causet::core::id::writer::ShardRange;
use causet::core::sharding::placement::slot_of_str;

const SHARDS_MAX: u32 = 3;

/// Returns another name that no reshard separates from `name`.
pub(crate) fn neighbour_of(name: &str) -> String {
    let shards_of = |name: &str| {
        let slot = slot_of_str(&format!("redis/0/{name}"));
        let ranges = (2..=SHARDS_MAX)
            .flat_map(|count| (0..count).filter_map(move |it| ShardRange::new(ShardId(it), count)));
        ranges.filter(|it| it.contains(slot)).collect::<Vec<_>>()
    };
    let mut names = (0..1_000).map(|it| format!("{name}:{it}"));
    names
        .find(|it| shards_of(it) == shards_of(name))
        .expect("a sixth of all names share these shards")
}
