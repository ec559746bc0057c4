//! Fault injection and operator actions.

use rand::RngExt;
use rand::rngs::ChaCha8Rng;
use rand::seq::SliceRandom;

use crate::model::world::{Event, World};
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::{Generation, Member};
use causet::core::membership::cluster::ForgetDecision;
use causet::core::sharding::map::{MapOrigin, ShardMap};

/// The kinds of event that a run may contain, in addition to crashes and message loss.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Faults {
    /// The cluster may start with several shards, and the run includes reshards.
    shards: bool,
    /// Nodes may forget (stop waiting for) members that are down.
    forgets: bool,
    /// The nodes start as two separate clusters, which the run later joins into one.
    separate_clusters: bool,
}

impl Faults {
    pub(crate) const UNSHARDED: Self = Self {
        shards: false,
        forgets: true,
        separate_clusters: false,
    };
    pub(crate) const ALL: Self = Self {
        shards: true,
        forgets: true,
        separate_clusters: false,
    };
    pub(crate) const SEPARATE_CLUSTERS: Self = Self {
        shards: false,
        forgets: false,
        separate_clusters: true,
    };

    /// Returns the view and the shard map with which each node starts.
    pub(crate) fn settings(
        self,
        members: &[Member],
        rng: &mut ChaCha8Rng,
    ) -> Vec<(Vec<Member>, ShardMap)> {
        if self.separate_clusters {
            let (one, other) = members.split_at(rng.random_range(1..members.len()));
            let settings =
                |side: &[Member]| vec![(side.to_vec(), ShardMap::unsharded()); side.len()];
            return [settings(one), settings(other)].concat();
        }
        let shards = rng.random_range(1..=members.len() / 2);
        let map = if self.shards && rng.random_bool(0.7) {
            ShardMap::initial(members.iter().copied(), shards).unwrap()
        } else {
            ShardMap::unsharded()
        };
        vec![(members.to_vec(), map); members.len()]
    }

    /// Returns the cluster, 0 or 1, in which each node starts.
    pub(crate) fn initial_sides(startup: &[(Vec<Member>, ShardMap)]) -> Vec<u32> {
        startup
            .iter()
            .map(|(view, _)| u32::from(view[0] != startup[0].0[0]))
            .collect()
    }
}

impl World {
    pub(crate) fn fault(&mut self) {
        let nodes = self.hosts.len();
        match self.rng.random_range(0..100) {
            0..35 => self.crash_some(),
            35..62 if !self.faults.separate_clusters => {
                let parts = self.rng.random_range(2..=3);
                self.partition = (0..nodes)
                    .map(|_| self.rng.random_range(0..parts))
                    .collect();
                self.count("partitions");
                self.trace(|| format!("PARTITION {:?}", self.partition));
                let long = self.rng.random_bool(0.15);
                let lasts = self.rng.random_range(100..if long { 2_600 } else { 1_000 });
                self.schedule(lasts, Event::Heal);
            }
            35..62 if self.partition.contains(&1) => self.introduce(),
            62..70 if self.faults.forgets => self.forget_some(),
            70..92 if self.faults.shards => self.reshard(),
            95.. => {
                let node = self.rng.random_range(0..nodes);
                let by = self.rng.random_range(0..50);
                self.skew[node] = self.skew[node].saturating_sub(by);
            }
            _ => {}
        }
    }

    fn crash_some(&mut self) {
        let at = self.rng.random_range(0..self.hosts.len());
        let down = self.hosts.iter().filter(|host| host.is_none()).count();
        if self.hosts[at].is_none() || down >= 2 {
            return;
        }
        self.count("crashes");
        self.trace(|| format!("CRASH n{at}"));
        self.hosts[at] = None;
        self.find_lost(0);
        let long = self.rng.random_bool(0.15);
        let lasts = self.rng.random_range(20..if long { 3_000 } else { 700 });
        self.schedule(lasts, Event::Start(at));
    }

    /// Connects the two separate clusters, and adds a node of one to the view of the other.
    pub(crate) fn introduce(&mut self) {
        self.partition.fill(0);
        self.introduced_at.get_or_insert(self.now);
        let one = 0;
        let other = self.hosts.len() - 1;
        self.count("clusters introduced");
        self.trace(|| format!("n{one} is introduced to n{other}"));
        // A node that restarts from now on has all members in its view.
        self.startup
            .fill((self.members.clone(), ShardMap::unsharded()));
        let theirs = self.members[other];
        if let Some(host) = &mut self.hosts[one] {
            host.cluster.record_generation(theirs, Generation::UNKNOWN);
        }
    }

    /// Makes a random node forget members that it considers down, so that it no longer waits for
    /// them. An operator's request may forget any number of members. An automatic decision forgets
    /// one member, and requires that the node can reach a majority.
    fn forget_some(&mut self) {
        let at = self.rng.random_range(0..self.hosts.len());
        let now = self.now;
        let wall_ms = self.wall(at);
        let by_operator = self.rng.random_bool(0.7);
        let all = self.rng.random_bool(0.4);
        let Some(host) = self.hosts[at]
            .as_mut()
            .filter(|host| host.node.replica.is_bootstrapped())
        else {
            return;
        };
        let up = host.up(now);
        let members: Vec<Member> = host.cluster.members().collect();
        let mut down: Vec<Member> = members
            .iter()
            .copied()
            .filter(|it| !up.contains(it))
            .collect();
        if down.is_empty() || !by_operator && 2 * up.len() <= members.len() {
            return;
        }
        down.shuffle(&mut self.rng);
        down.truncate(if by_operator && all { down.len() } else { 1 });
        for member in &down {
            let decision = ForgetDecision {
                decided_at: Timestamp::from_ms(wall_ms),
                decided_by: host.own,
                by_operator,
            };
            host.cluster.forget(*member, decision);
        }
        host.set_time(now, wall_ms);
        host.sync_cluster(now);
        self.count("forgotten");
        self.trace(|| format!("n{at} FORGETS {down:?}, reaches {}", up.len()));
        self.find_lost(0);
    }

    fn reshard(&mut self) {
        let at = self.rng.random_range(0..self.hosts.len());
        let now = self.now;
        let wall_ms = self.wall(at);
        let Some(host) = &mut self.hosts[at] else {
            return;
        };
        let up = host.up(now);
        let shards = self.rng.random_range(1..=(up.len() / 2).max(1));
        let origin = MapOrigin {
            author: host.own,
            wall_ms,
        };
        if let Ok(map) = host.cluster.newest_map().resharded(up, shards, origin) {
            host.cluster.merge_map(&map);
            host.set_time(now, wall_ms);
            host.sync_cluster(now);
            self.count("reshards");
            self.trace(|| format!("n{at} RESHARDS to {shards}: {map:?}"));
        }
    }
}
