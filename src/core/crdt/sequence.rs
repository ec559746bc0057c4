//! An indexed list with fast insertion at any position, whose searches can skip most items (ADR
//! 53).
//!
//! A short sequence is a plain vector. A long one is a copy-on-write B-tree, so clones share their
//! unchanged nodes. Each node has the [`Summary`] of the items below it, which lets a search skip
//! the node, or use its sums without visiting the items. Nodes are never merged, and are removed
//! once they are empty. `time_bounds` is a common part of summaries, and `visits` counts the work
//! for tests.

pub(super) mod time_bounds;
pub(super) mod visits;

use std::fmt::Debug;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use triomphe::Arc;

/// A B-tree node with more children than this is split.
const CHILDREN_MAX: usize = 16;
/// The number of items on either side of the previous search result that a nearby search tries
/// first.
const FINGER_REACH: usize = 2;

/// An aggregate, such as sums and bounds, over adjacent items of a [`Sequence`]. The default is the
/// summary of no items.
pub(super) trait Summary<T>: Debug + Clone + Default {
    /// The most items in a leaf. A leaf with more is split.
    const ITEMS_MAX: usize;
    /// Extra input for summarizing an item. All calls on one sequence must pass the same context.
    type Context;

    fn add_item(&mut self, item: &T, context: &Self::Context);

    fn add(&mut self, other: &Self);

    /// True if adding `other` would leave `self` unchanged. Only a summary that consists of bounds,
    /// and has no sums, may return true.
    fn covers(&self, _other: &Self) -> bool {
        false
    }

    fn of(items: &[T], context: &Self::Context) -> Self {
        visits::count(items.len());
        let mut summary = Self::default();
        for item in items {
            summary.add_item(item, context);
        }
        summary
    }
}

impl<T> Summary<T> for () {
    const ITEMS_MAX: usize = 256;
    type Context = ();

    fn add_item(&mut self, _: &T, (): &()) {}

    fn add(&mut self, (): &()) {}

    fn of(_: &[T], (): &()) {}
}

/// How many of a summary's items meet a condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Portion {
    Nothing,
    /// The summary cannot tell. The summary of a single item must never give this result.
    Unknown,
    All,
}

/// A list of `T` with access by index: a vector while it is short, and otherwise a B-tree with a
/// summary `S` in each node.
#[derive(Debug, Clone)]
pub(super) struct Sequence<T, S = ()>(Root<T, S>);

#[derive(Debug, Clone)]
enum Root<T, S> {
    Short(Vec<T>),
    Long(Box<Node<T, S>>, Finger),
}

/// The index that the latest [nearby search](Sequence::nearby_partition_point) has returned. The
/// next search starts there, but does not rely on that index being right.
#[derive(Debug, Default)]
struct Finger(AtomicUsize);

impl Clone for Finger {
    fn clone(&self) -> Self {
        Self::default()
    }
}

/// A subtree of the B-tree, with the summary of its items.
#[derive(Debug, Clone)]
struct Node<T, S> {
    /// The number of items, which is never zero.
    len: usize,
    summary: S,
    inner: NodeContent<T, S>,
}

#[derive(Debug, Clone)]
enum NodeContent<T, S> {
    Items(Arc<Vec<T>>),
    Children(Arc<Vec<Node<T, S>>>),
}

impl<T, S> Default for Sequence<T, S> {
    fn default() -> Self {
        Self(Root::Short(Vec::new()))
    }
}

/// The methods that change the state.
impl<T: Clone, S: Summary<T>> Sequence<T, S> {
    pub(super) fn insert(&mut self, index: usize, item: T, context: &S::Context) {
        let added = self.summary().map(|_| summary_of(&item, context));
        self.edit(index, added.as_ref(), context, |items, at| {
            grow_by_one(items);
            items.insert(at, item);
        });
    }

    /// Replaces the item at `index`, and returns the old item.
    pub(super) fn replace(&mut self, index: usize, item: T, context: &S::Context) -> T {
        let added = self.summary().map(|_| summary_of::<T, S>(&item, context));
        let added = added.filter(|it| it.covers(&summary_of(&self[index], context)));
        self.edit(index, added.as_ref(), context, |items, at| {
            std::mem::replace(&mut items[at], item)
        })
    }

    pub(super) fn remove(&mut self, index: usize, context: &S::Context) -> T {
        self.edit(index, None, context, |items, at| {
            let item = items.remove(at);
            shrink(items);
            item
        })
    }

    /// Calls `change` with the leaf that contains `index`, and with the position within that leaf.
    /// Then adds `added` to each summary on the path to the leaf. If `added` is `None`, these
    /// summaries are recomputed instead.
    fn edit<R>(
        &mut self,
        index: usize,
        added: Option<&S>,
        context: &S::Context,
        change: impl FnOnce(&mut Vec<T>, usize) -> R,
    ) -> R {
        let result = match &mut self.0 {
            Root::Short(items) => change(items, index),
            Root::Long(root, _) => root.edit(index, added, context, change),
        };
        self.reshape(context);
        result
    }

    /// Adapts the height of the tree to the number of items.
    fn reshape(&mut self, context: &S::Context) {
        match &mut self.0 {
            Root::Short(items) if items.len() <= S::ITEMS_MAX => {}
            Root::Short(items) => {
                let inner = NodeContent::Items(std::mem::take(items).into());
                self.0 = Root::Long(Node::of(inner, context).into(), Finger::default());
                self.reshape(context);
            }
            Root::Long(root, _) if root.len <= S::ITEMS_MAX / 2 => {
                self.0 = Root::Short(self.iter().cloned().collect());
            }
            Root::Long(root, _) => {
                if let Some(upper) = root.split(context) {
                    let halves = vec![Node::clone(root), upper];
                    **root = Node::of(NodeContent::Children(halves.into()), context);
                } else if let NodeContent::Children(children) = &root.inner
                    && let [only] = &children[..]
                {
                    **root = only.clone();
                }
            }
        }
    }
}

/// The methods that only read the state.
impl<T: Clone, S: Summary<T>> Sequence<T, S> {
    pub(super) fn len(&self) -> usize {
        match &self.0 {
            Root::Short(items) => items.len(),
            Root::Long(root, _) => root.len,
        }
    }

    /// Returns the summary of all items. Returns `None` for a short sequence, which is a plain
    /// vector and keeps no summary.
    pub(super) fn summary(&self) -> Option<&S> {
        match &self.0 {
            Root::Short(_) => None,
            Root::Long(root, _) => Some(&root.summary),
        }
    }

    /// Returns all items of a short sequence, which has no [summary](Self::summary). For a long
    /// sequence, the slice is empty.
    pub(super) fn unsummarized(&self) -> &[T] {
        match &self.0 {
            Root::Short(items) => items,
            Root::Long(..) => &[],
        }
    }

    pub(super) fn get(&self, index: usize) -> Option<&T> {
        match &self.0 {
            Root::Short(items) => items.get(index),
            Root::Long(root, _) => root.leaf_from(index).first(),
        }
    }

    pub(super) fn last(&self) -> Option<&T> {
        self.get(self.len().checked_sub(1)?)
    }

    /// Like [`slice::partition_point`].
    pub(super) fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        match &self.0 {
            Root::Short(items) => items.partition_point(is_before),
            Root::Long(root, _) => root.partition_point(is_before),
        }
    }

    /// Like [`Sequence::partition_point`], but quicker if the result is near the previous result.
    /// That is common, because one write looks up the same position several times.
    pub(super) fn nearby_partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        let Root::Long(root, Finger(finger)) = &self.0 else {
            return self.partition_point(is_before);
        };
        let start = finger.load(Relaxed).saturating_sub(FINGER_REACH);
        let leaf = root.leaf_from(start);
        let near = &leaf[..leaf.len().min(2 * FINGER_REACH)];
        let offset = near.iter().take_while(|it| is_before(it)).count();
        let is_not_earlier = offset > 0 || start == 0;
        let is_not_later = offset < near.len() || start + offset == root.len;
        let index = if is_not_earlier && is_not_later {
            start + offset
        } else {
            root.partition_point(is_before)
        };
        finger.store(index, Relaxed);
        index
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.range(0..self.len())
    }

    pub(super) fn range(&self, indexes: Range<usize>) -> impl Iterator<Item = &T> {
        self.search_in(indexes, |_| true)
    }

    /// Iterates in order over the items, and skips each subtree whose summary fails `wanted`. The
    /// caller must still filter the items.
    pub(super) fn search<F: Fn(&S) -> bool>(&self, wanted: F) -> Search<'_, T, S, F> {
        self.search_in(0..self.len(), wanted)
    }

    /// Like [`Sequence::search`], within a range of indexes.
    pub(super) fn search_in<F: Fn(&S) -> bool>(
        &self,
        indexes: Range<usize>,
        wanted: F,
    ) -> Search<'_, T, S, F> {
        let (items, root) = match &self.0 {
            Root::Short(items) => (items.get(indexes.clone()).unwrap_or_default(), None),
            Root::Long(root, _) => (&[][..], Some(&**root)),
        };
        Search {
            items: items.iter(),
            root,
            rest: indexes,
            wanted,
        }
    }
}

impl<T: Clone, S: Summary<T, Context = ()>> Sequence<T, S> {
    /// Applies `change` to the item at `index`, which must exist.
    pub(super) fn update<R>(&mut self, index: usize, change: impl FnOnce(&mut T) -> R) -> R {
        self.edit(index, None, &(), |items, at| change(&mut items[at]))
    }

    /// Returns the summary of the items that meet a condition. `share` tells from a summary whether
    /// none, all or an unknown portion of its items meet the condition.
    pub(super) fn sum_where(&self, share: impl Fn(&S) -> Portion) -> S {
        let mut sum = S::default();
        match &self.0 {
            Root::Short(items) => add_where(items, &share, &mut sum),
            Root::Long(root, _) => root.add_where(&share, &mut sum),
        }
        sum
    }
}

impl<T: Clone, S: Summary<T>> std::ops::Index<usize> for Sequence<T, S> {
    type Output = T;

    fn index(&self, index: usize) -> &T {
        self.get(index).expect("the index is within the sequence")
    }
}

impl<T: Clone, S: Summary<T, Context = ()>> FromIterator<T> for Sequence<T, S> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let mut sequence = Self::default();
        for item in items {
            sequence.insert(sequence.len(), item, &());
        }
        sequence
    }
}

/// The iterator that [`Sequence::search`] returns.
pub(super) struct Search<'a, T, S, F> {
    items: std::slice::Iter<'a, T>,
    /// The root of the B-tree; `None` if the sequence is a plain vector.
    root: Option<&'a Node<T, S>>,
    /// The indexes that remain to be searched once `items` is exhausted.
    rest: Range<usize>,
    wanted: F,
}

impl<'a, T: Clone, S: Summary<T>, F: Fn(&S) -> bool> Iterator for Search<'a, T, S, F> {
    type Item = &'a T;

    fn next(&mut self) -> Option<&'a T> {
        if self.items.len() == 0 {
            let items = self.root?.next_items(0, &mut self.rest, &self.wanted)?;
            visits::count(items.len());
            self.items = items.iter();
        }
        self.items.next()
    }
}

impl<T: Clone, S: Summary<T>> Node<T, S> {
    fn of(inner: NodeContent<T, S>, context: &S::Context) -> Self {
        let mut node = Self {
            len: 0,
            summary: S::default(),
            inner,
        };
        node.refresh(None, context);
        node
    }

    fn refresh(&mut self, added: Option<&S>, context: &S::Context) {
        self.len = match &self.inner {
            NodeContent::Items(items) => items.len(),
            NodeContent::Children(children) => children.iter().map(|it| it.len).sum(),
        };
        match (added, &self.inner) {
            (Some(added), _) => self.summary.add(added),
            (None, NodeContent::Items(items)) => self.summary = S::of(items, context),
            (None, NodeContent::Children(children)) => {
                visits::count(children.len());
                self.summary = S::default();
                for child in children.iter() {
                    self.summary.add(&child.summary);
                }
            }
        }
    }

    fn edit<R>(
        &mut self,
        index: usize,
        added: Option<&S>,
        context: &S::Context,
        change: impl FnOnce(&mut Vec<T>, usize) -> R,
    ) -> R {
        let result = match &mut self.inner {
            NodeContent::Items(items) => change(Arc::make_mut(items), index),
            NodeContent::Children(children) => {
                let children = Arc::make_mut(children);
                let (at, index) = child_with(children, index);
                let result = children[at].edit(index, added, context, change);
                if children[at].len == 0 {
                    children.remove(at);
                    shrink(children);
                } else if let Some(upper) = children[at].split(context) {
                    grow_by_one(children);
                    children.insert(at + 1, upper);
                }
                result
            }
        };
        self.refresh(added, context);
        result
    }

    /// Splits an overfull node, and returns its upper half. Returns `None` if the node is not
    /// overfull.
    fn split(&mut self, context: &S::Context) -> Option<Self> {
        let upper = match &mut self.inner {
            NodeContent::Items(items) => NodeContent::Items(upper_half(items, S::ITEMS_MAX)?),
            NodeContent::Children(children) => {
                NodeContent::Children(upper_half(children, CHILDREN_MAX)?)
            }
        };
        self.refresh(None, context);
        Some(Self::of(upper, context))
    }

    /// Returns the items from `index` to the end of their leaf.
    fn leaf_from(&self, index: usize) -> &[T] {
        match &self.inner {
            NodeContent::Items(items) => items.get(index..).unwrap_or_default(),
            NodeContent::Children(children) => {
                let (at, index) = child_with(children, index);
                children[at].leaf_from(index)
            }
        }
    }

    fn first(&self) -> &T {
        match &self.inner {
            NodeContent::Items(items) => &items[0],
            NodeContent::Children(children) => children[0].first(),
        }
    }

    fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        visits::count(1);
        match &self.inner {
            NodeContent::Items(items) => items.partition_point(is_before),
            NodeContent::Children(children) => {
                let at = children[1..].partition_point(|it| is_before(it.first()));
                let earlier: usize = children[..at].iter().map(|it| it.len).sum();
                earlier + children[at].partition_point(is_before)
            }
        }
    }

    /// Finds the first leaf in the index range `rest` whose summary satisfies `wanted`. Returns
    /// that leaf's items within the range, and advances `rest` beyond them. `start` is the index of
    /// this node's first item.
    fn next_items(
        &self,
        mut start: usize,
        rest: &mut Range<usize>,
        wanted: &dyn Fn(&S) -> bool,
    ) -> Option<&[T]> {
        let own = rest.start.max(start)..rest.end.min(start + self.len);
        if own.is_empty() || !wanted(&self.summary) {
            return None;
        }
        match &self.inner {
            NodeContent::Items(items) => {
                rest.start = own.end;
                Some(&items[own.start - start..own.end - start])
            }
            NodeContent::Children(children) => {
                visits::count(children.len());
                children.iter().find_map(|child| {
                    start += child.len;
                    child.next_items(start - child.len, rest, wanted)
                })
            }
        }
    }
}

impl<T: Clone, S: Summary<T, Context = ()>> Node<T, S> {
    fn add_where(&self, share: &dyn Fn(&S) -> Portion, sum: &mut S) {
        visits::count(1);
        match (share(&self.summary), &self.inner) {
            (Portion::Nothing, _) => {}
            (Portion::All, _) => sum.add(&self.summary),
            (Portion::Unknown, NodeContent::Items(items)) => add_where(items, share, sum),
            (Portion::Unknown, NodeContent::Children(children)) => {
                for child in children.iter() {
                    child.add_where(share, sum);
                }
            }
        }
    }
}

fn add_where<T, S: Summary<T, Context = ()>>(
    items: &[T],
    share: impl Fn(&S) -> Portion,
    sum: &mut S,
) {
    for item in items {
        let own = summary_of(item, &());
        if share(&own) == Portion::All {
            sum.add(&own);
        }
    }
}

fn summary_of<T, S: Summary<T>>(item: &T, context: &S::Context) -> S {
    S::of(std::slice::from_ref(item), context)
}

/// Returns the position of the child that contains the item `index`, and the item's index within
/// that child.
fn child_with<T, S>(children: &[Node<T, S>], mut index: usize) -> (usize, usize) {
    visits::count(1);
    let mut at = 0;
    while at + 1 < children.len() && index >= children[at].len {
        index -= children[at].len;
        at += 1;
    }
    (at, index)
}

fn upper_half<T: Clone>(items: &mut Arc<Vec<T>>, length_max: usize) -> Option<Arc<Vec<T>>> {
    (items.len() > length_max).then(|| {
        let lower = Arc::make_mut(items);
        let upper = lower.split_off(length_max / 2);
        shrink(lower);
        upper.into()
    })
}

/// Makes room for one more item. The capacity grows by only an eighth, because doubling would leave
/// a quarter of the memory unused on average.
fn grow_by_one<T>(items: &mut Vec<T>) {
    if items.len() == items.capacity() {
        items.reserve_exact(items.len() / 8 + 1);
    }
}

/// Frees a vector's spare capacity once the spare capacity reaches a quarter. The items move to a
/// new allocation, because the allocator would not reclaim the memory of a vector that shrinks in
/// place.
fn shrink<T>(items: &mut Vec<T>) {
    if items.len() <= items.capacity() / 4 * 3 {
        let mut fitting = Vec::with_capacity(items.len());
        fitting.append(items);
        *items = fitting;
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::ChaCha8Rng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[derive(Debug, Clone, Default)]
    struct Numbers {
        sum: u32,
        greatest: u32,
    }

    impl Summary<u32> for Numbers {
        const ITEMS_MAX: usize = 4;
        type Context = ();

        fn add_item(&mut self, item: &u32, (): &()) {
            self.sum += item;
            self.greatest = self.greatest.max(*item);
        }

        fn add(&mut self, other: &Self) {
            self.sum += other.sum;
            self.greatest = self.greatest.max(other.greatest);
        }
    }

    #[test]
    fn a_sequence_that_grows_and_shrinks_matches_a_vector_and_leaves_its_copies_alone() {
        let rng = &mut ChaCha8Rng::seed_from_u64(1);
        let mut sequence = Sequence::<u32, Numbers>::default();
        let mut model = Vec::new();
        for step in 0..3_000 {
            let copies = (sequence.clone(), model.clone());
            let number = rng.random_range(0..1_000);
            let index = model.partition_point(|it| *it < number);
            assert_eq!(sequence.partition_point(|it| *it < number), index);
            for bound in [number, number, number + 2, number, 0, 0, 1_000, 1_000] {
                let is_before = |it: &u32| *it < bound;
                assert_eq!(
                    sequence.nearby_partition_point(is_before),
                    model.partition_point(is_before)
                );
            }
            if model.is_empty() || rng.random_bool(if step < 1_400 { 0.9 } else { 0.1 }) {
                sequence.insert(index, number, &());
                model.insert(index, number);
            } else {
                let index = index % model.len();
                assert_eq!(sequence.remove(index, &()), model.remove(index));
            }
            assert!(copies.0.iter().eq(&copies.1));

            let indexes = model.len() / 3..model.len() / 2;
            let is_large = |it: &&u32| **it >= number;
            let found = sequence.search_in(indexes.clone(), |it| it.greatest >= number);
            assert!(
                found
                    .filter(is_large)
                    .eq(model[indexes].iter().filter(is_large))
            );
            let small = sequence.sum_where(|it| {
                if it.greatest < number {
                    Portion::All
                } else {
                    Portion::Unknown
                }
            });
            assert_eq!(
                small.sum,
                model.iter().filter(|it| !is_large(it)).sum::<u32>()
            );
        }
    }
}
