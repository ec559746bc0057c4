//! The requests of the load. All bodies are built once, so that the clients need little CPU.
//!
//! Without its peer, the node collects no tombstone, and tombstones may rightly fill its store. The
//! mix therefore bounds those that a DELETE cannot erase: it uses a fixed set of keys, and removes
//! members only from sets that keep one member.

use rand::RngExt;
use rand::rngs::ChaCha8Rng;

use crate::containers::cluster;
use crate::support::metadata::{AHEAD_MS, UNKNOWN_WRITER, UNSHARDED, timestamp_in};
use crate::support::requests::{self, joined, members, string_of_size};
use crate::support::{Metadata, Request};

// The limits of docs/reference/limits.md.
const BODY_BYTES_MAX: usize = 8 << 20;
const PATCH_ENTRIES_MAX: usize = 10_000;
const BATCH_KEYS_MAX: usize = 1_000;
const METADATA_ENTRIES_MAX: usize = 16_384;

/// The number of sets from which members are removed. Their tombstones can exceed the store.
const LASTING_SETS: u32 = 64;

/// The errors that any request may get under load. [`Kind::errors`] has the others.
const COMMON_ERRORS: &[(u16, &str)] = &[
    (408, "Request head did not arrive in time"),
    (408, "Request body did not arrive in time"),
    (503, "Overloaded; try again later"),
    (503, "Replica was paused; try again later"),
];
const ABSENT: (u16, &str) = (404, "Key does not exist");
const UNSATISFIED: (u16, &str) = (503, cluster::UNSATISFIED);
const STORE_FULL: (u16, &str) = (507, "Store is full");
const KEY_FULL: (u16, &str) = (507, "Key is full");

/// A kind of request, with the variants from which a client picks one.
#[derive(Debug)]
pub(super) struct Kind {
    pub(super) name: &'static str,
    /// The kind's frequency, relative to the others.
    weight: u32,
    method: &'static str,
    /// The target, in which a number below `targets` replaces `#`.
    target: &'static str,
    targets: u32,
    bodies: Vec<Vec<u8>>,
    errors: &'static [(u16, &'static str)],
}

impl Kind {
    /// `line` is the method and the target.
    fn new(name: &'static str, weight: u32, line: &'static str, targets: u32) -> Self {
        let (method, target) = line.split_once(' ').unwrap();
        Self {
            name,
            weight,
            method,
            target,
            targets,
            bodies: vec![Vec::new()],
            errors: &[],
        }
    }

    /// Sets the bodies, each given as the fields of an object without the braces.
    fn bodies(mut self, bodies: impl IntoIterator<Item = String>) -> Self {
        let object = |fields| format!("{{{fields}}}").into_bytes();
        self.bodies = bodies.into_iter().map(object).collect();
        self
    }

    fn errors(mut self, errors: &'static [(u16, &'static str)]) -> Self {
        self.errors = errors;
        self
    }

    /// Returns the head and the body of a random variant.
    pub(super) fn pick(&self, random: &mut ChaCha8Rng) -> (Vec<u8>, &[u8]) {
        let number = random.random_range(0..self.targets).to_string();
        let body = &self.bodies[random.random_range(0..self.bodies.len())];
        let head = Request::new(self.method, &self.target.replace('#', &number));
        (
            head.header("Content-Length", &body.len().to_string())
                .bytes(),
            body,
        )
    }

    pub(super) fn is_read(&self) -> bool {
        self.method == "GET" || self.target == "/batch/get"
    }

    /// True if the response comes in chunks, and may last longer than a client stays.
    pub(super) fn is_stream(&self) -> bool {
        self.target.starts_with("/watch") || self.target.ends_with("/export")
    }

    /// True if the contract allows this error for a request of this kind.
    pub(super) fn allows(&self, status: u16, error: &str) -> bool {
        COMMON_ERRORS
            .iter()
            .chain(self.errors)
            .any(|it| *it == (status, error))
    }
}

/// All kinds of request.
#[derive(Debug)]
pub(super) struct Mix {
    pub(super) kinds: Vec<Kind>,
}

impl Mix {
    pub(super) fn new() -> Self {
        let groups = [
            plain_writes(),
            patches(),
            batches(),
            large_metadata(),
            reads(),
        ];
        Self {
            kinds: groups.into_iter().flatten().collect(),
        }
    }

    /// Returns the requests that must precede a round. They give each lasting set the member that
    /// keeps it in the list of keys.
    pub(super) fn preparation() -> impl Iterator<Item = Request> {
        let add = |set| {
            requests::patch(
                &format!("lasting{set}"),
                r#""add":["kept"]"#,
                &Metadata::none(),
            )
        };
        (0..LASTING_SETS).map(add)
    }

    pub(super) fn pick(&self, random: &mut ChaCha8Rng) -> &Kind {
        let mut rest = random.random_range(0..self.kinds.iter().map(|it| it.weight).sum::<u32>());
        for kind in &self.kinds {
            match rest.checked_sub(kind.weight) {
                Some(less) => rest = less,
                None => return kind,
            }
        }
        unreachable!("the number is below the sum of the weights")
    }
}

fn value(bytes: usize) -> String {
    format!(r#""value":{}"#, string_of_size(bytes))
}

fn fields(count: usize) -> String {
    format!(
        r#""fields":{{{}}}"#,
        joined(count, |number| format!(r#""f{number}":{number}"#))
    )
}

fn plain_writes() -> Vec<Kind> {
    let largest = BODY_BYTES_MAX - r#"{"value":}"#.len();
    let with_ttl = |bytes, ttl: f64| format!(r#"{},"ttl":{ttl}"#, value(bytes));
    vec![
        Kind::new("tiny PUT", 30, "PUT /kvs/tiny#", 5_000)
            .bodies([
                value(2),
                value(100),
                with_ttl(100, 0.5),
                with_ttl(100, 60.0),
            ])
            .errors(&[STORE_FULL]),
        Kind::new("large PUT", 4, "PUT /kvs/large#", 16)
            .bodies([
                value(40_000),
                value(300_000),
                with_ttl(1 << 20, 2.0),
                value(7_000_000),
                value(largest),
            ])
            .errors(&[STORE_FULL]),
        Kind::new("tiny DELETE", 5, "DELETE /kvs/tiny#", 5_000).errors(&[ABSENT]),
        Kind::new("large DELETE", 4, "DELETE /kvs/large#", 16).errors(&[ABSENT]),
    ]
}

fn patches() -> Vec<Kind> {
    let all = members(PATCH_ENTRIES_MAX);
    // Nine such groups reach the limit of a key.
    let groups = || (0..10).map(|group| all.replace('m', &group.to_string()));
    let adds = || {
        groups()
            .chain([members(1), members(100)])
            .map(|it| format!(r#""add":{it}"#))
    };
    let increments = (0..1_000).map(|id| format!(r#""increment":1,"id":"{id:0256}""#));
    vec![
        Kind::new("add", 4, "PATCH /kvs/set#", 8)
            .bodies(adds())
            .errors(&[STORE_FULL, KEY_FULL]),
        Kind::new("add with TTL", 1, "PATCH /kvs/expiring#", 2)
            .bodies([format!(r#""add":{all},"ttl":1"#)])
            .errors(&[STORE_FULL]),
        Kind::new("add to lasting set", 1, "PATCH /kvs/lasting#", LASTING_SETS)
            .bodies(adds())
            .errors(&[STORE_FULL, KEY_FULL]),
        Kind::new(
            "remove, mostly absent",
            3,
            "PATCH /kvs/lasting#",
            LASTING_SETS,
        )
        .bodies(groups().map(|it| format!(r#""remove":{it}"#)))
        .errors(&[STORE_FULL, KEY_FULL]),
        Kind::new("fields", 3, "PATCH /kvs/object#", 16)
            .bodies([fields(1), fields(100), fields(PATCH_ENTRIES_MAX)])
            .errors(&[STORE_FULL]),
        Kind::new("too many fields", 1, "PATCH /kvs/object#", 16)
            .bodies([fields(PATCH_ENTRIES_MAX + 1), fields(400_000)])
            .errors(&[(400, "Patch is malformed")]),
        Kind::new("increment", 10, "PATCH /kvs/counter#", 100)
            .bodies(increments)
            .errors(&[STORE_FULL]),
        Kind::new("DELETE of a set", 1, "DELETE /kvs/set#", 8).errors(&[ABSENT]),
    ]
}

fn batches() -> Vec<Kind> {
    let writes = |prefix: &str, change: &str| {
        let write = |number| format!(r#"{{"key":"{prefix}{number}",{change}}}"#);
        format!(
            r#""ordered":false,"writes":[{}]"#,
            joined(BATCH_KEYS_MAX, write)
        )
    };
    let adds = |count| writes("batched", &format!(r#""add":{}"#, members(count)));
    let keys = |prefix| {
        format!(
            r#""keys":[{}]"#,
            joined(BATCH_KEYS_MAX, |number| format!(r#""{prefix}{number}""#))
        )
    };
    vec![
        Kind::new("batch of PUTs", 2, "POST /batch/write", 1)
            .bodies([writes("tiny", &value(100)), writes("tiny", &value(8_000))])
            .errors(&[STORE_FULL]),
        Kind::new("batch of adds", 1, "POST /batch/write", 1)
            .bodies([adds(1), adds(100), adds(900)])
            .errors(&[STORE_FULL]),
        Kind::new("batch of deletes", 2, "POST /batch/write", 1)
            .bodies(["tiny", "batched"].map(|prefix| writes(prefix, r#""delete":true"#))),
        Kind::new("batch read", 4, "POST /batch/get", 1)
            .bodies(["tiny", "large", "set", "object", "batched"].map(keys))
            .errors(&[(413, "Values are too large"), UNSATISFIED]),
    ]
}

/// The metadata names writers that never existed. Writes of the distant past are reported as lost.
/// Those of the future are missing, for the first half minute of the load.
fn large_metadata() -> Vec<Kind> {
    let (address, _) = UNKNOWN_WRITER.split_once('@').unwrap();
    let metadata = |timestamp: u64| {
        let entry = |run: usize| format!(r#""{address}@{:x}":{timestamp}"#, run + 1);
        let clock = joined(METADATA_ENTRIES_MAX, entry);
        format!(
            r#""causal-metadata":{{"stamp":{timestamp},"clocks":{{"{UNSHARDED}":{{{clock}}}}}}}"#
        )
    };
    let variants = [metadata(1), metadata(timestamp_in(AHEAD_MS))];
    vec![
        Kind::new("PUT with large metadata", 1, "PUT /kvs/dependent#", 4)
            .bodies(variants.iter().map(|it| format!(r#""value":1,{it}"#)))
            .errors(&[STORE_FULL, UNSATISFIED]),
        Kind::new("GET with large metadata", 1, "GET /kvs/dependent#", 4)
            .bodies(variants)
            .errors(&[ABSENT, UNSATISFIED]),
    ]
}

fn reads() -> Vec<Kind> {
    vec![
        Kind::new("tiny GET", 15, "GET /kvs/tiny#", 5_000).errors(&[ABSENT]),
        Kind::new("large GET", 4, "GET /kvs/large#", 16).errors(&[ABSENT]),
        Kind::new("GET of a set", 3, "GET /kvs/set#", 8).errors(&[ABSENT]),
        Kind::new("GET of an object", 2, "GET /kvs/object#", 16).errors(&[ABSENT]),
        Kind::new(
            "list",
            2,
            "GET /kvs?values=true&limit=1000&after=batched#",
            1_000,
        ),
        Kind::new(
            "list of large values",
            2,
            "GET /kvs?values=true&prefix=large#",
            16,
        ),
        Kind::new("watch of all keys", 1, "GET /watch?values=true", 1),
        Kind::new(
            "watch of large values",
            1,
            "GET /watch?values=true&prefix=large",
            1,
        ),
        Kind::new("watch of sets", 1, "GET /watch?values=true&prefix=set", 1),
        Kind::new("export", 1, "GET /internal/v1/export", 1),
        Kind::new("status", 1, "GET /status", 1),
    ]
}
