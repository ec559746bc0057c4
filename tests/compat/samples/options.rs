//! Samples of writes with options, and of the outcomes that only such writes have.

use causet::core::request::{ClientWrite, Expire, WriteOptions};
use causet::core::wire::forward::frozen::{FrozenOutcome, FrozenReceipt};
use causet::core::wire::forward::{
    ForwardResponse, ForwardedOperation, KvsOperation, KvsRequest, LossReport, RunResponse,
    WriteConcern, WriteRun,
};
use causet::core::write::Value;
use causet::core::write::patch::Patch;

use crate::samples::{self, at, forwarding, key, metadata, value, write_id};

fn writes_with_options() -> Vec<ClientWrite> {
    let with = |write, options| ClientWrite { options, ..write };
    let increment = Patch::Increment {
        amount: -7,
        id: Some("order-9".into()),
    };
    let none = WriteOptions::default();
    let bound = WriteOptions {
        if_exists: true,
        waived_upto: at(130),
        ..none
    };
    let expiring = WriteOptions {
        expire: Some(Expire::After(60_009)),
        ..none
    };
    let forced = WriteOptions {
        force: true,
        ..none
    };
    vec![
        ClientWrite::touch(key(), Expire::Never),
        ClientWrite {
            ttl_ms: Some(60_008),
            ..with(ClientWrite::patch(key(), increment), bound)
        },
        with(
            ClientWrite::patch(key(), Patch::Fields(vec![("a".into(), Some(value()))])),
            expiring,
        ),
        with(
            ClientWrite::patch(key(), Patch::Members(vec![("b".into(), true)])),
            expiring,
        ),
        with(ClientWrite::delete(key()), forced),
        with(ClientWrite::put(key(), value()), forced),
    ]
}

pub(crate) fn operations() -> impl Iterator<Item = ForwardedOperation> {
    let single = |write| KvsRequest::new(KvsOperation::Write(write), metadata());
    let singles = writes_with_options().into_iter().map(single);
    let run = WriteRun {
        shard_range: samples::shard_range(),
        writes: writes_with_options().into(),
        is_ordered: true,
        metadata: metadata(),
        waived: [(samples::writer(2), at(110))].into_iter().collect(),
        wait: None,
        write_concern: WriteConcern::LOCAL,
    };
    let operations = singles.map(ForwardedOperation::Kvs);
    operations.chain([ForwardedOperation::WriteRun(run)])
}

/// Returns saves of a raw string that keep, remove and move the deadline.
pub(crate) fn saves() -> [ForwardedOperation; 3] {
    [None, Some(Expire::Never), Some(Expire::After(60_011))].map(|expire| {
        let value = Value::of_string(b"\x80a\xff", expire != Some(Expire::Never));
        let operation = KvsOperation::Write(ClientWrite::save(key(), value, expire));
        ForwardedOperation::Kvs(KvsRequest::new(operation, metadata()))
    })
}

fn run_response(receipt: FrozenReceipt) -> ForwardResponse {
    ForwardResponse::Run(RunResponse {
        receipts: vec![Some(receipt.into())],
        metadata: metadata(),
        replicas: None,
        lost: LossReport::default(),
    })
}

/// Returns the responses that report the remaining time of a patched key, and a forced delete.
pub(crate) fn responses() -> [ForwardResponse; 4] {
    let outcome = FrozenOutcome::PatchedExpiring {
        is_created: true,
        ttl_ms: 59_009,
    };
    let receipt = FrozenReceipt::PatchedExpiring {
        id: write_id(131),
        token: 9_000_000_009,
        is_created: true,
        counter: Some(-9),
        ttl_ms: 59_008,
    };
    [
        ForwardResponse::Kvs(forwarding::response(outcome)),
        run_response(receipt),
        ForwardResponse::Kvs(forwarding::response(FrozenOutcome::DeletedAbsent)),
        run_response(FrozenReceipt::DeletedAbsent(write_id(136))),
    ]
}
