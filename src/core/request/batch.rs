//! Schedules a batch write: which writes go to an owner together, and which may run concurrently
//! (protocol §21).
//!
//! A *run* is the writes that one owner executes for one request. Within a run, a *wave* is the
//! writes that need not wait for each other's results. A batch is never atomic.

use std::collections::BTreeMap;

use super::{Change, ClientWrite};
use crate::core::id::ShardId;
use crate::core::sharding::map::ShardMap;

/// The most keys that a snapshot reads, and the most writes of an unordered batch.
pub const BATCH_MAX: usize = 1_000;

/// The most writes of an ordered batch. The limit is lower, because each write may need a separate
/// request to the owner of its key.
pub const ORDERED_BATCH_MAX: usize = 100;

/// The most writes that go to the gate in one request. It bounds the length of an actor's step.
pub const PIECE_WRITES_MAX: usize = 64;

/// The most cells that go to the gate in one request. The limit also bounds memory use, because a
/// cell takes five times as much memory in the store as in the parsed request.
pub const PIECE_CELLS_MAX: usize = 2_000;

/// Returns the writes that may start now, grouped by shard, as indexes into `writes`. `pending`
/// lists the writes that are left, in order. For an ordered batch, only the leading writes that
/// share one shard may start.
pub fn next_runs(
    writes: &[ClientWrite],
    pending: &[usize],
    is_ordered: bool,
    map: &ShardMap,
) -> BTreeMap<ShardId, Vec<usize>> {
    let mut runs: BTreeMap<ShardId, Vec<usize>> = BTreeMap::new();
    for index in pending {
        let shard = map.shard_of(&writes[*index].key);
        if is_ordered && !runs.is_empty() && !runs.contains_key(&shard) {
            break;
        }
        runs.entry(shard).or_default().push(*index);
    }
    runs
}

/// Divides the writes of an unordered run into waves that run one after another, as indexes into
/// `writes`. Writes to one key go into successive waves.
pub fn waves(writes: &[ClientWrite]) -> Vec<Vec<usize>> {
    let mut waves: Vec<Vec<usize>> = Vec::new();
    let mut counts = BTreeMap::new();
    for (index, write) in writes.iter().enumerate() {
        let earlier: &mut usize = counts.entry(write.key.as_bytes()).or_default();
        if *earlier == waves.len() {
            waves.push(Vec::new());
        }
        waves[*earlier].push(index);
        *earlier += 1;
    }
    waves
}

/// Returns the first of the writes at `indexes`, as many as go to the gate in one request. Only a
/// single write may have more than [`PIECE_CELLS_MAX`] cells.
pub fn first_piece(writes: &[ClientWrite], indexes: &[usize]) -> Vec<ClientWrite> {
    let mut piece = Vec::with_capacity(indexes.len().min(PIECE_WRITES_MAX));
    let mut cells = 0;
    for write in indexes.iter().take(PIECE_WRITES_MAX).map(|it| &writes[*it]) {
        cells += match &write.change {
            Change::Patch(patch) => patch.cell_count(),
            Change::Edit(edit) => edit.part_count(),
            _ => 0,
        };
        if cells > PIECE_CELLS_MAX && !piece.is_empty() {
            break;
        }
        piece.push(write.clone());
    }
    piece
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::id::Key;
    use crate::core::testing::member;
    use crate::core::write::patch::Patch;

    fn deletes<'a>(keys: impl IntoIterator<Item = &'a Key>) -> Vec<ClientWrite> {
        keys.into_iter().cloned().map(ClientWrite::delete).collect()
    }

    #[test]
    fn an_ordered_batch_has_one_run_at_a_time_and_another_one_for_each_shard() {
        let map = ShardMap::initial((1..=4).map(member), 2).unwrap();
        let key_in = |shard| {
            let mut keys = (0..100).filter_map(|n| Key::new(&n.to_string()));
            keys.find(|it| map.shard_of(it) == ShardId(shard)).unwrap()
        };
        let writes = deletes(&[0, 1, 1, 0, 1].map(key_in));
        let runs = |is_ordered| -> Vec<_> {
            let runs = next_runs(&writes, &[1, 2, 3, 4], is_ordered, &map);
            runs.into_values().collect()
        };
        assert_eq!(runs(true), [vec![1, 2]]);
        assert_eq!(runs(false), [vec![3], vec![1, 2, 4]]);
    }

    #[test]
    fn writes_to_one_key_are_in_successive_waves() {
        let writes = deletes(&["a", "b", "a", "a", "b"].map(|it| Key::new(it).unwrap()));
        assert_eq!(waves(&writes), [vec![0, 1], vec![2, 4], vec![3]]);
    }

    #[test]
    fn a_piece_has_few_writes_and_few_cells_or_one_patch() {
        let add = |count| {
            let members = vec![("m".into(), true); count];
            ClientWrite::patch(crate::core::id::Key::placeholder(), Patch::Members(members))
        };
        let writes = [PIECE_CELLS_MAX - 1, 1, 1, PIECE_CELLS_MAX + 1, 1].map(add);
        let all = [0, 1, 2, 3, 4];
        let lengths = [0, 2, 3, 4].map(|first| first_piece(&writes, &all[first..]).len());
        assert_eq!(lengths, [2, 1, 1, 1]);
        assert_eq!(first_piece(&writes, &[1; 100]).len(), PIECE_WRITES_MAX);
    }
}
