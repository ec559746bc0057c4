//! Pins the bytes of peer protocol 11.
//!
//! The protocol appends variants to forwarded requests, and lets their metadata carry a time.
//! At level 4 it also has saves, raw strings, further names of cells, queries and edits.

mod collections;
mod relay;

use std::sync::Arc;

use causet::core::accounting::databases::{DatabaseSize, DatabaseSizes};
use causet::core::compat;
use causet::core::metadata::Metadata;
use causet::core::request::{ClientWrite, Expire};
use causet::core::store::{CacheShare, Examination, Examined};
use causet::core::wire::forward::{
    ExamineRequest, ForwardResponse, ForwardedOperation, KvsOperation, KvsRequest, OwnerError, Wait,
};
use causet::core::wire::{self, Heartbeat, Level, ServingStatus, large_write};
use causet::core::write::cell::{Cell, CellChange, CellContent, CellName};
use causet::core::write::incarnation::Incarnation;
use causet::core::write::{Content, Value, Version, Write};

use crate::fixture::Fixtures;
use crate::samples::{self, at, forwarding, key, link, write_id};

const FIXTURES: Fixtures = Fixtures { version: 11 };

#[test]
fn the_new_requests_keep_their_bytes() {
    let shard_range = samples::shard_range();
    let operations = [
        ForwardedOperation::Examine(ExamineRequest {
            shard_range,
            examination: Examination::Databases(300),
            metadata: Metadata {
                read_token: 0,
                as_of: Some(at(150)),
                ..samples::metadata()
            },
            wait: Some(Wait::Stated(1_011)),
        }),
        ForwardedOperation::ShrinkCache(shard_range, CacheShare::of_reshard(6, 1).unwrap()),
    ];
    FIXTURES.assert_call("forward-request", &operations.map(forwarding::request));
}

#[test]
fn the_new_responses_keep_their_bytes() {
    let mut sizes = DatabaseSizes::default();
    sizes.0[1] = DatabaseSize {
        keys: 900,
        expiring: 800,
    };
    let responses = [
        ForwardResponse::Examined(Examined::Databases(sizes, 400)),
        ForwardResponse::Shrinking(70_000),
        ForwardResponse::Failed(OwnerError::Evicting),
    ];
    FIXTURES.assert_call("forward-response", &responses);
}

#[test]
fn an_earlier_release_hears_of_a_full_store_while_evictions_are_behind() {
    let response = compat::response_in(10, ForwardResponse::Failed(OwnerError::Evicting));
    assert_eq!(response, ForwardResponse::Failed(OwnerError::StoreFull));
}

#[test]
fn a_dismissal_keeps_its_bytes() {
    FIXTURES.assert_call("dismiss-request", &[()]);
    FIXTURES.assert_call("dismiss-response", &[()]);
}

#[test]
fn saves_keep_their_bytes() {
    let saves = [None, Some(Expire::Never), Some(Expire::After(60_011))].map(|expire| {
        let value = Value::of_string(b"\x80a\xff", expire != Some(Expire::Never));
        let operation = KvsOperation::Write(ClientWrite::save(key(), value, expire));
        forwarding::request(ForwardedOperation::Kvs(KvsRequest::new(
            operation,
            samples::metadata(),
        )))
    });
    FIXTURES.assert_call("save-request", &saves);
}

#[test]
fn the_cells_of_level_4_keep_their_bytes() {
    let incarnation = Incarnation::begun_by(write_id(151));
    let string = CellContent::Field(Value::of_string(b"user", true));
    let cells = [
        (CellName::String(write_id(152)), string.clone()),
        (CellName::Rewrite(write_id(153)), string),
        (
            CellName::FieldOf("f".into(), incarnation),
            CellContent::Removed,
        ),
        (CellName::InitialOf(incarnation), CellContent::Amount(11)),
    ];
    let id = write_id(154);
    let change = |(name, content)| {
        CellChange::Set(Arc::new(Cell {
            name,
            id,
            deadline: Some(at(60_012)),
            content,
            tag: None,
        }))
    };
    let version = Arc::new(Version {
        id,
        deps: Arc::new(samples::dependencies()),
        content: Content::Patch(cells.map(change).into()),
    });
    FIXTURES.assert_write_responses(&[Some(Write {
        key: key(),
        version,
    })]);
}

#[test]
fn the_progress_keeps_its_bytes_at_level_4() {
    FIXTURES.assert_progress(&[Heartbeat {
        level: Level::Strings,
        ..link::heartbeat(ServingStatus::Serving)
    }]);
}

/// Another version of the library may compress to other bytes, so these are only read.
#[test]
fn compressed_strings_and_values_stay_readable() {
    let page = "<p>page</p>".repeat(300);
    let string: Value = wire::decode(&FIXTURES.messages("compressed-string")[0]).unwrap();
    assert!(string.is_compressed() && string.string_bytes().unwrap() == page.as_bytes());
    let message = FIXTURES.messages("compressed-write").remove(0);
    assert!(message.len() < page.len() / 2);
    let write = large_write::decode(&message.into()).unwrap().unwrap();
    assert_eq!(
        write.version.content.value().unwrap().json(),
        format!("\"{page}\"")
    );
}
