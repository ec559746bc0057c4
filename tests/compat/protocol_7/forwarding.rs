//! The call `forward`.

use super::FIXTURES;
use crate::samples::forwarding;

#[test]
fn every_forwarded_request_keeps_its_bytes() {
    FIXTURES.assert_call("forward-request", &forwarding::requests());
}

#[test]
fn every_response_to_a_forwarded_request_keeps_its_bytes() {
    FIXTURES.assert_call("forward-response", &forwarding::responses());
}
