//! Pins the bytes of peer protocol 11.
//!
//! The protocol appends variants to forwarded requests, and lets their metadata carry a time.

use causet::core::compat;
use causet::core::metadata::Metadata;
use causet::core::store::{CacheShare, DatabaseSize, DatabaseSizes, Examination, Examined};
use causet::core::wire::forward::{
    ExamineRequest, ForwardResponse, ForwardedOperation, OwnerError, Wait,
};

use crate::fixture::Fixtures;
use crate::samples::{self, at, forwarding};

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
