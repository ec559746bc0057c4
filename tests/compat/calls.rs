//! The envelope, and all calls except `forward`.

use bytes::Bytes;
use causet::core::wire::envelope::{EnvelopeIdentity, OpenedPacket, Rejection};
use causet::core::wire::{self, WireError, large_write};
use causet::transport::Call;

use crate::fixture;
use crate::samples::{address, calls, cells};

fn payload(receiver: &EnvelopeIdentity, packet: &[u8]) -> Vec<u8> {
    match receiver.open(packet) {
        Ok(OpenedPacket::Accepted(payload)) => payload.to_vec(),
        other => panic!("{other:?}"),
    }
}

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
fn every_call_has_fixtures_under_the_name_of_its_route() {
    for call in Call::ALL {
        let requests = fixture::messages(&format!("{}-request", call.name()));
        assert_ne!(requests, Vec::<Vec<u8>>::new());
    }
}

#[test]
fn the_envelope_keeps_its_bytes_with_each_form_of_a_clusters_name() {
    let long_name = "ü".repeat(40);
    let clusters = [Some("prod"), None, Some(long_name.as_str())];
    let packets = fixture::messages("envelope");
    assert_eq!(packets.len(), clusters.len());
    for (cluster, packet) in clusters.into_iter().zip(packets) {
        let sender = EnvelopeIdentity::new(cluster, address(2));
        let receiver = EnvelopeIdentity::new(cluster, address(3));
        assert_eq!(sender.seal(address(3), &[13]), packet);
        assert_eq!(payload(&receiver, &packet), [13]);
    }
}

#[test]
fn the_calls_of_a_running_node_without_a_link_are_understood() {
    let receiver = EnvelopeIdentity::new(None, "127.0.0.1:18593".parse().unwrap());
    let packets = fixture::messages("recorded-calls");
    let payloads: Vec<_> = packets.iter().map(|it| payload(&receiver, it)).collect();
    assert_eq!(payloads, [[7], [11]]);
    assert!(payloads.iter().all(|it| wire::decode::<()>(it).is_ok()));
}

#[test]
fn a_call_may_begin_only_with_7_11_or_13() {
    let receiver = EnvelopeIdentity::new(Some("prod"), address(3));
    let mut packet = fixture::messages("envelope").remove(0);
    for version in 0..=u8::MAX {
        packet[0] = version;
        let is_known = [7, 11, 13].contains(&version);
        let expected = (!is_known).then_some(WireError::Version(Some(version)));
        assert_eq!(receiver.open(&packet).err(), expected);
        assert_eq!(wire::decode::<()>(&[version]).err(), expected);
    }
}

#[test]
fn a_rejection_keeps_its_bytes_after_the_version() {
    let mut released = fixture::messages("rejection").remove(0);
    assert_eq!(Rejection::decode(&released), Ok(calls::rejection()));
    released[0] = 13;
    assert_eq!(calls::rejection().encode(), released);
}

#[test]
fn the_call_for_a_large_write_keeps_its_bytes() {
    fixture::assert_call("write-request", &calls::write_requests());
    let [put, patch] = cells::large_writes();
    fixture::assert_pinned(
        "write-response",
        &[
            Some(put),
            Some(patch),
            None,
            Some(cells::write_with_strings()),
        ],
        |write| large_write::encode(write.as_ref(), None).concat(),
        |bytes| large_write::decode(&Bytes::copy_from_slice(bytes)).unwrap(),
    );
}

#[test]
fn repair_requests_keep_their_bytes() {
    fixture::assert_call("join-request", &calls::repair_requests());
}

#[test]
fn repair_responses_keep_their_bytes() {
    fixture::assert_call("join-response", &calls::repair_responses());
}

#[test]
fn the_call_for_feeds_keeps_its_bytes() {
    fixture::assert_call("feeds-request", &calls::feed_polls());
    fixture::assert_call("feeds-response", &calls::poll_responses());
}

#[test]
fn the_request_for_a_status_report_keeps_its_bytes() {
    fixture::assert_call("inspect-request", &[()]);
}

#[test]
fn the_call_for_an_exports_report_keeps_its_bytes() {
    fixture::assert_call("report-request", &[()]);
    fixture::assert_call("report-response", &[calls::export_report()]);
}

#[test]
fn a_dismissal_keeps_its_bytes_after_the_version() {
    let request = fixture::messages("dismiss-request").remove(0);
    assert_eq!(wire::decode::<()>(&request), Ok(()));
    fixture::assert_call("dismiss-response", &[()]);
}
