//! Compares the store's account with the allocator's, for each shape of key, cell and tombstone.
//!
//! The allocator counts the whole process, so this program has only one test.

use std::sync::Arc;

use causet::core::clock::watermark::Watermark;
use causet::core::id::Key;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::{Generation, Member, ShardRange, WriteId, Writer};
use causet::core::sharding::placement::slot_of_str;
use causet::core::store::Store;
use causet::core::write::incarnation::{Basis, Incarnation, IncarnationTag};
use causet::core::write::patch::Patch;
use causet::core::write::plan::{PatchPlan, PlannedIncarnation};
use causet::core::write::{Content, Dependencies, Value, Version, Write};
use peak_alloc::PeakAlloc;

#[global_allocator]
static ALLOCATED: PeakAlloc = PeakAlloc;

/// The keys lie in this many slots, which are then as full as those of a store with a million keys.
const SLOTS: u16 = 128;
const KEYS: usize = 8_000;
const DEADLINE_MS: u64 = 1_000_000;

/// The cleanup that a store has had before it is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The small keys are all in the cache of unpacked keys, whose bytes count too.
    Busy,
    Written,
    Pruned,
    Expired,
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    Value {
        bytes: usize,
    },
    /// A value of this size, and a TTL override with its copy.
    Touched {
        bytes: usize,
    },
    Deleted,
    Counter,
    IncrementIds {
        count: usize,
    },
    Members {
        count: usize,
        bytes: usize,
        is_added: bool,
    },
    Fields {
        count: usize,
        bytes: usize,
    },
    /// An array of this many strings, to which a patch has added one.
    PatchedArray {
        count: usize,
    },
}

#[derive(Debug, Clone, Copy)]
struct Shape {
    kind: Kind,
    has_deadline: bool,
    dependencies: u16,
}

fn writer(number: u16) -> Writer {
    Writer {
        range: ShardRange::ALL,
        member: Member::new(format!("10.0.0.1:{}", 8_000 + number).parse().unwrap()),
        generation: Generation::new(1, 0),
    }
}

/// Returns a text of `bytes` bytes. Consecutive numbers give texts in no order.
fn label(number: usize, bytes: usize) -> String {
    format!("{:0bytes$}", number * 7_919 % 99_999_989)
}

fn string(bytes: usize) -> Value {
    Value::new(&format!("{:?}", "v".repeat(bytes))).unwrap()
}

impl Shape {
    fn cells(self) -> usize {
        match self.kind {
            Kind::IncrementIds { count }
            | Kind::Members { count, .. }
            | Kind::Fields { count, .. } => count,
            _ => 1,
        }
    }

    fn patches(self) -> Vec<Patch> {
        let increment = |id| Patch::Increment { amount: 1, id };
        let labels = |count, bytes| (0..count).map(move |it| Arc::from(label(it, bytes)));
        match self.kind {
            Kind::Value { .. } | Kind::Touched { .. } | Kind::Deleted => Vec::new(),
            Kind::Counter => vec![increment(None)],
            Kind::IncrementIds { count } => labels(count, 36).map(Some).map(increment).collect(),
            Kind::Members {
                count,
                bytes,
                is_added,
            } => {
                vec![Patch::Members(
                    labels(count, bytes).map(|it| (it, is_added)).collect(),
                )]
            }
            Kind::Fields { count, bytes } => {
                vec![Patch::Fields(
                    labels(count, 10)
                        .map(|it| (it, Some(string(bytes))))
                        .collect(),
                )]
            }
            Kind::PatchedArray { .. } => vec![Patch::Members(vec![("new".into(), true)])],
        }
    }

    fn version(self) -> Option<Content> {
        let value = match self.kind {
            Kind::Deleted => return Some(Content::Tombstone),
            Kind::Value { bytes } | Kind::Touched { bytes } => string(bytes),
            Kind::PatchedArray { count } => {
                let labels: Vec<_> = (0..count).map(|it| label(it, 8)).collect();
                Value::new(&format!("{labels:?}")).unwrap()
            }
            _ => return None,
        };
        Some(match self.deadline() {
            Some(deadline) => Content::Expiring(value, deadline),
            None => Content::Value(value),
        })
    }

    fn deadline(self) -> Option<Timestamp> {
        self.has_deadline.then(|| Timestamp::from_ms(DEADLINE_MS))
    }

    fn write(self, store: &mut Store, name: &str) {
        let mut id = WriteId {
            timestamp: Timestamp::from_ms(2),
            writer: writer(0),
        };
        let incarnation = Incarnation::begun_by(WriteId {
            timestamp: id.timestamp.next(),
            ..id
        });
        let mut apply = |content: &dyn Fn(WriteId) -> Content| {
            id.timestamp = id.timestamp.next();
            let clock = (0..self.dependencies).map(|it| (writer(it), Timestamp::from_ms(1)));
            let deps = Arc::new(Dependencies {
                base: Timestamp::ZERO,
                clock: clock.collect(),
            });
            let content = content(id);
            store.apply(Write {
                // As in a node, each write brings its own copy of the key.
                key: Key::new(name).unwrap(),
                version: Arc::new(Version { id, deps, content }),
            });
        };
        if let Some(content) = self.version() {
            apply(&|_| content.clone());
        }
        let basis = Basis::Nothing;
        let mut plan = PatchPlan {
            deadline: self.deadline(),
            incarnation: PlannedIncarnation::Joined(IncarnationTag { incarnation, basis }),
            ..PatchPlan::default()
        };
        for patch in self.patches() {
            apply(&|id| Content::Patch(plan.changes(Some(&patch), id)));
        }
        if let Kind::Touched { bytes } = self.kind {
            plan.ttl_overrides = vec![(incarnation, Some(string(bytes)))];
            apply(&|id| Content::Patch(plan.changes(None, id)));
        }
    }

    /// Returns the store's account and the allocator's count for keys of this shape at each stage.
    fn measure(self, names: &[String]) -> Vec<(Stage, u64, u64)> {
        let mut store = Store::default();
        let index = store.begin_index().build_index();
        store.install_index(index);
        // The first deadline and the first tombstones allocate the queues of slots.
        let mut warm_up = Self {
            has_deadline: true,
            ..self
        };
        for (name, kind) in [("a", Kind::Deleted), ("b", Kind::Counter)] {
            warm_up.kind = kind;
            warm_up.write(&mut store, name);
        }
        let end = Timestamp::from_ms(DEADLINE_MS);
        store.expire(end);
        store.collect_tombstones(end);
        store.tick_busy_keys(u64::MAX);
        let before = ALLOCATED.current_usage();
        for name in &names[..names.len().min(4 * KEYS / self.cells())] {
            self.write(&mut store, name);
        }
        let stable: Watermark = (0..100).map(|it| (writer(it).member, end)).collect();
        let measure = |stage| {
            match stage {
                Stage::Busy => {}
                Stage::Written => {
                    store.tick_busy_keys(0);
                    store.pack_busy_keys();
                    // This tick frees the room of the cache's queue.
                    store.tick_busy_keys(0);
                }
                Stage::Pruned => store.prune_dependencies(end, &stable),
                Stage::Expired => store.expire(end),
            }
            (
                stage,
                store.summary().bytes + store.busy_key_bytes(),
                (ALLOCATED.current_usage() - before) as u64,
            )
        };
        [Stage::Busy, Stage::Written, Stage::Pruned, Stage::Expired]
            .map(measure)
            .into()
    }
}

/// Returns keys of this length that lie in the first [`SLOTS`] slots.
fn names(bytes: usize) -> Vec<String> {
    let mut text = vec![b'k'; bytes];
    let candidates = (0_u64..).filter_map(|number| {
        for (index, byte) in text[..8].iter_mut().enumerate() {
            *byte = b'a' + (number.to_le_bytes()[index / 2] >> (index % 2 * 4)) % 16;
        }
        let name = str::from_utf8(&text).unwrap();
        (slot_of_str(name) < SLOTS).then(|| name.to_owned())
    });
    candidates.take(KEYS).collect()
}

#[test]
fn the_account_is_within_a_quarter_of_the_allocated_bytes() {
    let members = |count, bytes, is_added| Kind::Members {
        count,
        bytes,
        is_added,
    };
    let kinds = [
        Kind::Value { bytes: 0 },
        Kind::Value { bytes: 100 },
        Kind::Value { bytes: 5_000 },
        Kind::Touched { bytes: 0 },
        Kind::Touched { bytes: 5_000 },
        Kind::Deleted,
        Kind::Counter,
        Kind::IncrementIds { count: 100 },
        members(1, 8, true),
        members(16, 8, true),
        members(16, 36, false),
        members(20, 8, true),
        Kind::IncrementIds { count: 5 },
        Kind::Fields {
            count: 8,
            bytes: 200,
        },
        members(4_000, 8, true),
        members(4_000, 36, true),
        members(4_000, 8, false),
        Kind::Fields { count: 3, bytes: 0 },
        Kind::Fields {
            count: 1_000,
            bytes: 200,
        },
        Kind::PatchedArray { count: 20 },
    ];
    let mut wrong = Vec::new();
    for (key_bytes, has_deadline, dependencies) in [(20, false, 0), (40, true, 2), (200, true, 12)]
    {
        let names = names(key_bytes);
        for kind in kinds {
            let shape = Shape {
                kind,
                has_deadline,
                dependencies,
            };
            for (stage, counted, allocated) in shape.measure(&names) {
                println!(
                    "key of {key_bytes} bytes, {shape:?}, {stage:?}: {} % of {allocated} bytes",
                    100 * counted / allocated
                );
                // The account has a busy key in both of its forms.
                let excess_max = if stage == Stage::Busy {
                    allocated
                } else {
                    allocated / 4
                };
                if !(allocated - allocated / 4..=allocated + excess_max).contains(&counted) {
                    wrong.push((key_bytes, shape, stage, counted, allocated));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
