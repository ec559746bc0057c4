//! The envelope, and all calls except `forward`.

use causet::core::id::writer::WriteId;
use causet::core::wire::{RepairPage, RepairResponse, WriteRequest};
use causet::transport::Call;

use super::{FIXTURES, patches};
use crate::samples::{self, calls};

#[test]
fn the_calls_keep_their_names() {
    let mut names = Call::ALL.map(Call::name);
    names.sort_unstable();
    let released = [
        "dismiss", "feeds", "forward", "inspect", "join", "report", "write",
    ];
    assert_eq!(names.as_slice(), released);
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
fn the_request_for_a_large_write_keeps_its_bytes() {
    let to_named_host = WriteRequest {
        from: samples::address(0),
        id: WriteId {
            timestamp: samples::at(17),
            writer: samples::writer(3),
        },
    };
    FIXTURES.assert_call("write-request", &[calls::write_request(), to_named_host]);
}

#[test]
fn every_large_write_keeps_its_bytes() {
    let mut responses = calls::write_responses();
    responses.push(Some(patches::write_with_cells()));
    FIXTURES.assert_write_responses(&responses);
}

#[test]
fn repair_requests_keep_their_bytes() {
    FIXTURES.assert_call("join-request", &calls::repair_requests());
}

#[test]
fn repair_responses_keep_their_bytes() {
    let mut responses = calls::repair_responses();
    responses.push(RepairResponse::Page(RepairPage {
        writes: vec![patches::write_with_cells()],
        ..calls::repair_page()
    }));
    FIXTURES.assert_call("join-response", &responses);
}

#[test]
fn polls_of_feeds_keep_their_bytes() {
    FIXTURES.assert_call("feeds-request", &calls::feed_polls());
}

#[test]
fn updates_of_feeds_keep_their_bytes() {
    FIXTURES.assert_call("feeds-response", &calls::poll_responses());
}

#[test]
fn the_reports_for_an_export_keep_their_bytes() {
    FIXTURES.assert_call("report-request", &[()]);
    FIXTURES.assert_call("report-response", &[calls::export_report()]);
    FIXTURES.assert_json("survey", &calls::survey());
    FIXTURES.assert_json("export-report", &calls::export_report());
}

#[test]
fn the_request_for_a_status_report_keeps_its_bytes() {
    FIXTURES.assert_call("inspect-request", &[()]);
}
