//! `Causality` alone. It runs as node 1; `Store`, `Broadcaster` and `View` are probes, and the
//! tests play the part of the peers.

/// Removes the messages of one enum variant from those that a probe has recorded, and returns them,
/// oldest first.
macro_rules! take {
    ($record:expr, $variant:path) => {{
        let mut record = $record.borrow_mut();
        let taken = record.extract_if(.., |message| matches!(message, $variant(_)));
        let payloads = taken.map(|message| match message {
            $variant(payload) => payload,
            _ => unreachable!("only this variant was extracted"),
        });
        payloads.collect::<Vec<_>>()
    }};
}

mod clients;
mod fixtures;
mod garbage;
mod harness;
mod lifecycle;
mod merging;
mod parking;
mod persistence;
mod pushes;
mod repair;
mod sharding;
mod waiting;
mod wall_time;
