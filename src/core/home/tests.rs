//! The choices of node 1, whose site also has nodes 2 and 3.

use super::*;
use crate::core::testing::member;

const SITE: Scope = Scope::Site;

fn address(node: u16) -> Address {
    member(node).address()
}

fn settings(site: &str) -> SiteMember {
    SiteMember {
        site: site.parse().unwrap(),
        has_global_keys: true,
        endpoint: ("host".to_owned(), 6379),
    }
}

fn report(condition: Condition, since_ms: u64, role: HomeRole) -> SiteReport {
    SiteReport {
        member: settings("east"),
        seniority: Seniority {
            condition,
            since_ms,
        },
        roles: [role; 2],
    }
}

struct Node {
    homes: Homes,
    health: ReplicaHealth,
    now: Millis,
}

impl Node {
    fn started() -> Self {
        let mut node = Self {
            homes: Homes::new(address(1), settings("east"), 500),
            health: ReplicaHealth {
                wall_ms: 1_000,
                has_caught_up: true,
                is_isolated: false,
                lag_ms: Some(0),
                disk_wait_ms: 0,
            },
            now: 0,
        };
        node.pass(TICK_MS);
        node
    }

    /// Returns a healthy node that follows node 2, and is senior to node 3.
    fn second() -> Self {
        let mut node = Self::started();
        node.link(2, report(Condition::Healthy, 1, HomeRole::Home));
        node.pass(SEEK_MS);
        node.link(3, report(Condition::Healthy, 9_000_000, HomeRole::Sender));
        node
    }

    fn home() -> Self {
        let mut node = Self::second();
        node.link(2, report(Condition::Behind, 1, HomeRole::Sender));
        node.hand_over(2);
        node.hand_over(3);
        assert_eq!(node.routes(), [Route::Here; 2]);
        node
    }

    fn pass(&mut self, ms: Millis) {
        for _ in 0..ms.div_ceil(TICK_MS) {
            self.now += TICK_MS;
            self.homes.tick(self.now);
            self.homes
                .observe(self.health, [2, 3].map(address).into(), self.now);
        }
    }

    fn link(&mut self, peer: u16, report: SiteReport) {
        self.homes.connect(address(peer), self.now);
        self.homes.receive(address(peer), report, self.now);
    }

    fn hand_over(&mut self, peer: u16) {
        let tenure = self.homes.due_handover(SITE, address(peer)).unwrap();
        self.homes
            .finish_handover(SITE, address(peer), tenure, self.now);
    }

    /// Returns the routes of a plain command and of a decision.
    fn routes(&self) -> [Route; 2] {
        [false, true].map(|it| self.homes.route(SITE, it, self.now))
    }
}

#[test]
fn a_node_that_starts_alone_serves_plain_commands_long_before_it_decides() {
    let mut node = Node::started();
    assert_eq!(node.routes(), [Route::Unknown; 2]);
    node.pass(SEEK_MS);
    assert_eq!(node.routes(), [Route::Here, Route::HereSoon]);
    node.pass(FIRST_CONTACT_MS);
    assert_eq!(node.routes(), [Route::Here; 2]);
}

#[test]
fn plain_commands_wait_for_a_late_handover_only_in_a_planned_stop() {
    for (condition, plain) in [
        (Condition::Stopping, Route::HereSoon),
        (Condition::SlowDisk, Route::Here),
    ] {
        let mut node = Node::second();
        node.link(2, report(condition, 1, HomeRole::Sender));
        node.hand_over(3);
        assert_eq!(node.routes(), [Route::HereSoon; 2]);
        node.pass(PATIENCE_MS);
        assert_eq!(node.routes(), [plain, Route::HereSoon]);
        node.hand_over(2);
        assert_eq!(node.routes(), [Route::Here; 2]);
    }
}

#[test]
fn a_home_that_recovers_does_not_return_although_its_clock_is_slow() {
    let defects: [fn(&mut ReplicaHealth); 2] =
        [|it| it.is_isolated = true, |it| it.disk_wait_ms = 1_000];
    for defect in defects {
        let mut node = Node::home();
        let health = node.health;
        defect(&mut node.health);
        node.pass(TICK_MS);
        assert_eq!(node.homes.home(SITE), Some(address(3)));
        node.health = health;
        node.pass(5_000);
        assert_eq!(node.homes.report().seniority.condition, Condition::Healthy);
        assert_eq!(node.homes.home(SITE), Some(address(3)));
    }
}

#[test]
fn a_node_that_wakes_seeks_a_home_and_is_behind_until_it_has_the_missed_writes() {
    let mut node = Node::home();
    node.now += 5_000;
    node.health.lag_ms = None;
    assert!(node.homes.detect_pause(node.now));
    for peer in [2, 3] {
        node.homes.disconnect(address(peer), node.now);
    }
    node.pass(1_500);
    assert_eq!(node.routes(), [Route::Unknown; 2]);
    node.link(3, report(Condition::Healthy, 1, HomeRole::Home));
    assert_eq!(node.routes(), [Route::To(address(3)); 2]);
    node.pass(60_000);
    assert_eq!(node.homes.report().seniority.condition, Condition::Behind);
}

#[test]
fn only_plain_commands_avoid_a_home_whose_link_was_broken() {
    let home = Route::To(address(2));
    for (outage_ms, plain) in [(TICK_MS, home), (1_000, Route::Fallback)] {
        let mut node = Node::second();
        node.homes.disconnect(address(2), node.now);
        assert_eq!(node.routes(), [Route::Unknown; 2]);
        node.pass(outage_ms);
        node.link(2, report(Condition::Healthy, 1, HomeRole::Home));
        assert_eq!(node.routes(), [plain, home]);
        node.pass(AVOID_MS);
        assert_eq!(node.routes(), [home; 2]);
    }
}

#[test]
fn only_plain_commands_fall_back_from_a_peer_that_follows_another_home() {
    let mut node = Node::second();
    node.link(2, report(Condition::Healthy, 1, HomeRole::Sender));
    assert_eq!(node.routes(), [Route::Unknown; 2]);
    node.pass(PATIENCE_MS);
    assert_eq!(node.routes(), [Route::Fallback, Route::Unknown]);
}

#[test]
fn a_node_of_another_site_can_be_only_the_global_home() {
    let mut node = Node::second();
    let mut far = report(Condition::Healthy, 0, HomeRole::Home);
    far.member = settings("west");
    node.link(3, far);
    let homes = Scope::ALL.map(|it| node.homes.home(it).unwrap());
    assert_eq!(homes, [2, 3].map(address));
}
