//! Names for the unit tests of the core.

use std::sync::Arc;

use crate::core::causality::buffer::BufferLimits;
use crate::core::causality::wall_time::{Support, WallTime};
use crate::core::causality::write::{Content, Past, Value, Version, Write};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Group, Member, Name, Stream};
use crate::core::membership::cluster::Cluster;
use crate::core::replication::replica::{Replica, Rules};
use crate::core::sharding::map::ShardMap;

/// Those of a replica that waits for next to nothing.
pub(crate) const RULES: Rules = Rules {
    margin_ms: 0,
    bootstrap_ms: 10,
    silence_ms: 10,
    answer_ms: 10,
    max_drift_ms: 60_000,
    clock_page_entries: 2,
    buffer: BufferLimits {
        writes: 1,
        bytes: 1,
    },
};

/// A wall time that a majority confirms.
pub(crate) fn wall(ms: u64) -> WallTime {
    WallTime {
        ms,
        raw_ms: ms,
        support: Support::Majority,
    }
}

/// The `n`-th test member.
pub(crate) fn member(n: u16) -> Member {
    Member::at(format!("10.0.0.{n}:8090").parse().unwrap())
}

/// The stream of the `n`-th test member, which keeps all keys.
pub(crate) fn stream(n: u16) -> Stream {
    Stream {
        group: Group::ALL,
        member: member(n),
        since: Generation::starting(1_000 + u64::from(n), 0),
    }
}

/// The write of the `n`-th test member in that millisecond.
pub(crate) fn name(n: u16, ms: u64) -> Name {
    Name {
        timestamp: Timestamp::at(ms),
        stream: stream(n),
    }
}

/// A write of key `k{ms}` that depends on others.
pub(crate) fn write_after(n: u16, ms: u64, past: &[Name]) -> Write {
    let clock = past
        .iter()
        .map(|name| (name.stream, name.timestamp))
        .collect();
    let past = Past {
        base: Timestamp::ZERO,
        clock,
    };
    Write {
        key: Key::new(&format!("k{ms}")).unwrap(),
        version: Arc::new(Version {
            name: name(n, ms),
            past: Arc::new(past),
            content: Content::Value(Value::new(&format!("\"{n}:{ms}\"")).unwrap()),
        }),
    }
}

/// The `n`-th test member at its start, which has met these others.
pub(crate) fn replica(n: u16, others: &[u16]) -> Replica {
    let members: Vec<Member> = others.iter().copied().map(member).collect();
    let mut cluster = Cluster::new(member(n), stream(n).since, &members, ShardMap::implicit());
    for other in others {
        cluster.meet(member(*other), stream(*other).since);
    }
    Replica::new(member(n), stream(n).since, Arc::new(cluster), RULES, 0)
}
