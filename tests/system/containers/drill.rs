//! The drill: a web site on 2 + 2 containers of 256 MiB, with disks and TLS, goes through cuts, the
//! isolation of a node, the loss of each region and restarts. In the east, each sync takes 120 ms.
//! The load and the oracle are those of the simulator's sites. One of the sites uses the Redis
//! port. There, each region has a `--redis-site` and a balancer, and further clients take [`locks`]
//! and count in [`limiters`].
//!
//! The short form has small stores. The long form has the default ones, and lasts at least
//! the given time:
//!
//! ```sh
//! CAUSET_DRILL_MINUTES=20 cargo test --test system containers::drill:: -- --nocapture
//! ```
//!
//! With `CAUSET_DRILL_SHARDS=2`, each region has one owner of each of two shards.

mod connections;
mod faults;
mod limiters;
mod locks;
mod machines;
mod redis;

use std::collections::BTreeMap;
use std::thread;

use causet_simulator::site::Incident::{
    AwaitForgetting, Cut, Heal, Lose, Reboot, Restore, Roll, Settle, Wait,
};
use causet_simulator::site::Region::{East, West};
use causet_simulator::site::{
    Connections, Incident, Load, Machines, Operator, Region, Site, Situation, Timer,
};
use causet_simulator::violation::Violation;
use futures::executor::block_on;

use self::locks::{GLOBAL_PREFIX, Lock};
use self::machines::Containers;
use super::{chosen_memory_mib, number_from};
use crate::support::limiters::assert_ttls;
use crate::support::{TIMEOUT, until};

/// The allocator's caches make a node's memory vary by less than this.
const MEMORY_SLACK_MIB: u64 = 12;

/// The size of a drill.
struct Form {
    sites: u64,
    /// The bandwidth of each node during the slow heal.
    megabits: u32,
    load: Load,
    variables: &'static [(&'static str, &'static str)],
}

const LONG: Form = Form {
    sites: 4,
    megabits: 20,
    load: Load {
        users: 150,
        login_ttl_ms: 30_000,
        page_bytes_max: 20_000,
        pause_ms: 5,
        patience_ms: 60_000,
        east_share: 0.5,
    },
    variables: &[("CAUSET_TOMBSTONES_MAX", "10000")],
};

const SHORT: Form = Form {
    sites: 2,
    megabits: 2,
    load: Load {
        users: 20,
        login_ttl_ms: 12_000,
        pause_ms: 20,
        ..LONG.load
    },
    variables: &[
        ("CAUSET_TOMBSTONES_MAX", "20"),
        ("CAUSET_STORE_MAX_BYTES", "4000000"),
        ("CAUSET_BODY_MAX_BYTES", "100000"),
    ],
};

#[test]
fn a_site_in_two_regions_outlasts_cuts_losses_and_restarts() {
    let minutes = number_from("CAUSET_DRILL_MINUTES");
    let duration_ms = u64::from(minutes.unwrap_or(0)) * 60_000;
    let form = if minutes.is_some() { LONG } else { SHORT };
    let shards = shard_count().map(|it| it.to_string());
    let mut variables = form.variables.to_vec();
    variables.extend(shards.as_deref().map(|it| ("SHARD_COUNT", it)));
    let Some(machines) = Containers::launch(&variables) else {
        return;
    };
    let situation = &Situation::default();
    let site = |seed| Site::new(machines.connections(), situation, form.load, seed);
    let mut sites: Vec<_> = (0..form.sites).map(site).collect();
    let mut redis_site = [Site::new(
        machines.redis_connections(),
        situation,
        form.load,
        form.sites,
    )];
    let faults = machines.faults.clone();
    faults.anywhere.set_faulty(true);
    let locks = &[
        (Lock::new("east:", faults.kills(East)), [East, East]),
        (Lock::new("west:", faults.kills(West)), [West, West]),
        (Lock::new(GLOBAL_PREFIX, &faults.anywhere), [East, West]),
    ];
    let mut drill = Drill {
        locks,
        operator: Operator {
            machines,
            situation,
            patience_ms: 600_000,
        },
        alone_ms: (duration_ms / 5).max(6_000),
        megabits: form.megabits,
    };
    if chosen_memory_mib().is_some() {
        expect(drill.operator.settle());
        drill.operator.machines.fill_cache();
    }
    thread::scope(|scope| {
        let _guard = EndOnDrop(situation);
        for node in 0..4 {
            until(4 * TIMEOUT, "the node serves", || {
                block_on(drill.operator.machines.has_caught_up(node))
            });
        }
        drill.operator.machines.await_balancer(East, [true; 2]);
        for region in Region::BOTH {
            let pool = drill.operator.machines.redis_connections();
            let epoch = faults.kills(region);
            scope.spawn(move || {
                let _guard = EndOnDrop(situation);
                limiters::work(pool, region, epoch, situation);
            });
            let pool = drill.operator.machines.redis_connections();
            scope.spawn(move || {
                let _guard = EndOnDrop(situation);
                limiters::create_counters(pool, region, situation);
            });
        }
        serve(scope, &mut sites, situation);
        serve(scope, &mut redis_site, situation);
        for (lock, regions) in locks {
            for region in regions {
                let pool = drill.operator.machines.redis_connections();
                scope.spawn(move || {
                    let _guard = EndOnDrop(situation);
                    lock.work(pool, *region, situation);
                });
            }
        }
        drill.perform(&[Settle]);
        drill.run_incidents();
        if minutes.is_some() {
            // Unlike the earlier restarts, these also judge the global lock.
            drill.perform(&[Settle]);
            drill.perform(&[Roll(East), Roll(West)]);
        }
        let rest_ms = duration_ms.saturating_sub(drill.operator.machines.now_ms());
        drill.perform(&[Wait(rest_ms)]);
    });
    expect(drill.operator.settle());
    for (lock, _) in locks {
        lock.print_grants();
    }
    audit(&mut sites);
    audit(&mut redis_site);
    for region in Region::BOTH {
        let pool = drill.operator.machines.redis_connections();
        println!(
            "{} counters with their TTLs",
            assert_ttls(&mut pool.connect(region).unwrap())
        );
    }
    drill.operator.machines.assert_slow_disk();
    drill.operator.machines.assert_alive();
}

fn shard_count() -> Option<u32> {
    number_from("CAUSET_DRILL_SHARDS")
}

fn serve<'a>(
    scope: &'a thread::Scope<'a, '_>,
    sites: &'a mut [Site<impl Connections + Send>],
    situation: &'a Situation,
) {
    for site in sites {
        scope.spawn(move || {
            let _guard = EndOnDrop(situation);
            expect(site.serve());
        });
    }
}

fn audit(sites: &mut [Site<impl Connections>]) {
    let mut counts = BTreeMap::<String, u64>::new();
    for site in sites {
        expect(site.audit());
        for (event, count) in site.counts() {
            *counts.entry(event.clone()).or_default() += count;
        }
    }
    println!("{counts:#?}");
    for event in ["logins extended", "other logouts", "cache hits"] {
        assert!(counts.contains_key(event), "no {event}");
    }
}

struct Drill<'a> {
    /// Each lock has the regions of its two workers.
    locks: &'a [(Lock<'a>, [Region; 2])],
    operator: Operator<'a, Containers>,
    /// The time for which a region runs alone, after it has forgotten the other.
    alone_ms: u64,
    megabits: u32,
}

impl Drill<'_> {
    fn run_incidents(&mut self) {
        let lone = self.operator.machines.isolate_node();
        self.perform(&[Wait(self.alone_ms / 4)]);
        self.operator.machines.set_isolated(lone, false);
        self.perform(&[Settle]);
        self.heal_slowly();
        self.perform(&[Cut, AwaitForgetting(East), AwaitForgetting(West)]);
        self.perform(&[Wait(self.alone_ms / 2), Heal, Settle]);
        self.run_alone(West);
        self.perform(&[Reboot(West), Wait(self.alone_ms / 2), Restore(East), Settle]);
        self.run_alone(East);
        self.perform(&[Restore(West), Roll(East), Roll(West)]);
    }

    /// Heals a short cut over a link that needs many seconds for the missed writes.
    fn heal_slowly(&mut self) {
        self.perform(&[Cut, Wait(2_000)]);
        let machines = &self.operator.machines;
        for region in Region::BOTH {
            let entries = 40 * self.megabits as usize;
            machines.redis_connections().write_backlog(region, entries);
        }
        machines.set_bandwidth(Some(self.megabits));
        self.perform(&[Heal, Settle]);
        self.operator.machines.set_bandwidth(None);
    }

    /// Kills the other region, and asserts that the memory of the survivor stays flat.
    fn run_alone(&mut self, survivor: Region) {
        self.perform(&[Lose(survivor.other()), AwaitForgetting(survivor)]);
        let earlier = self.peak_memory_mib(survivor);
        let later = self.peak_memory_mib(survivor);
        println!("{survivor:?} alone: at most {earlier} MiB, and then {later} MiB");
        assert!(earlier > 0 && later <= earlier + MEMORY_SLACK_MIB);
    }

    /// Watches the region's nodes for half of their time alone.
    fn peak_memory_mib(&mut self, region: Region) -> u64 {
        let mut peak = 0;
        for _ in 0..self.alone_ms / 2_000 {
            expect(self.operator.perform(&[Wait(1_000)]));
            for node in region.nodes() {
                peak = peak.max(self.operator.sum(node, "process_resident_memory_bytes"));
            }
        }
        peak >> 20
    }

    fn perform(&mut self, incidents: &[Incident]) {
        println!(
            "{} s: {incidents:?}",
            self.operator.machines.now_ms() / 1_000
        );
        expect(self.operator.perform(incidents));
        self.operator.machines.assert_alive();
        if matches!(incidents.last(), Some(Settle)) && !self.operator.situation.is_over() {
            self.operator.machines.faults.anywhere.set_faulty(false);
        }
        for (lock, _) in self.locks {
            lock.await_grants(self.operator.situation);
        }
    }
}

/// Ends the drill when a thread does, also by a panic.
struct EndOnDrop<'a>(&'a Situation);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        self.0.end();
    }
}

#[track_caller]
fn expect(step: impl Future<Output = Result<(), Violation>>) {
    if let Err(Violation { name, text }) = block_on(step) {
        panic!("{name}: {text}");
    }
}
