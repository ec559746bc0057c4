mod automatic;
mod forgotten;
mod links;
mod maps;
mod removed;

use rand::SeedableRng;

use super::*;
use crate::core::membership::liveness::{Contact, LinkStatus};
use crate::core::sharding::map::ShardMap;

pub(super) const CONFIG: MembershipConfig = MembershipConfig {
    zone: None,
    suspicion_ms: 1_000,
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
    merge(node, identity(number, ms), &cluster(number, ms), now, now).1
}

/// Delivers a heartbeat with a new allocation of the membership state `theirs`.
pub(super) fn merge(
    node: &mut Membership,
    from: NodeIdentity,
    theirs: &ClusterState,
    now: Millis,
    wall_ms: u64,
) -> (SenderState, Vec<MembershipEffect>) {
    node.merge_peer_state(from, &Arc::new(theirs.clone()), now, wall_ms)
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
    let view: Vec<Address> = (1..=size).map(address).collect();
    let identity = identity(1, 1_000);
    let rng = ChaCha8Rng::seed_from_u64(1);
    let members: Vec<Member> = view.iter().copied().map(Member::new).collect();
    let cluster = ClusterState::new(
        identity.member,
        identity.generation,
        &members,
        ShardMap::unsharded(),
    );
    let mut node = Membership::new(config, identity, &view, (cluster, None), rng, 0);
    node.tick(0);
    node
}

pub(super) fn status(contact: Contact) -> LinkStatus {
    LinkStatus {
        contact,
        ..LinkStatus::default()
    }
}

/// Changes the state of the link from `node` to node `number`.
fn link(node: &mut Membership, number: u8, contact: Contact, now: Millis) -> Vec<MembershipEffect> {
    node.set_link(address(number), Some(status(contact)), now)
}

/// Connects node `number`, which started at `ms`, and delivers its first heartbeat.
fn meet(node: &mut Membership, number: u8, ms: u64, now: Millis) -> Vec<MembershipEffect> {
    let mut effects = link(node, number, Contact::Steady, now);
    effects.extend(heartbeat(node, number, ms, now));
    effects
}

/// Breaks the links to the nodes in `numbers` at `now`.
fn cut_off(node: &mut Membership, numbers: &[u8], now: Millis) {
    for number in numbers {
        link(node, *number, Contact::Absent, now);
    }
}

fn liveness(heard: &[u8], down: &[u8]) -> LivenessReport {
    let members = |numbers| view(numbers).into_iter().map(Member::new).collect();
    LivenessReport {
        zone: None,
        heard: members(heard),
        down: members(down),
    }
}

/// Delivers the report of node `number`.
fn report(node: &mut Membership, number: u8, heard: &[u8], down: &[u8]) {
    node.set_report(address(number), Arc::new(liveness(heard, down)));
}

pub(super) fn events(effects: &[MembershipEffect]) -> Vec<MembershipEvent> {
    let event = |effect: &MembershipEffect| match effect {
        MembershipEffect::Log(event) => Some(*event),
        _ => None,
    };
    effects.iter().filter_map(event).collect()
}

/// Returns the addresses that `effects` probe.
fn probes(effects: &[MembershipEffect]) -> Vec<Address> {
    let to = |effect: &MembershipEffect| match effect {
        MembershipEffect::Probe(to) => Some(*to),
        _ => None,
    };
    effects.iter().filter_map(to).collect()
}

/// Runs the timers of `node` until `end`, and returns the effects.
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

/// Returns the addresses to which `node` keeps a link.
fn linked(node: &Membership) -> Vec<Address> {
    let links = node.snapshot().links;
    links.into_iter().map(|(address, _)| address).collect()
}

fn members(node: &Membership) -> Vec<Address> {
    node.cluster().members().map(Member::address).collect()
}

#[test]
fn unseen_members_leave_the_view_after_the_grace_period_but_keep_their_links() {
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
    assert_eq!(linked(&node), view(&[2, 3]));
}

#[test]
fn a_report_that_a_member_is_down_ends_its_grace_period() {
    let mut node = node(3);
    meet(&mut node, 2, 1_000, 10);
    run(&mut node, 1_000);
    assert_eq!(node.view(), view(&[1, 2, 3]), "no report has arrived yet");
    report(&mut node, 2, &[1], &[3]);
    let effects = run(&mut node, 1_000 + ROUND_MS);
    assert_eq!(events(&effects), [MembershipEvent::GraceEnded(address(3))]);
    assert_eq!(node.view(), view(&[1, 2]));
}

#[test]
fn the_loss_return_and_restart_of_a_peer_each_produce_one_event() {
    let mut node = node(2);
    let joined = meet(&mut node, 2, 1_000, 0);
    assert_eq!(events(&joined), [MembershipEvent::Joined(address(2))]);
    cut_off(&mut node, &[2], 0);
    let effects = run(&mut node, 60_000);
    assert_eq!(events(&effects), [MembershipEvent::Lost(address(2))]);
    let back = meet(&mut node, 2, 2_000, 60_000);
    assert_eq!(events(&back), [MembershipEvent::Returned(address(2))]);
    let restarted = meet(&mut node, 2, 3_000, 60_001);
    assert_eq!(events(&restarted), [MembershipEvent::Restarted(address(2))]);
}

/// A dead member would otherwise stay in the node's view for the whole grace period.
#[test]
fn a_node_that_renews_its_generation_still_learns_which_members_are_down() {
    let mut node = node(3);
    link(&mut node, 2, Contact::Steady, 1);
    report(&mut node, 2, &[1], &[3]);
    let mut theirs = cluster(2, 1_000);
    theirs.record_generation(Member::new(address(1)), generation(2_000));
    merge(&mut node, identity(2, 1_000), &theirs, 1, 1);
    run(&mut node, ROUND_MS);
    assert_eq!(node.view(), view(&[1, 2]));
}

#[test]
fn the_members_of_a_peer_become_members_here_even_if_they_are_down() {
    let mut node = node(2);
    let mut theirs = cluster(2, 1_000);
    theirs.record_generation(Member::new(address(5)), generation(700));
    theirs.record_generation(Member::new(address(6)), Generation::UNKNOWN);
    merge(&mut node, identity(2, 1_000), &theirs, 10, 10);
    assert_eq!(node.view(), view(&[1, 2]), "they get no grace period");
    run(&mut node, 60_000);
    assert_eq!(linked(&node), view(&[2, 5, 6]));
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
    merge(&mut node, identity(2, 1_000), &theirs, 1, 1);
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
    assert_eq!(published(&effects).links, [(address(9), false)]);
    run(&mut node, 69_999);
    assert_eq!(node.view(), view(&[1, 9]));
    let effects = run(&mut node, 70_000);
    assert_eq!(events(&effects), [MembershipEvent::GraceEnded(address(9))]);
    assert_eq!(node.view(), view(&[1]));
    assert_eq!(published(&effects).links, []);
    assert_eq!(run(&mut node, 80_000), []);
}

#[test]
fn adding_a_lost_member_starts_a_full_grace_period_although_peers_report_it_down() {
    let mut node = node(4);
    for number in [2, 3, 4] {
        meet(&mut node, number, 1_000, 0);
    }
    cut_off(&mut node, &[2], 0);
    report(&mut node, 3, &[1, 4], &[2]);
    run(&mut node, 20_000);
    assert_eq!(node.view(), view(&[1, 3, 4]));
    assert_eq!(node.add(address(2), 20_000, 1).0, AddOutcome::Added);
    // This report about the same outage was still on its way.
    report(&mut node, 4, &[1, 3], &[2]);
    run(&mut node, 29_999);
    assert_eq!(node.view(), view(&[1, 2, 3, 4]));
    run(&mut node, 30_000);
    assert_eq!(node.view(), view(&[1, 3, 4]));
    assert_eq!(linked(&node), view(&[2, 3, 4]));
}

#[test]
fn a_heartbeat_from_an_unknown_address_makes_it_a_member_that_gets_a_link() {
    let mut node = node(1);
    let effects = heartbeat(&mut node, 5, 700, 10);
    assert_eq!(node.view(), view(&[1]), "it is not heard yet");
    assert_eq!(published(&effects).links, [(address(5), false)]);
    run(&mut node, 60_000);
    assert_eq!(linked(&node), view(&[5]));
}

#[test]
fn a_later_generation_of_this_node_in_a_heartbeat_causes_a_renewal() {
    let mut node = node(2);
    let mut theirs = cluster(2, 1_000);
    theirs.record_generation(Member::new(address(1)), generation(9_000));
    let (sender, effects) = merge(&mut node, identity(2, 1_000), &theirs, 0, 0);
    assert_eq!(sender, SenderState::Current);
    assert!(events(&effects).contains(&MembershipEvent::GenerationRenewed));
    assert!(published(&effects).generation > generation(9_000));
}

#[test]
fn a_repeated_heartbeat_has_no_effects_and_is_ignored_once_its_run_has_ended() {
    let mut node = node(2);
    let theirs = Arc::new(cluster(2, 1_000));
    let repeat = |node: &mut Membership, ms| node.merge_peer_state(identity(2, ms), &theirs, 1, 1);
    repeat(&mut node, 1_000);
    assert_eq!(repeat(&mut node, 1_000), (SenderState::Current, Vec::new()));
    let (_, effects) = repeat(&mut node, 2_000);
    let member = Member::new(address(2));
    assert_eq!(
        published(&effects).cluster.generation(member),
        generation(2_000)
    );
    link(&mut node, 2, Contact::Steady, 1);
    node.forget(address(2), 1, 5_000);
    assert_eq!(repeat(&mut node, 2_000), (SenderState::Ignored, Vec::new()));
}

#[test]
fn beyond_the_member_limit_new_nodes_and_reports_about_them_are_ignored() {
    let limited = MembershipConfig {
        members_max: 3,
        ..CONFIG
    };
    let mut node = node_with(limited, 2);
    meet(&mut node, 2, 1_000, 0);
    link(&mut node, 4, Contact::Steady, 0);
    assert_eq!(node.add(address(3), 0, 1).0, AddOutcome::Added);
    assert_eq!(node.add(address(4), 0, 1).0, AddOutcome::TooManyMembers);
    assert_eq!(meet(&mut node, 4, 1_000, 0), []);
    report(&mut node, 2, &[1, 4], &[]);
    run(&mut node, 1_000);
    assert_eq!(node.view(), view(&[1, 2, 3]));
    assert_eq!(linked(&node), view(&[2, 3]));
}

#[test]
fn after_leaving_a_node_has_no_timers_and_ignores_peers() {
    let mut node = node(2);
    meet(&mut node, 2, 1_000, 0);
    node.leave();
    assert_eq!(node.next_due(), None);
    assert_eq!(link(&mut node, 2, Contact::Left, 2), []);
    assert_eq!(node.tick(60_000), []);
    assert_eq!(meet(&mut node, 5, 700, 3), []);
    assert_eq!(node.view(), view(&[1, 2]));
}
