//! Names for the unit tests of the core.

use std::sync::Arc;

use crate::core::causality::buffer::BufferLimits;
use crate::core::causality::wall_time::{TimeSupport, WallTime};
use crate::core::causality::write::{Content, Dependencies, Value, Version, Write};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member, ShardRange, WriteId, Writer};
use crate::core::membership::cluster::ClusterState;
use crate::core::replication::replica::{Replica, ReplicaConfig};
use crate::core::sharding::map::ShardMap;

/// Those of a replica that waits for next to nothing.
pub(crate) const CONFIG: ReplicaConfig = ReplicaConfig {
    margin_ms: 0,
    bootstrap_ms: 10,
    silence_ms: 10,
    repair_timeout_ms: 10,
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
        support: TimeSupport::Majority,
    }
}

/// The `n`-th test member.
pub(crate) fn member(n: u16) -> Member {
    Member::new(format!("10.0.0.{n}:8090").parse().unwrap())
}

/// The stream of the `n`-th test member, which keeps all keys.
pub(crate) fn writer(n: u16) -> Writer {
    Writer {
        range: ShardRange::ALL,
        member: member(n),
        generation: Generation::new(1_000 + u64::from(n), 0),
    }
}

/// The write of the `n`-th test member in that millisecond.
pub(crate) fn write_id(n: u16, ms: u64) -> WriteId {
    WriteId {
        timestamp: Timestamp::from_ms(ms),
        writer: writer(n),
    }
}

/// A write of key `k{ms}` that depends on others.
pub(crate) fn write_after(n: u16, ms: u64, past: &[WriteId]) -> Write {
    let clock = past
        .iter()
        .map(|name| (name.writer, name.timestamp))
        .collect();
    let past = Dependencies {
        base: Timestamp::ZERO,
        clock,
    };
    Write {
        key: Key::new(&format!("k{ms}")).unwrap(),
        version: Arc::new(Version {
            id: write_id(n, ms),
            deps: Arc::new(past),
            content: Content::Value(Value::new(&format!("\"{n}:{ms}\"")).unwrap()),
        }),
    }
}

/// The `n`-th test member at its start, which has met these others.
pub(crate) fn replica(n: u16, others: &[u16]) -> Replica {
    let members: Vec<Member> = others.iter().copied().map(member).collect();
    let mut cluster = ClusterState::new(
        member(n),
        writer(n).generation,
        &members,
        ShardMap::unsharded(),
    );
    for other in others {
        cluster.record_generation(member(*other), writer(*other).generation);
    }
    Replica::new(
        member(n),
        writer(n).generation,
        Arc::new(cluster),
        CONFIG,
        0,
    )
}
