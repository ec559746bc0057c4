use super::recent::{ENTRIES_MAX, LOG_EVERY_MS, REPORTED_MS};
use super::*;

fn address(n: usize) -> Address {
    format!("10.0.0.{n}:8090").parse().unwrap()
}

fn node(cluster: Option<&str>, n: usize) -> EnvelopeIdentity {
    EnvelopeIdentity::new(cluster, address(n))
}

/// Has `sender` address a message to node `to`, and delivers it to the node `reached`. Returns the
/// rejection, or `None` if `reached` accepts the message.
fn rejection(
    sender: &EnvelopeIdentity,
    to: usize,
    reached: &EnvelopeIdentity,
) -> Option<Rejection> {
    match reached.open(&sender.seal(address(to), b"payload")).unwrap() {
        OpenedPacket::Accepted(b"payload") => None,
        OpenedPacket::Rejected(rejection) => Some(rejection),
        OpenedPacket::Accepted(other) => panic!("{other:?}"),
    }
}

#[test]
fn a_message_is_accepted_only_by_its_receiver_in_a_matching_cluster() {
    use RejectionReason::{Cluster, Receiver};
    let (prod, staging) = (Some("prod"), Some("staging"));
    for (from, at, to, expected) in [
        (prod, prod, 2, None),
        (None, None, 2, None),
        (prod, None, 2, None),
        (None, prod, 2, None),
        (prod, staging, 2, Some(Cluster)),
        (prod, staging, 3, Some(Cluster)),
        (prod, prod, 3, Some(Receiver)),
        (None, None, 3, Some(Receiver)),
    ] {
        let found = rejection(&node(from, 1), to, &node(at, 2));
        let reason = found.map(|rejection| rejection.reason());
        assert_eq!(reason, expected, "{from:?} to node {to} at {at:?}");
    }
}

#[test]
fn a_rejection_round_trips_and_is_not_accepted_as_a_message() {
    let (sender, reached) = (node(Some("prod"), 1), node(Some("staging"), 2));
    let rejection = rejection(&sender, 2, &reached).unwrap();
    let bytes = rejection.encode();
    assert_eq!(Rejection::decode(&bytes), Ok(rejection));
    assert!(sender.open(&bytes).is_err() && reached.open(&bytes).is_err());
}

#[test]
fn long_cluster_names_stay_distinct_and_fit_the_envelope() {
    let (one, other) = ("ä".repeat(500) + "1", "ä".repeat(500) + "2");
    let sender = node(Some(&one), 1);
    assert!(sender.seal(address(2), b"").len() <= ENVELOPE_MAX_BYTES);
    assert_eq!(rejection(&sender, 2, &node(Some(&one), 2)), None);
    assert!(rejection(&sender, 2, &node(Some(&other), 2)).is_some());
}

#[test]
fn other_versions_truncated_packets_and_unprintable_names_are_errors() {
    let (sender, reached) = (node(Some("prod"), 1), node(Some("staging"), 2));
    let old = [PROTOCOL - 1, 0, 0];
    assert_eq!(reached.open(&old), Err(WireError::Version(Some(old[0]))));
    let returned = rejection(&sender, 2, &reached).unwrap().encode();
    for bytes in [sender.seal(address(2), b""), returned] {
        assert!((0..bytes.len()).all(|end| reached.open(&bytes[..end]).is_err()));
    }
    let two_lines = node(Some("a\nb"), 1).seal(address(2), b"");
    assert!(reached.open(&two_lines).is_err());
}

#[test]
fn a_rejection_is_reported_for_ten_seconds_and_logged_once_a_minute() {
    let rejection = rejection(&node(None, 1), 3, &node(None, 2)).unwrap();
    let mut recent = RecentRejections::default();
    let mut record = |now| recent.record(&rejection, Direction::Outbound, now);
    assert!(record(0) && !record(LOG_EVERY_MS - 1) && record(LOG_EVERY_MS));
    let expected = RejectedPeer {
        peer: address(3).to_string(),
        reason: RejectionReason::Receiver,
        found: address(2).to_string(),
    };
    let end = LOG_EVERY_MS + REPORTED_MS;
    assert_eq!(recent.reported(end - 1), [expected].into());
    assert!(recent.reported(end).is_empty());
}

#[test]
fn the_record_is_bounded_and_makes_room_once_entries_are_old() {
    let mut recent = RecentRejections::default();
    let from = |n| rejection(&node(None, n), 250, &node(None, 251)).unwrap();
    let logged = (1..200).filter(|n| recent.record(&from(*n), Direction::Inbound, 0));
    assert_eq!(logged.count(), ENTRIES_MAX);
    assert_eq!(recent.reported(0).len(), ENTRIES_MAX);
    assert!(recent.record(&from(200), Direction::Inbound, REPORTED_MS));
    assert_eq!(recent.reported(REPORTED_MS).len(), 1);
}
