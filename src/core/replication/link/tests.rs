use super::*;

const RULES: LinkRules = LinkRules {
    break_ms: 500,
    outage_long_ms: 1_000,
    settle_ms: 2_500,
    settle_at_most_ms: 5_000,
};

fn generation(ms: u64) -> Generation {
    Generation::new(ms, 0)
}

/// Connects to the peer's first generation, over a fast network.
fn connect(link: &mut Link, now: Millis) -> LinkChange {
    link.record_connection(generation(1), 0, now)
}

/// Returns a link whose peer has been heard every 250 ms up to `now`.
fn steady_until(now: Millis) -> Link {
    let mut link = Link::new(RULES, 0);
    connect(&mut link, 0);
    (0..=now).step_by(250).for_each(|at| link.record_bytes(at));
    link
}

#[test]
fn the_first_connection_makes_a_link_steady_at_once() {
    let mut link = Link::new(RULES, 0);
    assert_eq!(link.state(0), LinkState::Broken);
    assert_eq!(connect(&mut link, 40), LinkChange::Fresh);
    assert_eq!(link.state(40), LinkState::Steady);
}

#[test]
fn half_a_second_of_silence_breaks_a_link_and_later_bytes_do_not_mend_it() {
    let mut link = steady_until(1_000);
    assert_eq!(link.state(1_499), LinkState::Steady);
    assert_eq!(link.state(1_500), LinkState::Broken);
    link.record_bytes(1_500);
    assert_eq!(link.status(1_500).contact, Contact::Absent);
}

#[test]
fn distance_and_sparse_heartbeats_lengthen_the_deadline() {
    let mut link = Link::new(RULES, 0);
    link.record_connection(generation(1), 600_000, 0);
    assert_eq!(link.silence_ms(), 500 + 8 * 600);
    link.record_heartbeat(generation(1), 4, Some(100_000));
    let status = link.status(0);
    assert_eq!((status.round_trip_ms, status.silence_ms), (100, 2_800));
    assert!(!link.had_long_outage_since(0, 3_299) && link.had_long_outage_since(0, 3_300));
}

#[test]
fn a_connection_that_is_replaced_quickly_causes_no_settling() {
    let mut link = steady_until(1_000);
    link.record_absence(Contact::Absent, 1_100);
    assert_eq!(link.state(1_100), LinkState::Broken);
    assert_eq!(connect(&mut link, 1_200), LinkChange::Replaced);
    assert_eq!(link.state(1_200), LinkState::Steady);
}

#[test]
fn after_a_long_outage_no_data_flows_for_two_and_a_half_seconds() {
    let mut link = steady_until(1_000);
    assert_eq!(connect(&mut link, 2_200), LinkChange::Recovered(1_200));
    for at in (2_450..4_700).step_by(250) {
        link.record_bytes(at);
        assert_eq!(link.state(at), LinkState::Settling, "{at}");
        assert!(!link.may_repair(at), "{at}");
    }
    assert_eq!(link.state(4_700), LinkState::Steady);
}

#[test]
fn after_a_short_outage_a_link_settles_for_twice_its_length() {
    let mut link = steady_until(1_000);
    assert_eq!(connect(&mut link, 1_600), LinkChange::Recovered(600));
    for at in [1_850, 2_100, 2_350, 2_600] {
        assert_eq!(link.state(at), LinkState::Settling);
        link.record_bytes(at);
    }
    assert_eq!(link.state(2_800), LinkState::Steady);
}

#[test]
fn a_slow_response_is_usable_after_a_short_outage_but_not_after_a_long_one() {
    let (sent_at, mut link) = (1_100, steady_until(1_000));
    assert!(!link.had_long_outage_since(sent_at, 1_999));
    assert!(link.had_long_outage_since(sent_at, 2_000));
    connect(&mut link, 1_900);
    assert!(!link.had_long_outage_since(sent_at, 1_900));
    connect(&mut link, 2_900);
    assert!(link.had_long_outage_since(sent_at, 2_900));
    assert!(!link.had_long_outage_since(2_900, 2_900), "sent afterwards");
    assert!(Link::new(RULES, 0).had_long_outage_since(0, 0));
}

#[test]
fn a_second_long_outage_restarts_the_full_settling_period() {
    let mut link = steady_until(1_000);
    connect(&mut link, 3_000);
    connect(&mut link, 9_000);
    for at in (9_000..11_500).step_by(250) {
        link.record_bytes(at);
        assert!(!link.may_repair(at), "{at}");
    }
    assert_eq!(link.state(11_500), LinkState::Steady);
}

#[test]
fn a_connection_to_a_new_generation_is_steady_at_once() {
    let mut link = steady_until(1_000);
    let change = link.record_connection(generation(9), 0, 9_000);
    assert_eq!(change, LinkChange::Fresh);
    assert_eq!(link.state(9_000), LinkState::Steady);
}

#[test]
fn pending_and_left_end_after_three_seconds_but_incompatible_stays() {
    let contacts = |link: &Link| [2_999, 3_000].map(|at| link.status(at).contact);
    let mut link = Link::new(RULES, 0);
    assert_eq!(contacts(&link), [Contact::Pending, Contact::Absent]);
    link.record_absence(Contact::Incompatible, 0);
    assert_eq!(contacts(&link), [Contact::Incompatible; 2]);
    link.record_absence(Contact::Left, 0);
    link.record_absence(Contact::Absent, 250);
    assert_eq!(contacts(&link), [Contact::Left, Contact::Absent]);
}

#[test]
fn responses_to_calls_keep_a_silent_connection_alive_for_five_seconds() {
    let mut link = steady_until(1_000);
    let mut receive_calls = |times: std::ops::RangeInclusive<Millis>, bytes_at| {
        for at in times.clone().step_by(250) {
            link.record_call_bytes(at);
            if Some(at) == bytes_at {
                link.record_bytes(at);
            }
        }
        link.state(*times.end())
    };
    assert_eq!(receive_calls(1_250..=6_000, Some(6_000)), LinkState::Steady);
    assert_eq!(receive_calls(6_250..=11_250, None), LinkState::Steady);
    assert_eq!(receive_calls(11_500..=11_500, None), LinkState::Broken);
}
