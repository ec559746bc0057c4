//! Tests of `Causality` alone, on node 1. Probes, which only record messages, replace `Store`,
//! `Broadcaster` and `View`. The tests send the peers' messages themselves.

/// Removes and returns a probe's recorded messages of one enum variant, oldest first.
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

mod availability;
mod catch_up;
mod clients;
mod confirmations;
mod eviction;
mod fixtures;
mod garbage;
mod harness;
mod lifecycle;
mod links;
mod losses;
mod merging;
mod parking;
mod patches;
mod persistence;
mod pushes;
mod repair;
mod runs;
mod sharding;
mod short_wait;
mod spans;
mod waiting;
mod wall_time;
mod watching;
