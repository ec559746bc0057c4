//! The envelope, and all calls except `forward`.

use causet::core::wire;
use causet::transport::Call;

use super::FIXTURES;
use crate::samples::calls;

#[test]
fn every_call_has_fixtures_under_the_name_of_its_route() {
    // Protocol 11 adds the dismissal, and has its fixtures.
    for call in Call::ALL.into_iter().filter(|it| *it != Call::Dismiss) {
        let requests = FIXTURES.messages(&format!("{}-request", call.name()));
        assert_ne!(requests, Vec::<Vec<u8>>::new());
    }
}

#[test]
fn a_call_without_a_link_has_this_version() {
    assert_eq!(wire::encode(&()), [FIXTURES.version]);
}

#[test]
fn the_envelope_keeps_its_bytes() {
    FIXTURES.assert_envelopes();
}

#[test]
fn a_rejection_keeps_its_bytes() {
    FIXTURES.assert_rejection(calls::rejection());
}

#[test]
fn the_call_for_a_large_write_keeps_its_bytes() {
    FIXTURES.assert_call("write-request", &[calls::write_request()]);
    FIXTURES.assert_write_responses(&calls::write_responses());
}

#[test]
fn repair_requests_keep_their_bytes() {
    FIXTURES.assert_call("join-request", &calls::repair_requests());
}

#[test]
fn repair_responses_keep_their_bytes() {
    FIXTURES.assert_call("join-response", &calls::repair_responses());
}

#[test]
fn the_call_for_feeds_keeps_its_bytes() {
    FIXTURES.assert_call("feeds-request", &calls::feed_polls());
    FIXTURES.assert_call("feeds-response", &calls::poll_responses());
}

#[test]
fn the_reports_for_an_export_keep_their_bytes() {
    FIXTURES.assert_json("survey", &calls::survey());
    FIXTURES.assert_json("export-report", &calls::export_report());
    FIXTURES.assert_call("report-request", &[()]);
    FIXTURES.assert_call("report-response", &[calls::export_report()]);
}

#[test]
fn the_request_for_a_status_report_keeps_its_bytes() {
    FIXTURES.assert_call("inspect-request", &[()]);
}
