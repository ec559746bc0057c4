mod automatic;
mod forgotten;
mod maps;
mod removed;

use super::*;
use crate::core::sharding::map::ShardMap;

pub(super) const CONFIG: MembershipConfig = MembershipConfig {
    timing: Timing {
        probe_period_ms: 250,
        probe_rtt_ms: 80,
        suspicion_ms: 1_000,
    },
    grace_ms: 10_000,
    forget_after_ms: 0,
    members_max: 20,
};

/// Returns the address of node `number`.
pub(super) fn address(number: u8) -> Address {
    format!("10.10.0.{number}:8090")
        .parse()
        .expect("an address")
}

pub(super) fn generation(ms: u64) -> Generation {
    Generation::new(ms, 0)
}

/// Returns the identity of node `number`, with a generation that started at `ms`.
pub(super) fn identity(number: u8, ms: u64) -> NodeIdentity {
    NodeIdentity {
        member: Member::new(address(number)),
        generation: generation(ms),
    }
}

/// Returns the membership state of node `number`, which started at `ms` and knows no other node.
pub(super) fn cluster(number: u8, ms: u64) -> ClusterState {
    let member = Member::new(address(number));
    ClusterState::new(member, generation(ms), &[], ShardMap::unsharded())
}

/// Delivers a heartbeat from a node that knows only itself.
pub(super) fn heartbeat(
    node: &mut Membership,
    number: u8,
    ms: u64,
    now: Millis,
) -> Vec<MembershipEffect> {
    node.merge_peer_state(identity(number, ms), &cluster(number, ms), now, now)
        .1
}

/// Returns the last snapshot that `effects` publish.
pub(super) fn published(effects: &[MembershipEffect]) -> MembershipSnapshot {
    let published = effects.iter().rev().find_map(|effect| match effect {
        MembershipEffect::Changed(published) => Some(published.clone()),
        _ => None,
    });
    published.expect("a snapshot is published")
}

/// Returns node 1, started at time 0 with nodes 1 to `size` in `VIEW`.
pub(super) fn node(size: u8) -> Membership {
    node_with(CONFIG, size)
}

pub(super) fn node_with(config: MembershipConfig, size: u8) -> Membership {
    use rand::SeedableRng;
    let view: Vec<Address> = (1..=size).map(address).collect();
    let identity = Identity::new(address(1), generation(1_000));
    let rng = ChaCha8Rng::seed_from_u64(1);
    let members: Vec<Member> = view.iter().copied().map(Member::new).collect();
    let cluster = ClusterState::new(
        Member::new(identity.address),
        identity.generation,
        &members,
        ShardMap::unsharded(),
    );
    let mut node = Membership::new(config, identity, &view, (cluster, None), rng, 0);
    node.tick(0);
    node
}

/// Returns a peer's SWIM instance, which produces datagrams for the node under test.
pub(super) fn swim(number: u8, ms: u64) -> Swim {
    use rand::SeedableRng;
    let identity = Identity::new(address(number), generation(ms));
    Swim::new(identity, CONFIG.timing, ChaCha8Rng::seed_from_u64(2))
}

/// Delivers an announcement from `peer` to `node`.
pub(super) fn meet(node: &mut Membership, peer: &mut Swim, now: Millis) -> Vec<MembershipEffect> {
    peer.announce(node.swim.identity(), now);
    let (_, bytes) = peer.take_datagrams().pop().expect("an announcement");
    node.receive(&bytes, now).expect("the datagram is valid")
}

pub(super) fn events(effects: &[MembershipEffect]) -> Vec<MembershipEvent> {
    let event = |effect: &MembershipEffect| match effect {
        MembershipEffect::Log(event) => Some(*event),
        _ => None,
    };
    effects.iter().filter_map(event).collect()
}

/// Returns the receivers of the datagrams that `effects` send.
pub(super) fn receivers(effects: &[MembershipEffect]) -> Vec<Address> {
    let to = |effect: &MembershipEffect| match effect {
        MembershipEffect::Send { to, .. } => Some(*to),
        _ => None,
    };
    effects.iter().filter_map(to).collect()
}

/// Runs the timers of `node` until `end` without delivering any datagram, and returns the effects.
pub(super) fn run(node: &mut Membership, end: Millis) -> Vec<MembershipEffect> {
    let mut effects = Vec::new();
    while let Some(due) = node.next_due().filter(|due| *due <= end) {
        effects.extend(node.tick(due));
    }
    effects
}

pub(super) fn view(numbers: &[u8]) -> Vec<Address> {
    numbers.iter().map(|number| address(*number)).collect()
}

/// Returns the failure detector of node 2, after it has met node 3 and then marked it down.
/// `third_ms` is the start time of node 3.
fn second_that_lost_third(third_ms: u64) -> Swim {
    let (mut second, mut third) = (swim(2, 1_000), swim(3, third_ms));
    third.announce(second.identity(), 0);
    let (_, bytes) = third.take_datagrams().pop().unwrap();
    second
        .receive(&Datagram::parse(&bytes).unwrap(), 0)
        .unwrap();
    second.presume_all_down(0);
    second.take_datagrams();
    second
}

fn members(node: &Membership) -> Vec<Address> {
    node.cluster().members().map(Member::address).collect()
}

#[test]
fn unseen_members_leave_the_view_after_the_grace_period_but_still_get_announcements() {
    let mut node = node(3);
    run(&mut node, 9_999);
    assert_eq!(node.view(), view(&[1, 2, 3]));
    let effects = run(&mut node, 10_000);
    assert_eq!(node.view(), view(&[1]));
    let expected = [
        MembershipEvent::GraceEnded(address(2)),
        MembershipEvent::GraceEnded(address(3)),
    ];
    assert_eq!(events(&effects), expected);
    let later = run(&mut node, 11_000);
    assert_eq!(receivers(&later).len(), 8, "two members, four rounds");
}

#[test]
fn a_report_that_a_member_is_down_ends_its_grace_period() {
    let mut node = node(3);
    let mut second = second_that_lost_third(500);
    meet(&mut node, &mut second, 10);
    assert_eq!(node.view(), view(&[1, 2, 3]), "no report has arrived yet");
    second.take_datagrams();
    second.report_down(node.swim.identity());
    let (_, bytes) = second.take_datagrams().pop().unwrap();
    let effects = node.receive(&bytes, 20).unwrap();
    assert_eq!(events(&effects), [MembershipEvent::GraceEnded(address(3))]);
    assert_eq!(node.view(), view(&[1, 2]));
}

#[test]
fn the_loss_return_and_restart_of_a_peer_each_produce_one_event() {
    let mut node = node(2);
    let mut peer = swim(2, 1_000);
    let joined = meet(&mut node, &mut peer, 0);
    assert_eq!(events(&joined), [MembershipEvent::Joined(address(2))]);
    let effects = run(&mut node, 60_000);
    assert_eq!(events(&effects), [MembershipEvent::Lost(address(2))]);
    let mut restarted = swim(2, 2_000);
    let back = meet(&mut node, &mut restarted, 60_000);
    assert_eq!(events(&back), [MembershipEvent::Returned(address(2))]);
    let mut again = swim(2, 3_000);
    let restarted = meet(&mut node, &mut again, 60_001);
    assert_eq!(events(&restarted), [MembershipEvent::Restarted(address(2))]);
}

/// A node that takes a new generation discards the responses addressed to its old one. It must
/// announce itself again to learn which members are down. Otherwise a dead member would stay in its
/// view for the whole grace period.
#[test]
fn a_node_that_renews_its_generation_announces_again_and_learns_which_members_are_down() {
    let mut node = node(3);
    let mut second = second_that_lost_third(500);
    let mut theirs = cluster(4, 1_000);
    theirs.record_generation(Member::new(address(1)), generation(2_000));
    for effect in node.merge_peer_state(identity(4, 1_000), &theirs, 1, 1).1 {
        if let MembershipEffect::Send { to, bytes } = effect
            && to == address(2)
        {
            let datagram = Datagram::parse(&bytes).unwrap();
            assert!(datagram.is_announcement());
            second.report_down(datagram.sender());
        }
    }
    for (_, bytes) in second.take_datagrams() {
        node.receive(&bytes, 2).unwrap();
    }
    assert!(node.is_in_view(address(2)) && !node.is_in_view(address(3)));
}

#[test]
fn the_members_of_a_peer_become_members_here_even_if_they_are_down() {
    let mut node = node(2);
    let mut theirs = cluster(2, 1_000);
    theirs.record_generation(Member::new(address(5)), generation(700));
    theirs.record_generation(Member::new(address(6)), Generation::UNKNOWN);
    node.merge_peer_state(identity(2, 1_000), &theirs, 10, 10);
    assert_eq!(node.view(), view(&[1, 2]), "they get no grace period");
    let contacted = receivers(&run(&mut node, 60_000));
    assert!(contacted.contains(&address(5)) && contacted.contains(&address(6)));
    assert_eq!(members(&node), view(&[1, 2, 5, 6]));
    assert_eq!(node.generation_of(address(5)), generation(700));
}

#[test]
fn an_added_address_becomes_a_member_once_a_peer_lists_it() {
    let mut node = node(1);
    node.add(address(9), 0, 1);
    assert_eq!(members(&node), view(&[1]));
    let mut theirs = cluster(2, 1_000);
    theirs.record_generation(Member::new(address(9)), Generation::UNKNOWN);
    node.merge_peer_state(identity(2, 1_000), &theirs, 1, 1);
    run(&mut node, 60_000);
    assert_eq!(members(&node), view(&[1, 2, 9]));
}

#[test]
fn a_heartbeat_from_this_address_or_an_implausible_generation_is_ignored() {
    let mut node = node(1);
    assert_eq!(heartbeat(&mut node, 1, 9_000, 0), []);
    assert_eq!(heartbeat(&mut node, 2, (1 << 51) - 1, 0), []);
    assert_eq!(node.cluster(), &cluster(1, 1_000));
}

#[test]
fn an_added_address_that_never_responds_is_dropped_after_its_grace_period() {
    let mut node = node(1);
    run(&mut node, 60_000);
    let (outcome, effects) = node.add(address(9), 60_000, 1);
    assert_eq!(outcome, AddOutcome::Added);
    assert_eq!(receivers(&effects), [address(9)]);
    run(&mut node, 69_999);
    assert_eq!(node.view(), view(&[1, 9]));
    let effects = run(&mut node, 70_000);
    assert_eq!(events(&effects), [MembershipEvent::GraceEnded(address(9))]);
    assert_eq!(node.view(), view(&[1]));
    assert_eq!(published(&effects).links, []);
    assert_eq!(receivers(&run(&mut node, 80_000)), []);
}

#[test]
fn adding_a_lost_member_starts_a_grace_period_although_swim_reports_it_down() {
    let mut node = node(2);
    meet(&mut node, &mut swim(2, 1_000), 0);
    run(&mut node, 20_000);
    assert_eq!(node.view(), view(&[1]));
    assert_eq!(node.add(address(2), 20_000, 1).0, AddOutcome::Added);
    run(&mut node, 29_999);
    assert_eq!(node.view(), view(&[1, 2]));
    run(&mut node, 30_000);
    assert_eq!(node.view(), view(&[1]));
    assert_eq!(node.peers.len(), 1, "the member keeps its record");
}

#[test]
fn a_heartbeat_from_an_unknown_address_makes_it_a_member_that_gets_announcements() {
    let mut node = node(1);
    let effects = heartbeat(&mut node, 5, 700, 10);
    let current_view = node.view();
    assert_eq!(
        current_view,
        view(&[1]),
        "a heartbeat alone does not make it up"
    );
    assert_eq!(published(&effects).links, [(address(5), false)]);
    let later = run(&mut node, 60_000);
    assert!(receivers(&later).contains(&address(5)));
    assert_eq!(node.peers.len(), 1, "the member keeps its record");
}

#[test]
fn a_later_generation_of_this_node_causes_a_renewal_in_a_heartbeat_but_not_in_a_datagram() {
    let mut node = node(2);
    let mut peer = swim(2, 1_000);
    // The datagram may have been sent before this process started.
    peer.announce(Identity::new(address(1), generation(9_000)), 0);
    let (_, bytes) = peer.take_datagrams().pop().unwrap();
    let effects = node.receive(&bytes, 0).unwrap();
    assert!(!events(&effects).contains(&MembershipEvent::GenerationRenewed));
    let mut theirs = cluster(2, 1_000);
    theirs.record_generation(Member::new(address(1)), generation(9_000));
    let (sender, effects) = node.merge_peer_state(identity(2, 1_000), &theirs, 0, 0);
    assert_eq!(sender, SenderState::Current);
    assert!(events(&effects).contains(&MembershipEvent::GenerationRenewed));
    assert!(published(&effects).generation > generation(9_000));
}

#[test]
fn beyond_the_member_limit_new_nodes_and_gossip_about_them_are_rejected() {
    let limited = MembershipConfig {
        members_max: 3,
        ..CONFIG
    };
    let mut node = node_with(limited, 2);
    let mut peer = swim(2, 1_000);
    meet(&mut node, &mut peer, 0);
    assert_eq!(node.add(address(3), 0, 1).0, AddOutcome::Added);
    assert_eq!(node.add(address(4), 0, 1).0, AddOutcome::TooManyMembers);
    heartbeat(&mut node, 4, 1_000, 0);
    let mut newcomer = swim(4, 1_000);
    newcomer.announce(node.swim.identity(), 0);
    let (_, bytes) = newcomer.take_datagrams().pop().unwrap();
    let refused = node.receive(&bytes, 0);
    assert_eq!(refused, Err(DatagramError::TooManyMembers(address(4))));
    // Node 2 gossips about node 4.
    let mut fourth = swim(4, 1_000);
    fourth.announce(peer.identity(), 0);
    let (_, bytes) = fourth.take_datagrams().pop().unwrap();
    peer.receive(&Datagram::parse(&bytes).unwrap(), 0).unwrap();
    peer.take_datagrams();
    peer.presume_all_down(0);
    peer.report_down(node.swim.identity());
    let (_, bytes) = peer.take_datagrams().pop().unwrap();
    node.receive(&bytes, 0).unwrap();
    assert_eq!(node.view(), view(&[1, 2, 3]));
    assert!(!node.peers.contains_key(&address(4)));
}

#[test]
fn a_paused_process_does_not_conclude_that_it_is_isolated() {
    let mut node = node(2);
    meet(&mut node, &mut swim(2, 1_000), 0);
    let effects = node.tick(60_000);
    assert_eq!(events(&effects), []);
    assert_eq!(node.view(), view(&[1, 2]));
}

#[test]
fn after_leaving_a_node_has_no_timers_and_ignores_peers() {
    let mut node = node(2);
    let mut peer = swim(2, 1_000);
    meet(&mut node, &mut peer, 0);
    assert_eq!(receivers(&node.leave(1)), [address(2)]);
    assert_eq!(node.next_due(), None);
    assert_eq!(meet(&mut node, &mut peer, 2), []);
    assert_eq!(node.tick(60_000), []);
    assert_eq!(heartbeat(&mut node, 5, 700, 3), []);
    assert_eq!(node.view(), view(&[1, 2]));
}
