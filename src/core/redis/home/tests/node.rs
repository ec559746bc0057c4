//! Node 1 of the site east, in a cluster with nodes 2 and 3, which take no part in its election.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::core::Millis;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::{Address, Zone};
use crate::core::redis::home::{Homes, Place, TICK_MS};
use crate::core::replica::ReplicaHealth;
use crate::core::roles::{Assignments, KeyHome, KeyRoles};
use crate::core::sharding::map::ShardMap;
use crate::core::sharding::routing::Topology;
use crate::core::testing::{member, writer};
use crate::core::wire::election::Term;
use crate::core::wire::relay::{Condition, SiteMember, SiteReport};

pub(super) fn address(node: u16) -> Address {
    member(node).address()
}

pub(super) fn zone(name: &str) -> Zone {
    name.parse().unwrap()
}

pub(super) const EAST_QUEUE: KeyHome = KeyHome::Assigned(0);
pub(super) const WEST_QUEUE: KeyHome = KeyHome::Assigned(1);
pub(super) const EAST_KEYS: KeyHome = KeyHome::Assigned(2);
pub(super) const WEST_KEYS: KeyHome = KeyHome::Assigned(3);

/// Gives a queue and a prefix of `--redis-home` to each of east and west.
pub(super) fn roles() -> KeyRoles {
    let of_both = |kind| ["east", "west"].map(|it| (zone(it), format!("{kind}/{it}")));
    KeyRoles {
        assignments: Assignments::new(of_both("keys")).with_queues(of_both("queue")),
        ..KeyRoles::default()
    }
}

fn settings(site: &str) -> SiteMember {
    SiteMember {
        site: zone(site),
        endpoint: ("host".to_owned(), 6379),
        sentinel_port: None,
    }
}

/// Returns the report of a healthy node of `site`, which is its home if it has a term.
pub(super) fn report(site: &str, home_term: Option<Term>) -> SiteReport {
    SiteReport {
        run: writer(2).generation,
        condition: Condition::Healthy,
        home_term,
        ..SiteReport::starting(settings(site))
    }
}

pub(super) struct Node {
    pub(super) homes: Homes,
    pub(super) health: ReplicaHealth,
    pub(super) topology: Topology,
    pub(super) now: Millis,
}

impl Node {
    /// Returns a node before its first tick, which knows the sites of the given members.
    pub(super) fn knowing(sites: &[(u16, &str)]) -> Self {
        Self {
            homes: Homes::new(address(1), settings("east"), 1_000).with_keys(&roles(), None),
            health: ReplicaHealth {
                generation: writer(1).generation,
                clock: Timestamp::from_ms(1_000_000),
                is_serving: true,
                ..ReplicaHealth::default()
            },
            topology: Topology {
                own_address: address(1),
                map: ShardMap::unsharded(),
                view: [1, 2, 3].map(address).into(),
                unreachable: Vec::new(),
                round_trips_ms: BTreeMap::new(),
                versions: BTreeMap::new(),
                zones: BTreeMap::new(),
                sites: sites.iter().map(|it| (address(it.0), zone(it.1))).collect(),
                without_port: BTreeSet::new(),
                down_since: BTreeMap::new(),
            },
            now: 0,
        }
    }

    /// Returns the only node of its site, which has just become the home. Its peers are in west.
    pub(super) fn home() -> Self {
        let mut node = Self::knowing(&[(2, "west"), (3, "west")]);
        node.pass(TICK_MS);
        let term = node.homes.own_term().unwrap();
        node.step(|homes, _| homes.begin_serving(term));
        assert_eq!(node.place(), Place::Here);
        node
    }

    pub(super) fn step(&mut self, event: impl FnOnce(&mut Homes, Millis)) {
        (self.homes).begin_step(Arc::new(self.topology.clone()), self.now);
        event(&mut self.homes, self.now);
        self.homes.end_step(self.now);
    }

    pub(super) fn pass(&mut self, ms: Millis) {
        for _ in 0..ms.div_ceil(TICK_MS) {
            self.now += TICK_MS;
            let health = self.health.clone();
            self.step(|homes, now| {
                homes.observe(health, now);
                homes.tick(now, 0);
            });
        }
    }

    pub(super) fn link(&mut self, peer: u16, report: SiteReport) {
        self.step(|homes, now| {
            homes.peers.connect(address(peer), false, now);
            homes.receive_report(address(peer), report);
        });
    }

    pub(super) fn unlink(&mut self, peer: u16) {
        self.step(|homes, now| homes.peers.disconnect(address(peer), now));
    }

    pub(super) fn place(&self) -> Place {
        self.homes.place(KeyHome::Site, true, self.now)
    }
}
