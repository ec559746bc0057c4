//! The encryption of links, denials, and the state of the replicas' credentials.

use super::*;
use crate::tools::admin::Denial;

/// Returns a cluster of three in which `is_encrypted(one, other)` describes each link.
fn linked(is_encrypted: fn(usize, usize) -> bool) -> ClusterSnapshot {
    cluster_of(3, |n| {
        let lines = (0..3).filter(|peer| *peer != n).map(|peer| {
            let gauge = u8::from(is_encrypted(n, peer));
            let peer = address(peer);
            format!(
                "causet_link_state{{peer=\"{peer}\"}} 2\n\
                 causet_link_encrypted{{peer=\"{peer}\"}} {gauge}\n"
            )
        });
        lines.collect::<Vec<_>>().concat()
    })
}

fn with_denial(denial: &Denial, replicas: &[usize]) -> ClusterSnapshot {
    let mut snapshot = cluster(&["", "", ""]);
    for &n in replicas {
        snapshot.replicas[n].state = ReplicaState::UpButUnreachable;
        snapshot.replicas[n].denial = Some(denial.clone().into());
    }
    snapshot.only_selected_is_reachable = replicas.len() == 2;
    snapshot
}

#[test]
fn a_mix_of_encrypted_and_plain_links_is_a_warning() {
    let snapshot = linked(|one, other| one + other != 3);
    let expected = "\
well: 3 of 3 replicas are up and agree
warning: 1 link is not encrypted, such as between 10.0.0.2:1 and 10.0.0.3:1; put the secret first \
in the --cluster-secret-file of every node

REPLICA     STATE  ENCRYPTED
10.0.0.1:1  up     2/2
10.0.0.2:1  up     1/2
10.0.0.3:1  up     1/2
";
    assert_eq!(text_of(&snapshot, LinkDetail::Unsteady), expected);
    let json = as_json(&snapshot, &Diagnosis::of(&snapshot));
    let links = &json["replicas"][1]["links"];
    assert_eq!(
        [&links[0]["encrypted"], &links[1]["encrypted"]],
        [true, false]
    );
}

#[test]
fn links_of_one_kind_get_no_warning_and_plain_ones_are_shown_on_request() {
    let encrypted = linked(|_, _| true);
    let plain = linked(|_, _| false);
    for (snapshot, word) in [(&encrypted, " yes\n"), (&plain, " no\n")] {
        assert_eq!(Diagnosis::of(snapshot).warnings, []);
        assert_eq!(text_of(snapshot, LinkDetail::All).matches(word).count(), 6);
    }
    assert!(!text_of(&plain, LinkDetail::Unsteady).contains("ENCRYPTED"));
}

#[test]
fn a_broken_link_is_neither_encrypted_nor_plain() {
    let mut snapshot = linked(|_, _| true);
    let broken = "causet_link_state{peer=\"10.0.0.2:1\"} 0\n\
                  causet_link_encrypted{peer=\"10.0.0.2:1\"} 0\n";
    snapshot.replicas[0].set_gauges(Gauges::of_text(broken));
    assert_eq!(Diagnosis::of(&snapshot).warnings, []);
}

#[test]
fn a_replica_that_its_certificate_does_not_name_is_a_warning_once_a_peer_relays_its_report() {
    let denial = Denial::of_handshake("the node's certificate is not valid for 10.0.0.2");
    for replicas in [&[1][..], &[1, 2]] {
        let mut snapshot = with_denial(&denial, replicas);
        assert!(only_problem(&snapshot).what.starts_with("no report from"));
        assert!(!text_of(&snapshot, LinkDetail::Unsteady).contains("reachable"));
        for replica in &mut snapshot.replicas {
            replica.state = ReplicaState::Up;
        }
        let text = text_of(&snapshot, LinkDetail::Unsteady);
        let start = "well: 3 of 3 replicas are up and agree\nwarning: the certificate at";
        assert!(text.starts_with(start), "{text}");
    }
}

#[test]
fn replicas_that_refuse_the_token_are_one_problem() {
    let denial = Denial::of_status(401, "Token is missing or unknown", Some("CAUSET_TOKEN"));
    let Finding { what, next } = only_problem(&with_denial(&denial, &[1, 2]));
    assert!(
        what.ends_with("fail at 10.0.0.2:1 and 10.0.0.3:1"),
        "{what}"
    );
    assert!(next.contains("the same tokens file"), "{next}");
}

#[test]
fn a_certificate_is_a_warning_before_it_expires_and_a_problem_afterwards() {
    let diagnose = |days: u64| {
        let mut snapshot = cluster(&["causet_certificate_expiry_timestamp_seconds 8640000\n"]);
        snapshot.now_ms = days * 86_400_000;
        let Diagnosis { problems, warnings } = Diagnosis::of(&snapshot);
        [problems, warnings].map(|all| all.into_iter().map(|it| it.what).collect::<String>())
    };
    assert_eq!(diagnose(86), ["", ""]);
    let warning = "the certificate of 10.0.0.1:1 expires in 3 days";
    assert_eq!(diagnose(97), ["", warning]);
    let problem = "the certificate of 10.0.0.1:1 has expired";
    assert_eq!(diagnose(101), [problem, ""]);
}

#[test]
fn an_invalid_file_of_credentials_is_a_problem() {
    let text = "causet_credentials_outdated{kind=\"secret\"} 0\n\
                causet_credentials_outdated{kind=\"tokens\"} 1\n";
    let what = only_problem(&cluster(&["", text])).what;
    assert!(what.starts_with("the tokens file of 10.0.0.2:1 is invalid"));
}

#[test]
fn nodes_without_a_common_secret_are_named_before_either_is_called_down() {
    let mismatch = |n| format!("causet_peer_secret_mismatch{{peer=\"{}\"}} 1\n", address(n));
    let mut snapshot = cluster(&[&mismatch(1), &mismatch(0)]);
    let problem = only_problem(&snapshot);
    let what = "some nodes share no cluster secret: 10.0.0.1:1 with 10.0.0.2:1";
    assert_eq!(problem.what, what);
    snapshot.replicas[1].state = ReplicaState::Down;
    assert_eq!(Diagnosis::of(&snapshot).problems[0], problem);
}
