//! Samples of questions about a shard's store, of the request to shrink a cache, and of their
//! answers.

use causet::core::accounting::databases::{DatabaseSize, DatabaseSizes};
use causet::core::accounting::usage::{KeySize, UsageFigures, UsageTally};
use causet::core::crdt::PatchedForm;
use causet::core::metadata::Metadata;
use causet::core::store::{CacheShare, Examination, Examined};
use causet::core::wire::forward::{ExamineRequest, ForwardResponse, ForwardedOperation, Wait};
use causet::core::write::cell::ValueType;

use crate::samples::{self, at, key};
use crate::variants::every_variant;

pub(crate) fn operations() -> [ForwardedOperation; 4] {
    let shard_range = samples::shard_range();
    let examine = |examination, metadata, wait_ms| {
        ForwardedOperation::Examine(ExamineRequest {
            shard_range,
            examination,
            metadata,
            wait: Some(Wait::Stated(wait_ms)),
        })
    };
    let pinned = Metadata {
        read_token: 0,
        as_of: Some(at(150)),
        ..samples::metadata()
    };
    [
        examine(
            Examination::Usage("app/".into(), 128..256),
            samples::metadata(),
            1_010,
        ),
        examine(Examination::Forms(vec![key()]), samples::metadata(), 1_010),
        examine(Examination::Databases(300), pinned, 1_011),
        ForwardedOperation::ShrinkCache(shard_range, CacheShare::of_reshard(6, 1).unwrap()),
    ]
}

pub(crate) fn responses() -> impl Iterator<Item = ForwardResponse> {
    let figures = |keys| UsageFigures {
        keys,
        bytes: 900,
        expiring_bytes: 800,
        evictable_bytes: 700,
        tombstone_bytes: 600,
    };
    let tally = UsageTally {
        total: figures(6),
        prefixes: [("app/a:".to_owned(), figures(1))].into(),
        direct: figures(2),
        other: figures(3),
        largest: vec![KeySize {
            key: "app/b".to_owned(),
            bytes: 500,
        }],
    };
    let types = [
        ValueType::Other,
        ValueType::Set,
        ValueType::Object,
        ValueType::Counter,
    ];
    let forms = types.map(|value_type| PatchedForm {
        value_type,
        created: Some(at(143)),
        is_touched: true,
        initial: -10,
        restored: Some(40),
    });
    let mut sizes = DatabaseSizes::default();
    sizes.0[1] = DatabaseSize {
        keys: 900,
        expiring: 800,
    };
    let answers = every_variant([
        Examined::Usage(Box::new(tally), 200),
        Examined::Forms(forms.map(|it| (key(), it)).into()),
        Examined::Databases(sizes, 400),
    ]);
    answers
        .map(ForwardResponse::Examined)
        .chain([ForwardResponse::Shrinking(70_000)])
}
