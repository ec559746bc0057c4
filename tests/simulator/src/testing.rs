//! Fixtures for the simulator's unit tests.

use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::{Generation, Member, ShardRange, WriteId, Writer};

use crate::plan::node_address;

/// Returns the ID of a write that a node of an unsharded cluster made at millisecond `ms`.
pub(crate) fn write_id(node: u8, ms: u64) -> WriteId {
    WriteId {
        timestamp: Timestamp::from_ms(ms),
        writer: Writer {
            range: ShardRange::ALL,
            member: Member::new(node_address(node)),
            generation: Generation::new(1_000 + u64::from(node), 0),
        },
    }
}
