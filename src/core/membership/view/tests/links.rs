//! Tests how the status of links and the reports of peers decide whether a member is up.

use super::*;

/// Returns node 1 of a cluster of `size` nodes, with a steady link to each peer.
fn connected(size: u8) -> Membership {
    let mut node = node(size);
    for number in 2..=size {
        meet(&mut node, number, 1_000, 0);
    }
    node
}

/// Returns node 1 of three at 5,000 ms. It does not hear node 3, but node 2 reports that it does.
fn with_third_by_hearsay() -> Membership {
    let mut node = connected(3);
    report(&mut node, 2, &[1, 3], &[]);
    cut_off(&mut node, &[3], 0);
    assert_eq!(events(&run(&mut node, 5_000)), []);
    node
}

fn announcements(effects: &[MembershipEffect]) -> Vec<LivenessReport> {
    let report = |effect: &MembershipEffect| match effect {
        MembershipEffect::Announce(report) => Some(LivenessReport::clone(report)),
        _ => None,
    };
    effects.iter().filter_map(report).collect()
}

#[test]
fn a_member_goes_down_when_its_link_has_been_broken_for_the_suspicion_time() {
    for contact in [Contact::Absent, Contact::Incompatible] {
        let mut node = connected(2);
        link(&mut node, 2, contact, 10);
        run(&mut node, 1_009);
        assert_eq!(node.view(), view(&[1, 2]));
        run(&mut node, 1_010);
        assert_eq!(node.view(), view(&[1]));
    }
}

#[test]
fn a_link_that_reconnects_within_the_suspicion_time_changes_no_view() {
    let mut node = connected(2);
    let mut effects = link(&mut node, 2, Contact::Absent, 0);
    effects.extend(run(&mut node, 900));
    effects.extend(link(&mut node, 2, Contact::Settling, 900));
    effects.extend(run(&mut node, 20_000));
    assert_eq!(events(&effects), []);
}

#[test]
fn a_member_stays_up_until_the_suspicion_time_after_the_last_report_that_hears_it() {
    let mut node = with_third_by_hearsay();
    report(&mut node, 2, &[1], &[]);
    run(&mut node, 5_999);
    assert_eq!(node.view(), view(&[1, 2, 3]));
    run(&mut node, 6_000 + ROUND_MS);
    assert_eq!(node.view(), view(&[1, 2]));
}

#[test]
fn a_report_ends_with_its_link_and_does_not_count_again_after_a_reconnection() {
    let mut node = with_third_by_hearsay();
    cut_off(&mut node, &[2], 5_000);
    run(&mut node, 6_000 + ROUND_MS);
    assert_eq!(node.view(), view(&[1]));
    link(&mut node, 2, Contact::Settling, 6_500);
    run(&mut node, 8_000);
    assert_eq!(node.view(), view(&[1, 2]));
}

#[test]
fn a_report_that_precedes_the_status_of_its_link_counts_once_the_sender_is_heard() {
    let mut node = node(3);
    run(&mut node, 20_000);
    report(&mut node, 2, &[1, 3], &[]);
    run(&mut node, 21_000);
    assert_eq!(node.view(), view(&[1]));
    link(&mut node, 2, Contact::Steady, 21_000);
    run(&mut node, 21_000 + ROUND_MS);
    assert_eq!(node.view(), view(&[1, 2, 3]));
}

#[test]
fn a_report_that_hears_a_member_outweighs_one_that_has_lost_it() {
    let mut node = node(4);
    for number in [2, 3] {
        meet(&mut node, number, 1_000, 0);
    }
    report(&mut node, 2, &[1], &[4]);
    report(&mut node, 3, &[1, 4], &[]);
    let effects = run(&mut node, 20_000);
    assert_eq!(events(&effects), [MembershipEvent::Joined(address(4))]);
}

#[test]
fn a_goodbye_outweighs_reports_until_the_member_has_a_later_generation() {
    let mut node = connected(3);
    report(&mut node, 2, &[1, 3], &[]);
    let effects = link(&mut node, 3, Contact::Left, 0);
    assert_eq!(events(&effects), [MembershipEvent::Lost(address(3))]);
    cut_off(&mut node, &[3], 0);
    assert_eq!(events(&run(&mut node, 5_000)), []);
    let mut theirs = cluster(2, 1_000);
    theirs.record_generation(Member::new(address(3)), generation(5_000));
    merge(&mut node, identity(2, 1_000), &theirs, 5_000, 5_000);
    let effects = run(&mut node, 5_000 + ROUND_MS);
    assert_eq!(events(&effects), [MembershipEvent::Returned(address(3))]);
}

#[test]
fn a_paused_process_gives_its_links_the_whole_suspicion_time_to_reconnect() {
    let mut node = connected(4);
    cut_off(&mut node, &[2, 3], 0);
    run(&mut node, 900);
    let mut effects = link(&mut node, 4, Contact::Absent, 60_000);
    effects.extend(node.tick(60_000));
    effects.extend(run(&mut node, 60_999));
    for number in [3, 4] {
        effects.extend(link(&mut node, number, Contact::Settling, 60_999));
    }
    assert_eq!(events(&effects), []);
    let effects = run(&mut node, 61_000);
    assert_eq!(events(&effects), [MembershipEvent::Lost(address(2))]);
}

#[test]
fn a_stranger_has_no_effect_and_its_record_ends_with_its_link() {
    let mut node = node(2);
    let mut effects = link(&mut node, 9, Contact::Steady, 0);
    report(&mut node, 9, &[1], &[2]);
    effects.extend(run(&mut node, 5_000));
    assert_eq!(effects, []);
    assert_eq!(node.view(), view(&[1, 2]));
    assert_eq!(
        node.forget(address(9), 5_000, 1).0,
        RemoveOutcome::NotInView
    );
    node.set_link(address(9), None, 5_000);
    assert_eq!(node.peers.len(), 1);
}

#[test]
fn a_stranger_joins_whether_its_heartbeat_or_the_status_of_its_link_arrives_first() {
    let mut node = node(1);
    let mut effects = meet(&mut node, 2, 1_000, 0);
    effects.extend(heartbeat(&mut node, 3, 1_000, 0));
    effects.extend(link(&mut node, 3, Contact::Steady, 0));
    let joined = [2, 3].map(|number| MembershipEvent::Joined(address(number)));
    assert_eq!(events(&effects), joined);
}

#[test]
fn the_own_report_lists_only_first_hand_contacts_and_members_that_were_seen_up() {
    let mut node = node(4);
    meet(&mut node, 2, 1_000, 0);
    let effects = meet(&mut node, 3, 1_000, 0);
    assert_eq!(announcements(&effects), [liveness(&[2, 3], &[])]);
    report(&mut node, 2, &[1, 3], &[]);
    let mut effects = link(&mut node, 3, Contact::Absent, 0);
    effects.extend(run(&mut node, 20_000));
    assert_eq!(announcements(&effects), [liveness(&[2], &[])]);
    report(&mut node, 2, &[1], &[]);
    let effects = run(&mut node, 30_000);
    assert_eq!(announcements(&effects), [liveness(&[2], &[3])]);
}

#[test]
fn zones_come_from_the_settings_and_from_each_peers_last_report() {
    let [east, west] = ["east", "west"].map(|name| name.parse::<Zone>().ok());
    let config = MembershipConfig {
        zone: east.clone(),
        ..CONFIG
    };
    let mut node = node_with(config, 3);
    let effects = meet(&mut node, 2, 1_000, 0);
    assert_eq!(announcements(&effects)[0].zone, east);
    let theirs = LivenessReport {
        zone: west.clone(),
        ..LivenessReport::default()
    };
    node.set_report(address(2), Arc::new(theirs));
    cut_off(&mut node, &[2], 0);
    run(&mut node, 5_000);
    let zones = [1, 2, 3].map(|number| node.zone_of(address(number)).cloned());
    assert_eq!(zones, [east, west, None]);
}
