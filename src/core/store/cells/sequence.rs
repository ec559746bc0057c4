//! A long vector that takes insertions anywhere, and whose copies share their unchanged chunks.

use triomphe::Arc;

/// A longer chunk is split.
const CHUNK_LENGTH_MAX: usize = 256;

#[derive(Debug, Clone)]
struct Chunk<T> {
    /// The index of the first item in the whole sequence.
    start: usize,
    /// Never empty.
    items: Arc<Vec<T>>,
}

#[derive(Debug, Clone)]
pub(super) struct Sequence<T>(Vec<Chunk<T>>);

impl<T> Default for Sequence<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Clone> Sequence<T> {
    pub(super) fn len(&self) -> usize {
        self.0.last().map_or(0, |it| it.start + it.items.len())
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.0.iter().flat_map(|it| it.items.iter())
    }

    pub(super) fn get(&self, index: usize) -> Option<&T> {
        let chunk = self.0.get(self.chunk_of(index))?;
        chunk.items.get(index - chunk.start)
    }

    /// Returns an item that must exist.
    pub(super) fn item_mut(&mut self, index: usize) -> &mut T {
        let at = self.chunk_of(index);
        let chunk = &mut self.0[at];
        &mut Arc::make_mut(&mut chunk.items)[index - chunk.start]
    }

    /// Like [`slice::partition_point`].
    pub(super) fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        let Some((_, later)) = self.0.split_first() else {
            return 0;
        };
        let chunk = &self.0[later.partition_point(|it| is_before(&it.items[0]))];
        chunk.start + chunk.items.partition_point(is_before)
    }

    pub(super) fn insert(&mut self, index: usize, item: T) {
        let at = self.chunk_of(index);
        let Some((chunk, later)) = self.0[at..].split_first_mut() else {
            self.0 = vec![Chunk {
                start: 0,
                items: vec![item].into(),
            }];
            return;
        };
        for other in later {
            other.start += 1;
        }
        let items = Arc::make_mut(&mut chunk.items);
        grow_by_one(items);
        items.insert(index - chunk.start, item);
        if items.len() > CHUNK_LENGTH_MAX {
            let upper = Chunk {
                start: chunk.start + CHUNK_LENGTH_MAX / 2,
                items: items.split_off(CHUNK_LENGTH_MAX / 2).into(),
            };
            shrink(items);
            self.0.insert(at + 1, upper);
        }
    }

    pub(super) fn remove(&mut self, index: usize) {
        let at = self.chunk_of(index);
        for other in &mut self.0[at + 1..] {
            other.start -= 1;
        }
        let chunk = &mut self.0[at];
        let items = Arc::make_mut(&mut chunk.items);
        items.remove(index - chunk.start);
        shrink(items);
        if items.is_empty() {
            self.0.remove(at);
        }
    }

    fn chunk_of(&self, index: usize) -> usize {
        self.0
            .partition_point(|it| it.start <= index)
            .saturating_sub(1)
    }
}

/// Makes room for one more item. Doubling would leave a quarter of all memory unused.
pub(super) fn grow_by_one<T>(items: &mut Vec<T>) {
    if items.len() == items.capacity() {
        items.reserve_exact(items.len() / 8 + 1);
    }
}

/// Frees the spare room of a vector, once that is a quarter of it. The items move, because
/// shrinking in place would not make the allocator take back the rest.
pub(super) fn shrink<T>(items: &mut Vec<T>) {
    if items.len() <= items.capacity() / 4 * 3 {
        let mut fitting = Vec::with_capacity(items.len());
        fitting.append(items);
        *items = fitting;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sequence_agrees_with_a_vector_while_it_grows_and_shrinks() {
        let mut sequence = Sequence::default();
        let mut expected = Vec::new();
        for step in 0..2 * 1_009 {
            let number = step * 37 % 1_009;
            let index = sequence.partition_point(|it| *it < number);
            assert_eq!(index, expected.partition_point(|it| *it < number));
            let copy = sequence.clone();
            if sequence.get(index) == Some(&number) {
                sequence.remove(index);
                assert!(copy.iter().eq(&expected));
                expected.remove(index);
            } else {
                sequence.insert(index, number);
                expected.insert(index, number);
            }
            assert_eq!(sequence.len(), expected.len());
        }
        assert_eq!(sequence.len(), 0);
    }
}
