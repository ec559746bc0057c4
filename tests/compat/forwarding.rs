//! The call `forward`.

use causet::core::id::timestamp::Timestamp;
use causet::core::wire::forward::{ForwardResponse, OwnerError};
use causet::core::write::Dependencies;

use crate::fixture;
use crate::samples::{collections, examinations, forwarding, options};
use crate::variants::every_variant;

#[test]
fn every_forwarded_request_keeps_its_bytes() {
    let mut operations = forwarding::operations();
    operations.extend(options::operations());
    operations.extend(examinations::operations());
    operations.extend(options::saves());
    operations.extend(collections::operations());
    let requests = every_variant(operations).map(forwarding::request);
    fixture::assert_call("forward-request", &requests.collect::<Vec<_>>());
}

#[test]
fn every_response_to_a_forwarded_request_keeps_its_bytes() {
    let missing = Dependencies {
        base: Timestamp::from_ms(7),
        ..Dependencies::default()
    };
    let in_long_span = [None, Some(missing)].map(OwnerError::LongSpan);
    let mut responses = forwarding::responses();
    responses.extend(options::responses());
    responses.extend(examinations::responses());
    responses.push(ForwardResponse::Failed(OwnerError::Evicting));
    responses.extend(collections::responses());
    responses.extend(in_long_span.map(ForwardResponse::Failed));
    fixture::assert_call("forward-response", every_variant(responses).as_slice());
}
