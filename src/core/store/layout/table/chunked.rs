//! A vector that stores its items in small chunks of equal size, to limit memory fragmentation.
//!
//! The slots of a store grow at the same pace. Plain vectors would move through the allocator's
//! size classes together, and leave the pages of each class mostly empty but still in use.

use std::hint::black_box;

/// The number of items in a chunk. Nine version records take just under 512 bytes, which is a size
/// class of the allocator.
const CHUNK_LENGTH: usize = 9;

/// A vector whose growth moves no items, except within the first chunk.
#[derive(Debug, Clone)]
pub(crate) struct ChunkedVec<T> {
    /// No chunk is empty, and all but the last are full.
    chunks: Vec<Vec<T>>,
}

impl<T> Default for ChunkedVec<T> {
    fn default() -> Self {
        Self { chunks: Vec::new() }
    }
}

impl<T> ChunkedVec<T> {
    pub(crate) fn len(&self) -> usize {
        let full = self.chunks.len().saturating_sub(1);
        full * CHUNK_LENGTH + self.chunks.last().map_or(0, Vec::len)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.chunks.iter().flatten()
    }

    /// Prefetches the list of chunks into the CPU's cache.
    pub(crate) fn preload(&self) {
        black_box(self.chunks.first().map(Vec::len));
        black_box(self.chunks.last().map(Vec::len));
    }

    pub(crate) fn push(&mut self, item: T) {
        match self.chunks.last_mut() {
            Some(last) if last.len() < CHUNK_LENGTH => {
                if last.len() == last.capacity() {
                    last.reserve_exact(last.len().min(CHUNK_LENGTH - last.len()));
                }
                last.push(item);
            }
            Some(_) => {
                let mut chunk = Vec::with_capacity(CHUNK_LENGTH);
                chunk.push(item);
                self.chunks.push(chunk);
            }
            None => self.chunks = vec![vec![item]],
        }
    }

    /// Removes the item at `index`, and moves the last item to its place.
    pub(crate) fn swap_remove(&mut self, index: usize) -> T {
        let last = self.chunks.last_mut().and_then(Vec::pop);
        let last = last.expect("the index is in bounds");
        self.chunks.pop_if(|chunk| chunk.is_empty());
        if index == self.len() {
            return last;
        }
        std::mem::replace(&mut self[index], last)
    }
}

impl<T> std::ops::Index<usize> for ChunkedVec<T> {
    type Output = T;

    fn index(&self, index: usize) -> &T {
        &self.chunks[index / CHUNK_LENGTH][index % CHUNK_LENGTH]
    }
}

impl<T> std::ops::IndexMut<usize> for ChunkedVec<T> {
    fn index_mut(&mut self, index: usize) -> &mut T {
        &mut self.chunks[index / CHUNK_LENGTH][index % CHUNK_LENGTH]
    }
}
