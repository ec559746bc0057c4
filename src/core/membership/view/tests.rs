mod forgotten;
mod removed;

use super::*;
use crate::core::sharding::map::ShardMap;

pub(super) const PARAMETERS: MembershipConfig = MembershipConfig {
    timing: Timing {
        probe_period_ms: 250,
        probe_rtt_ms: 80,
        suspicion_ms: 1_000,
    },
    grace_ms: 10_000,
    forget_after_ms: 0,
    members_max: 20,
};

/// The node with this number.
pub(super) fn address(number: u8) -> Address {
    format!("10.10.0.{number}:8090")
        .parse()
        .expect("an address")
}

pub(super) fn generation(ms: u64) -> Generation {
    Generation::new(ms, 0)
}

/// Node `number` in this life.
pub(super) fn stranger(number: u8, ms: u64) -> NodeIdentity {
    NodeIdentity {
        member: Member::new(address(number)),
        generation: generation(ms),
    }
}

/// What that node knows, which was told of no other one.
pub(super) fn cluster(number: u8, ms: u64) -> ClusterState {
    let member = Member::new(address(number));
    ClusterState::new(member, generation(ms), &[], ShardMap::unsharded())
}

/// A heartbeat of this node in this life that knows nothing else.
pub(super) fn hear(
    node: &mut Membership,
    number: u8,
    ms: u64,
    now: Millis,
) -> Vec<MembershipEffect> {
    node.merge_peer_state(stranger(number, ms), &cluster(number, ms), now, now)
        .1
}

/// The membership as it was last given out.
pub(super) fn known(effects: &[MembershipEffect]) -> MembershipSnapshot {
    let known = effects.iter().rev().find_map(|effect| match effect {
        MembershipEffect::Changed(known) => Some(known.clone()),
        _ => None,
    });
    known.expect("it has changed")
}

/// Node 1, in its first life, among nodes 1 to `size`, its start given out.
pub(super) fn node(size: u8) -> Membership {
    node_with(PARAMETERS, size)
}

pub(super) fn node_with(parameters: MembershipConfig, size: u8) -> Membership {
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
    let mut node = Membership::new(parameters, identity, &view, (cluster, None), rng, 0);
    node.tick(0);
    node
}

/// A peer's SWIM, to make datagrams with.
pub(super) fn swim(number: u8, ms: u64) -> Swim {
    use rand::SeedableRng;
    let identity = Identity::new(address(number), generation(ms));
    Swim::new(identity, PARAMETERS.timing, ChaCha8Rng::seed_from_u64(2))
}

/// Lets the peer announce itself to `node`.
pub(super) fn meet(node: &mut Membership, peer: &mut Swim, now: Millis) -> Vec<MembershipEffect> {
    peer.announce(node.swim.identity(), now);
    let (_, bytes) = peer.take_datagrams().pop().expect("an announcement");
    node.receive(&bytes, now).expect("it is well-formed")
}

pub(super) fn events(effects: &[MembershipEffect]) -> Vec<MembershipEvent> {
    let event = |effect: &MembershipEffect| match effect {
        MembershipEffect::Log(event) => Some(*event),
        _ => None,
    };
    effects.iter().filter_map(event).collect()
}

/// Whom this sends datagrams to.
pub(super) fn receivers(effects: &[MembershipEffect]) -> Vec<Address> {
    let to = |effect: &MembershipEffect| match effect {
        MembershipEffect::Send { to, .. } => Some(*to),
        _ => None,
    };
    effects.iter().filter_map(to).collect()
}

/// Runs `node` alone until `end` and gathers what it did.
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

#[test]
fn members_never_seen_stay_in_the_view_until_the_grace_ends_and_are_announced_to_ever_after() {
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
fn a_report_of_a_member_down_ends_its_grace() {
    let mut node = node(3);
    let (mut second, mut third) = (swim(2, 1_000), swim(3, 500));
    third.announce(second.identity(), 0);
    let (_, bytes) = third.take_datagrams().pop().unwrap();
    second
        .receive(&Datagram::parse(&bytes).unwrap(), 0)
        .unwrap();
    second.presume_all_down(0);
    meet(&mut node, &mut second, 10);
    assert_eq!(node.view(), view(&[1, 2, 3]), "nothing was said yet");
    second.take_datagrams();
    second.report_down(node.swim.identity());
    let (_, bytes) = second.take_datagrams().pop().unwrap();
    let effects = node.receive(&bytes, 20).unwrap();
    assert_eq!(events(&effects), [MembershipEvent::GraceEnded(address(3))]);
    assert_eq!(node.view(), view(&[1, 2]));
}

#[test]
fn a_lost_peer_is_one_event_and_its_return_another() {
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

#[test]
fn an_added_address_that_never_answers_is_in_the_view_for_a_grace_and_then_forgotten() {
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
    assert_eq!(known(&effects).links, []);
    assert_eq!(receivers(&run(&mut node, 80_000)), []);
}

#[test]
fn a_lost_member_that_is_added_is_awaited_although_it_is_still_reported_down() {
    let mut node = node(2);
    meet(&mut node, &mut swim(2, 1_000), 0);
    run(&mut node, 20_000);
    assert_eq!(node.view(), view(&[1]));
    assert_eq!(node.add(address(2), 20_000, 1).0, AddOutcome::Added);
    run(&mut node, 29_999);
    assert_eq!(node.view(), view(&[1, 2]));
    run(&mut node, 30_000);
    assert_eq!(node.view(), view(&[1]));
    assert_eq!(node.peers.len(), 1, "it stays configured");
}

#[test]
fn a_heartbeat_of_an_unknown_address_makes_it_a_member_that_is_announced_to() {
    let mut node = node(1);
    let effects = hear(&mut node, 5, 700, 10);
    let view_then = node.view();
    assert_eq!(
        view_then,
        view(&[1]),
        "a heartbeat alone does not make it up"
    );
    assert_eq!(known(&effects).links, [(address(5), false)]);
    let later = run(&mut node, 60_000);
    assert!(receivers(&later).contains(&address(5)));
    assert_eq!(node.peers.len(), 1, "it was met, so it stays");
}

#[test]
fn only_who_answers_ends_a_life_by_telling_of_a_later_one_of_its_address() {
    let mut node = node(2);
    let mut peer = swim(2, 1_000);
    // It may have been under way since before this process was started.
    peer.announce(Identity::new(address(1), generation(9_000)), 0);
    let (_, bytes) = peer.take_datagrams().pop().unwrap();
    let effects = node.receive(&bytes, 0).unwrap();
    assert!(!events(&effects).contains(&MembershipEvent::GenerationRenewed));
    let mut theirs = cluster(2, 1_000);
    theirs.record_generation(Member::new(address(1)), generation(9_000));
    let (meeting, effects) = node.merge_peer_state(stranger(2, 1_000), &theirs, 0, 0);
    assert_eq!(meeting, SenderState::Current);
    assert!(events(&effects).contains(&MembershipEvent::GenerationRenewed));
    assert!(known(&effects).generation > generation(9_000));
}

#[test]
fn beyond_the_limit_newcomers_are_refused_and_news_of_them_dropped() {
    let limited = MembershipConfig {
        members_max: 3,
        ..PARAMETERS
    };
    let mut node = node_with(limited, 2);
    let mut peer = swim(2, 1_000);
    meet(&mut node, &mut peer, 0);
    assert_eq!(node.add(address(3), 0, 1).0, AddOutcome::Added);
    assert_eq!(node.add(address(4), 0, 1).0, AddOutcome::TooManyMembers);
    hear(&mut node, 4, 1_000, 0);
    let mut stranger = swim(4, 1_000);
    stranger.announce(node.swim.identity(), 0);
    let (_, bytes) = stranger.take_datagrams().pop().unwrap();
    let refused = node.receive(&bytes, 0);
    assert_eq!(refused, Err(DatagramError::TooManyMembers(address(4))));
    // The second node knows the fourth and says so.
    let mut hello = swim(4, 1_000);
    hello.announce(peer.identity(), 0);
    let (_, bytes) = hello.take_datagrams().pop().unwrap();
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
fn a_process_that_was_stopped_does_not_take_itself_for_cut_off() {
    let mut node = node(2);
    meet(&mut node, &mut swim(2, 1_000), 0);
    let effects = node.tick(60_000);
    assert_eq!(events(&effects), []);
    assert_eq!(node.view(), view(&[1, 2]));
}

#[test]
fn after_the_goodbye_nothing_is_due_sent_or_changed() {
    let mut node = node(2);
    let mut peer = swim(2, 1_000);
    meet(&mut node, &mut peer, 0);
    assert_eq!(receivers(&node.leave(1)), [address(2)]);
    assert_eq!(node.next_due(), None);
    assert_eq!(meet(&mut node, &mut peer, 2), []);
    assert_eq!(node.tick(60_000), []);
    assert_eq!(hear(&mut node, 5, 700, 3), []);
    assert_eq!(node.view(), view(&[1, 2]));
}
