//! Sites and their locks at a distance, in a cut, during a long repair, and with a broken link.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;

use crate::rigs::wan::{Path, Wan};
use crate::support::redis::{self, Client};
use crate::support::waiting::{SetOnDrop, pause};
use crate::support::{Cluster, Replica, ReplicaBuilder, TIMEOUT, timeouts, until};

const NAMES: [&str; 2] = ["east", "west"];
/// The nodes of each site.
const SITES: [[usize; 2]; 2] = [[0, 1], [2, 3]];
const DISTANCE: Path = Path::round_trip_ms(80);

fn node(wan: &Wan, region: usize) -> ReplicaBuilder {
    let site = NAMES[region];
    wan.redis_node(region).settings(&[
        ("zone", site),
        ("redis-site", site),
        ("redis-global", "redis/0/global:"),
        ("redis-global-site", NAMES[0]),
    ])
}

fn two_sites(path: Path) -> Option<(Wan, Cluster)> {
    let wan = Wan::two_regions(path)?;
    timeouts::detect_silence();
    let cluster = Cluster::spawn([0, 0, 1, 1].map(|it| node(&wan, it)).into());
    cluster.await_connected();
    redis::await_home_among(&cluster, SITES.as_flattened(), "global");
    for nodes in SITES {
        redis::await_home_among(&cluster, &nodes, "site");
    }
    Some((wan, cluster))
}

fn take_over_east(node: &Replica) {
    until(TIMEOUT, "west takes over", || {
        node.cli(&["take-over", "east", "--yes"]).code == Some(0)
    });
}

/// An application with connections to two nodes, which it uses in turn.
struct Pool {
    connections: [Client; 2],
    views: u64,
}

impl Pool {
    fn of(cluster: &Cluster, nodes: [usize; 2]) -> Self {
        Self {
            connections: nodes.map(|it| Client::of(&cluster[it])),
            views: 0,
        }
    }

    fn connection(&mut self) -> &mut Client {
        self.connections.reverse();
        &mut self.connections[0]
    }

    fn lock(&mut self, lock: &str) {
        until(4 * TIMEOUT, "the lock is granted", || {
            let reply = self.connection().call(&format!("SET {lock} me NX EX 900"));
            assert_eq!(reply.code(), None, "{reply}");
            reply.to_string() == "OK"
        });
    }

    /// Asserts that a lock has one holder, and that the pool reads its own writes.
    #[track_caller]
    fn view_page(&mut self, name: &str) {
        self.views += 1;
        let views = &self.views.to_string();
        // Their number is odd, so the next page sends each command to the other node.
        let steps = [
            (format!("SET {name}:lock me NX EX 900"), "OK"),
            (format!("SET {name}:lock other NX EX 900"), "nil"),
            (format!("INCR {name}:views"), views),
            (format!("GET {name}:views"), views),
            (format!("SETEX {name}:session 900 s{views}"), "OK"),
            (format!("GET {name}:session"), &format!("s{views}")),
            (format!("DEL {name}:lock"), "1"),
        ];
        for (command, expected) in steps {
            self.connection().expect(&command, expected);
        }
    }
}

#[test]
fn a_global_lock_protects_a_key_outside_its_prefix() {
    const ROUNDS: usize = 6;
    let Some((_wan, cluster)) = two_sites(DISTANCE) else {
        return;
    };
    let work = |mut pool: Pool, parity: i64| {
        let mut deposits = 0;
        until(8 * TIMEOUT, "the worker has made its deposits", || {
            pool.lock("global:lock");
            let balance = pool.connection().call("GET balance").number().unwrap_or(0);
            let witness = pool.connection().call("GET global:balance").number();
            assert_eq!(balance, witness.unwrap_or(0));
            // The sites take turns, or the near one would finish before the far one begins.
            if balance % 2 == parity {
                for key in ["global:balance", "balance"] {
                    pool.connection()
                        .expect(&format!("SET {key} {}", balance + 1), "OK");
                }
                deposits += 1;
            }
            pool.connection().expect("DEL global:lock", "1");
            deposits == ROUNDS
        });
    };
    thread::scope(|scope| {
        for (nodes, parity) in SITES.into_iter().zip(0..) {
            let pool = Pool::of(&cluster, nodes);
            scope.spawn(move || work(pool, parity));
        }
    });
    cluster.await_convergence(TIMEOUT);
    Client::of(&cluster[0]).expect("GET balance", &(2 * ROUNDS).to_string());
}

/// During a repair, these commands depend on the other site's backlog. They may be refused, but
/// must not pass that dependency on to the commands of their own site.
fn decide_globally(mut client: Client, is_over: &AtomicBool) {
    while !is_over.load(SeqCst) {
        let reply = client.call("GETSET global:job me");
        assert!(
            matches!(reply.code(), None | Some("TRYAGAIN" | "INDOUBT")),
            "{reply}"
        );
        pause();
    }
}

#[test]
fn commands_and_site_locks_work_through_a_cut_and_a_long_repair() {
    const PAGES: usize = 200;
    let Some((wan, cluster)) = two_sites(DISTANCE.megabits_per_second(10)) else {
        return;
    };
    let counters = |verb: &'static str| (0..20).map(move |it| format!("{verb} shared{it}"));
    let mut pools = SITES.map(|nodes| Pool::of(&cluster, nodes));
    let mut serve_until = |what: &str, condition: &dyn Fn(&Replica) -> bool| {
        until(8 * TIMEOUT, what, || {
            for (pool, name) in pools.iter_mut().zip(NAMES) {
                pool.connection().run_all(counters("GET"));
                pool.connection().run_all(counters("TTL"));
                pool.view_page(name);
            }
            cluster.iter().all(condition)
        });
    };

    wan.partition(0);
    serve_until("the sites have separated", &|it| it.view().len() == 2);
    for (site, nodes) in SITES.into_iter().enumerate() {
        let mut pool = Pool::of(&cluster, nodes);
        redis::await_home_among(&cluster, &nodes, "site");
        pool.connection()
            .fill(&format!("page{site}:"), PAGES, 20_000);
        pool.connection().run_all(counters("INCR"));
        // Once west has taken east over, each side grants a global lock once.
        if site == 1 {
            take_over_east(&cluster[nodes[0]]);
        }
        pool.connection().expect("SET global:job me NX", "OK");
        pool.connection().expect("SET global:job me NX", "nil");
    }

    // Besides pages and counters, there are the global lock and two keys for each pool.
    let keys = 2 * PAGES + 20 + 5;
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let _guard = SetOnDrop(&is_over);
        for node in cluster.iter() {
            let client = Client::of(node);
            scope.spawn(|| decide_globally(client, &is_over));
        }
        wan.heal();
        serve_until("the repair has ended", &|it| it.digest()["keys"] == keys);
    });
    cluster.await_convergence(4 * TIMEOUT);
    redis::await_home_among(&cluster, SITES.as_flattened(), "global");
    for pool in &mut pools {
        let sums = pool.connection().pipeline(counters("GET"));
        assert!(sums.iter().all(|it| it.number() == Some(2)), "{sums:?}");
    }
    Pool::of(&cluster, [0, 2]).view_page("global:healed");
}

/// Each site has one node, so any forward would go to the far site.
#[test]
fn global_decisions_during_a_repair_send_no_command_to_a_far_owner() {
    const PAGES: usize = 100;
    let Some(wan) = Wan::two_regions(DISTANCE.megabits_per_second(3)) else {
        return;
    };
    timeouts::detect_silence();
    let cluster = Cluster::spawn(vec![node(&wan, 0), node(&wan, 1)]);
    cluster.await_connected();
    let home = redis::await_home_among(&cluster, &[0, 1], "global");
    wan.partition(0);
    cluster.await_separation();
    let mut far = Client::of(&cluster[1 - home]);
    far.fill("page", PAGES, 20_000);
    take_over_east(&cluster[1 - home]);
    far.expect("SET global:job me NX", "OK");

    let mut pool = Pool::of(&cluster, [home, home]);
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let _guard = SetOnDrop(&is_over);
        for client in [far, Client::of(&cluster[home])] {
            scope.spawn(|| decide_globally(client, &is_over));
        }
        wan.heal();
        until(8 * TIMEOUT, "the repair has ended", || {
            pool.view_page("near");
            cluster[home].digest()["keys"] == PAGES + 3
        });
    });
    let forwards = cluster[home]
        .metrics()
        .sum(&["causet_forwards_total", "answered"]);
    assert!(forwards < 1.0, "{forwards} commands went to the far site");
}

#[test]
fn one_broken_link_in_a_site_stops_no_command() {
    let paths = [(0, 1), (0, 2), (1, 2)].map(|(a, b)| (a, b, Path::round_trip_ms(0)));
    let Some(wan) = Wan::new(&paths) else {
        return;
    };
    timeouts::detect_silence();
    let cluster =
        redis::site_of((0..3).map(|it| wan.redis_node(it).settings(&[("redis-site", "east")])));
    let home = redis::await_home(&cluster);
    let [linked, unlinked] = [1, 2].map(|it| (home + it) % 3);
    let mut pool = Pool::of(&cluster, [home, linked]);
    let mut client = Client::of(&cluster[unlinked]);
    client.expect("SET before 1", "OK");
    cluster.await_convergence(TIMEOUT);

    wan.break_path(home, unlinked);
    // The node repeats a read that its home leaves unanswered. A write would be in doubt.
    client.expect("GET before", "1");
    for count in 1..=3 {
        client.expect("INCR count", &count.to_string());
        pool.view_page("linked");
    }

    wan.heal();
    cluster.await_connected();
    cluster.await_convergence(TIMEOUT);
    redis::await_home(&cluster);
    pool.connection().expect("GET count", "3");
    pool.lock("healed");
    client.expect("SET healed other NX", "nil");
}
