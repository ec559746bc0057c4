//! Under the load of Redis clients, a sharded cluster goes most of the way from the earlier release
//! to this build, back, and forward. An upgraded node refuses commands while its region has a node
//! of the earlier release, so the clients then go on to the next node, as behind a load balancer.
//! `scripts/upgrade-check` runs these tests.

use std::ffi::OsStr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::{io, thread};

use super::earlier_release::{
    await_finished_upgrade, await_level, current, earlier, forward_back_and_forward,
    replace_redis_program,
};
use super::reshard_data::reshard;
use super::rolling_upgrade::{finish_verify, start_verify};
use super::startup::start_with_early_restart;
use crate::redis::differential;
use crate::support::directories::format_of;
use crate::support::files::{TempDir, path_in, temp_dir};
use crate::support::library_load::{Load, sessions};
use crate::support::redis::{self, Client, Reply, encode, noise};
use crate::support::waiting::{SetOnDrop, pause};
use crate::support::{
    Cluster, Credentials, Endpoint, Replica, ReplicaBuilder, TIMEOUT, eventually, http, limiters,
    slots, timeouts, until,
};

const NODES: usize = 4;
/// The active users of each site. The number shares no factor with the cycles in [`Site::serve`].
const USERS: usize = 11;

/// The commands that add to a count, and read it. At level 3, 0.7.0 has only the first.
const COUNTS: [(&str, &str); 4] = [
    ("INCR views", "GET views"),
    ("HINCRBY visits page 1", "HGET visits page"),
    ("ZINCRBY ranking 1 page", "ZSCORE ranking page"),
    ("HINCRBY hits page 1", "HGET hits page"),
];

/// A web server that stays at one node while that serves, and knows what each session must hold.
struct Site {
    name: usize,
    endpoints: Vec<Endpoint>,
    node: usize,
    client: Option<Client>,
    /// The causal metadata, which makes the next node wait for this site's writes.
    token: String,
    /// Each session so far, by its number. `None` follows a logout.
    sessions: Vec<Option<Vec<u8>>>,
    /// The number of each user's session.
    active: Vec<usize>,
    /// The acknowledged increments, for each of [`COUNTS`].
    counts: [usize; COUNTS.len()],
}

impl Site {
    fn new(cluster: &Cluster, name: usize) -> Self {
        let mut site = Self {
            name,
            endpoints: cluster.iter().map(redis::endpoint).collect(),
            node: name,
            client: None,
            token: Client::of(&cluster[name]).call("CAUSET.TOKEN").to_string(),
            sessions: Vec::new(),
            active: Vec::new(),
            counts: [0; COUNTS.len()],
        };
        site.active = (0..USERS).map(|user| site.log_in(user)).collect();
        site
    }

    /// Runs a command on a session.
    fn call(&mut self, command: &str, session: usize, rest: &[&[u8]]) -> Reply {
        let key = format!("session:{}:{session}", self.name);
        self.send(&[&[command.as_bytes(), key.as_bytes()], rest].concat())
    }

    /// Adds to the first `served` of [`COUNTS`].
    fn count(&mut self, served: usize) {
        for (index, (increment, _)) in COUNTS[..served].iter().enumerate() {
            self.send(&increment.split(' ').map(str::as_bytes).collect::<Vec<_>>());
            self.counts[index] += 1;
        }
    }

    /// Only the stop of its node, or a TRYAGAIN, makes a command go to the next node.
    fn send(&mut self, command: &[&[u8]]) -> Reply {
        let pipeline = [
            encode(&["CAUSET.AWAIT", &self.token, "15000"]),
            encode(command),
            encode(&["CAUSET.TOKEN"]),
        ];
        let replies = eventually(4 * TIMEOUT, "a node replies", || {
            let mut client = self
                .client
                .take()
                .map_or_else(|| self.connect_to_next(), Ok)?;
            client.send(pipeline.concat())?;
            let replies = [client.receive()?, client.receive()?, client.receive()?];
            if replies[1].code() == Some("TRYAGAIN") {
                return Err(io::Error::other(replies[1].to_string()));
            }
            self.client = Some(client);
            io::Result::Ok(replies)
        });
        assert!(
            replies.iter().all(|it| it.code().is_none()),
            "{}: {replies:?}",
            command[..2].join(&b' ').escape_ascii()
        );
        let [_, reply, token] = replies;
        self.token = token.to_string();
        reply
    }

    fn connect_to_next(&mut self) -> io::Result<Client> {
        self.node = (self.node + 1) % NODES;
        Client::open(&self.endpoints[self.node], TIMEOUT)
    }

    fn log_in(&mut self, view: usize) -> usize {
        let session = self.sessions.len();
        self.sessions.push(None);
        self.save(session, contents(view));
        session
    }

    fn save(&mut self, session: usize, bytes: Vec<u8>) {
        if session.is_multiple_of(4) {
            self.call("SET", session, &[&bytes]);
            self.call("EXPIRE", session, &[b"9000"]);
        } else {
            self.call("SETEX", session, &[b"9000", &bytes]);
        }
        self.sessions[session] = Some(bytes);
    }

    fn check(&mut self, session: usize) {
        let expected = self.sessions[session].clone();
        let expected = expected.map_or(Reply::Null(b'$'), |it| Reply::Scalar(b'$', it));
        assert_eq!(
            self.call("GET", session, &[]),
            expected,
            "session {session}"
        );
    }

    /// Serves one page view. Some users log out, and some leave their session idle for good.
    fn serve(&mut self, view: usize) {
        let user = view % USERS;
        let session = self.active[user];
        self.check(session);
        match view % 20 {
            0 => {
                self.call("DEL", session, &[]);
                self.sessions[session] = None;
                self.active[user] = self.log_in(view);
            }
            1 => self.active[user] = self.log_in(view),
            2..6 => assert_eq!(self.call("EXPIRE", session, &[b"9000"]).number(), Some(1)),
            6..10 => self.save(session, self.sessions[session].clone().unwrap()),
            _ => self.save(session, contents(view)),
        }
    }

    fn check_all_at_every_node(&mut self) {
        for _ in 0..NODES {
            self.client = None;
            (0..self.sessions.len()).for_each(|session| self.check(session));
        }
    }
}

/// Returns a short text, binary data, or a text that the port compresses.
fn contents(view: usize) -> Vec<u8> {
    let text = format!("user|s:3:\"ada\";view|i:{view};").into_bytes();
    match view % 3 {
        0 => text,
        1 => [text, noise(200)].concat(),
        _ => text.repeat(100),
    }
}

/// The web servers of both sites, while they serve page views.
struct Traffic<'a> {
    views: &'a AtomicUsize,
    /// The number of [`COUNTS`] to which each page view adds.
    counts: &'a AtomicUsize,
    servers: thread::ScopedJoinHandle<'a, ()>,
}

impl Traffic<'_> {
    fn await_views(&self, step: &str) {
        let goal = self.views.load(SeqCst) + 2 * USERS;
        until(4 * TIMEOUT, "each user has viewed more pages", || {
            assert!(!self.servers.is_finished(), "the load has failed at {step}");
            self.views.load(SeqCst) > goal
        });
    }

    fn replace_program(&self, cluster: &mut Cluster, node: usize, program: &OsStr) {
        replace_redis_program(cluster, node, program);
        self.await_views(&format!("node {node} as {}", program.display()));
    }
}

/// Runs `steps` under traffic that adds to the first `counts` of [`COUNTS`]. Every node must then
/// have all sessions and counts.
fn under_traffic(cluster: &mut Cluster, counts: usize, steps: impl FnOnce(&mut Cluster, &Traffic)) {
    let mut sites = [0, 2].map(|name| Site::new(cluster, name));
    let views = &AtomicUsize::new(0);
    let counts = &AtomicUsize::new(counts);
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let _guard = SetOnDrop(&is_over);
        let servers = scope.spawn(|| {
            while !is_over.load(SeqCst) {
                let view = views.fetch_add(1, SeqCst);
                for site in &mut sites {
                    site.serve(view);
                    site.count(counts.load(SeqCst));
                }
                pause();
            }
        });
        let traffic = Traffic {
            views,
            counts,
            servers,
        };
        traffic.await_views("the start");
        steps(cluster, &traffic);
    });

    cluster.await_convergence(TIMEOUT);
    sites.iter_mut().for_each(Site::check_all_at_every_node);
    for (index, (_, read)) in COUNTS[..counts.load(SeqCst)].iter().enumerate() {
        let sum: usize = sites.iter().map(|it| it.counts[index]).sum();
        for node in cluster.iter() {
            Client::of(node).expect(read, &sum.to_string());
        }
    }
}

/// Prepares the nodes of the earlier release. In sites, east has its queues in database 2.
fn earlier_nodes(shards: &str, dir: Option<&TempDir>, in_sites: bool) -> Vec<ReplicaBuilder> {
    slots::HEAVY.take_slot();
    // The restarts must fail no command with the timeouts that operators have.
    timeouts::use_defaults();
    let builder = |node: usize| {
        let data = dir.map(|it| path_in(it, &node.to_string()));
        let mut settings = vec![("shard-count", shards)];
        settings.extend(data.as_deref().map(|it| ("data-dir", it)));
        if in_sites {
            settings.extend([
                ("redis-site", ["east", "west"][node / 2]),
                ("redis-home", "east=redis/2/"),
            ]);
        }
        // The earlier release would refuse this setting as a flag.
        let global_site = in_sites.then_some(("CAUSET_REDIS_GLOBAL_SITE", "east"));
        redis::node(&settings)
            .variables(global_site.as_slice())
            .program(&earlier())
    };
    let nodes = (0..NODES).map(builder);
    if in_sites {
        nodes.collect()
    } else {
        redis::in_own_regions(nodes)
    }
}

fn formats(dir: &TempDir) -> [u32; NODES] {
    std::array::from_fn(|node| format_of(&path_in(dir, &node.to_string())))
}

fn await_format_7(dir: &TempDir) {
    until(TIMEOUT, "all directories have format 7", || {
        formats(dir) == [7; NODES]
    });
}

/// In sites, the web servers also count their page views.
fn upgrade_downgrade_and_upgrade(on_disk: bool, in_sites: bool) {
    let dir = on_disk.then(temp_dir);
    let mut cluster = Cluster::spawn(earlier_nodes("2", dir.as_ref(), in_sites));
    cluster.await_connected();
    cluster.await_watermarks();
    await_level(&cluster, 5);
    let counts = if in_sites { COUNTS.len() } else { 0 };
    under_traffic(&mut cluster, counts, |cluster, traffic| {
        for (node, program) in forward_back_and_forward(NODES) {
            assert!(dir.iter().all(|it| formats(it) == [6; NODES]));
            traffic.replace_program(cluster, node, &program);
        }
    });
    await_finished_upgrade(&cluster);
    dir.iter().for_each(await_format_7);
}

/// Asserts that every node serves commands that 0.7.0 refuses below level 5.
fn assert_serves_level_5(cluster: &Cluster, in_sites: bool) {
    for node in cluster.iter() {
        let mut client = Client::of(node);
        let key = format!("new:{}", node.name());
        client.expect_all(&[
            (format!("HINCRBYFLOAT {key}:hash f 1.5"), "1.5"),
            (format!("ZINCRBY {key}:scores 2 m"), "2"),
            (format!("LPUSH {key}:list a"), "1"),
            (format!("DEL {key}:hash {key}:scores {key}:list"), "3"),
        ]);
        if in_sites {
            client
                .select(2)
                .expect_all(&[("LPUSH queue job", "1"), ("BRPOP queue 1", "[queue job]")]);
        }
    }
}

/// HTTP clients and `causet verify` are at work too.
fn upgrade_from_level_3(in_sites: bool) {
    let dir = temp_dir();
    // This start leaves 0.7.0 at level 3. The first node can only serve alone in a single shard.
    let mut cluster = start_with_early_restart(earlier_nodes("1", Some(&dir), in_sites));
    reshard(&cluster[0], 2).expect_status(200);
    cluster.await_watermarks();
    await_level(&cluster, 3);
    let mut client = Client::of(&cluster[0]);
    client.expect("LPUSH list a", "-UNSUPPORTED");
    client.run_all([
        "HSET old:hash f 1 g 2",
        "SADD old:set a b",
        "INCRBY old:count 7",
    ]);

    let credentials = Credentials::new();
    let mut load = Load::start(sessions(&cluster, &credentials));
    // A conditional write may conflict with its own first attempt at an owner that is stopping.
    load.set_conditional_writes(false);
    let verify = start_verify(&cluster);
    under_traffic(&mut cluster, usize::from(in_sites), |cluster, traffic| {
        await_level(cluster, 3);
        assert_eq!(formats(&dir), [4; NODES]);
        for node in 0..NODES {
            traffic.replace_program(cluster, node, &current());
            await_level(cluster, 5);
            if node < NODES - 1 {
                until(TIMEOUT, "all directories have format 6", || {
                    formats(&dir) == [6; NODES]
                });
            }
            if in_sites {
                traffic.counts.store(COUNTS.len(), SeqCst);
            }
            load.check(&format!("the upgrade of node {node}"));
        }
        await_format_7(&dir);
        assert_serves_level_5(cluster, in_sites);
        finish_verify(verify);
        load.finish(&sessions(cluster, &credentials));
    });

    Client::of(&cluster[1]).run_all([
        "HINCRBY old:hash f 2",
        "SREM old:set a",
        "INCRBYFLOAT old:count 0.5",
    ]);
    cluster.await_convergence(TIMEOUT);
    for node in cluster.iter() {
        Client::of(node).expect_all(&[
            ("HGETALL old:hash", "[f 3 g 2]"),
            ("SMEMBERS old:set", "[b]"),
            ("GET old:count", "7.5"),
        ]);
        assert!(
            node.metrics()
                .sum(&["causet_peer_messages_malformed_total"])
                < 1.0
        );
    }
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn a_cluster_at_level_3_rises_with_its_first_upgraded_node_and_loses_nothing() {
    upgrade_from_level_3(false);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn two_sites_at_level_3_rise_with_their_first_upgraded_node_and_lose_nothing() {
    upgrade_from_level_3(true);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn no_user_is_logged_out_in_memory() {
    upgrade_downgrade_and_upgrade(false, false);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn no_user_is_logged_out_on_disk() {
    upgrade_downgrade_and_upgrade(true, false);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn two_sites_lose_no_count_and_no_login() {
    upgrade_downgrade_and_upgrade(true, true);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn an_earlier_node_replies_like_redis_while_one_shard_has_only_upgraded_owners() {
    slots::HEAVY.take_slot();
    let earlier = earlier();
    let node = |_| {
        redis::node(differential::SETTINGS)
            .settings(&[("shard-count", "2")])
            .program(&earlier)
    };
    let mut cluster = Cluster::spawn(redis::in_own_regions((0..NODES).map(node)));
    cluster.await_connected();
    cluster.await_watermarks();
    await_level(&cluster, 5);
    let names = differential::commands_of(&cluster[1]);
    for owner in [0, 2] {
        replace_redis_program(&mut cluster, owner, &current());
    }
    differential::compare_at(&cluster[1], 2, &names);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn a_site_serves_beside_earlier_members_that_own_a_whole_shard() {
    slots::HEAVY.take_slot();
    let earlier = earlier();
    let node = |index: usize| {
        let site = index.is_multiple_of(2).then_some(("redis-site", "east"));
        redis::node(differential::SETTINGS)
            .settings(&[("shard-count", "2")])
            .settings(site.as_slice())
            .program(&earlier)
    };
    let mut cluster = Cluster::spawn((0..NODES).map(node).collect());
    cluster.await_connected();
    cluster.await_watermarks();
    await_level(&cluster, 5);
    let names = differential::commands_of_several_regions(&cluster[1]);
    let mut site = Site::new(&cluster, 0);
    for owner in [0, 2] {
        replace_redis_program(&mut cluster, owner, &current());
        for view in 0..2 * USERS {
            site.client = None;
            site.serve(view);
        }
    }
    cluster.await_connected();
    site.check_all_at_every_node();
    redis::await_home_among(&cluster, &[0, 2], "site");
    Client::of(&cluster[2]).expect("FLUSHALL", "OK");
    differential::compare_at(&cluster[2], 2, &names);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn a_region_never_has_two_homes_and_loses_no_acknowledged_write() {
    slots::HEAVY.take_slot();
    timeouts::use_defaults();
    let dir = temp_dir();
    let node = |index: usize| {
        let data = path_in(&dir, &index.to_string());
        redis::site_node("east", &[("data-dir", &data)]).program(&earlier())
    };
    let mut cluster = redis::site_of((0..NODES).map(node));
    await_level(&cluster, 5);
    let endpoints: Vec<_> = cluster.iter().map(redis::endpoint).collect();
    let acknowledged = AtomicUsize::new(0);
    let is_over = AtomicBool::new(false);
    let mut numbers: Vec<i64> = thread::scope(|scope| {
        let guard = SetOnDrop(&is_over);
        let count = |endpoint| count_at(endpoint, &acknowledged, &is_over);
        let clients: Vec<_> = endpoints
            .iter()
            .map(|it| scope.spawn(move || count(it)))
            .collect();
        for (node, program) in forward_back_and_forward(NODES) {
            replace_redis_program(&mut cluster, node, &program);
            if program == current() && node < NODES - 1 {
                await_refusal(&cluster[node]);
            }
            let goal = acknowledged.load(SeqCst) + 50;
            until(4 * TIMEOUT, "the region counts", || {
                acknowledged.load(SeqCst) > goal
            });
        }
        drop(guard);
        clients
            .into_iter()
            .flat_map(|it| it.join().unwrap())
            .collect()
    });

    numbers.sort_unstable();
    let repeated: Vec<_> = numbers.array_windows().filter(|[a, b]| a == b).collect();
    assert!(repeated.is_empty(), "repeated numbers: {repeated:?}");
    await_finished_upgrade(&cluster);
    await_format_7(&dir);
    for node in cluster.iter() {
        http::await_status(node.endpoint(), "/ready?linked", 200);
        assert!(Client::of(node).call("INCR n").number() > numbers.last().copied());
    }
}

/// Increments a counter at one node until `is_over`. Returns the numbers that it got.
fn count_at(endpoint: &Endpoint, acknowledged: &AtomicUsize, is_over: &AtomicBool) -> Vec<i64> {
    let mut numbers = Vec::new();
    let mut client: Option<Client> = None;
    while !is_over.load(SeqCst) {
        match client.as_mut().map(|it| it.try_call(&["INCR", "n"])) {
            Some(Ok(reply)) => {
                numbers.extend(reply.number());
                acknowledged.fetch_add(reply.number().is_some().into(), SeqCst);
            }
            _ => client = Client::open(endpoint, TIMEOUT).ok(),
        }
        pause();
    }
    numbers
}

/// Waits until an upgraded node says that it refuses data commands because of 0.7.0.
#[track_caller]
fn await_refusal(node: &Replica) {
    eventually(TIMEOUT, "the node names 0.7.0", || {
        let reply = Client::of(node).call("GET n");
        assert_eq!(reply.code(), Some("TRYAGAIN"), "{reply}");
        reply.to_string().contains("0.7.0").ok_or(reply)
    });
    node.fetch("/ready?linked").expect_status(503);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn transactions_and_scripts_run_through_an_upgrade_and_a_downgrade() {
    slots::HEAVY.take_slot();
    let earlier = earlier();
    let dir = temp_dir();
    let node = |index: usize| {
        redis::site_node(
            "east",
            &[
                ("shard-count", "2"),
                ("data-dir", &path_in(&dir, &index.to_string())),
            ],
        )
        .program(&earlier)
    };
    let mut cluster = redis::site_of((0..NODES).map(node));
    await_level(&cluster, 5);
    let endpoints: Vec<_> = cluster.iter().map(redis::endpoint).collect();
    let mut errors = limiters::during(&endpoints, 0, || {
        for (node, program) in forward_back_and_forward(NODES) {
            replace_redis_program(&mut cluster, node, &program);
        }
    });
    errors.retain(|it| !matches!(it.code(), Some("TRYAGAIN" | "EXECABORT")));
    assert_eq!(errors, []);
    cluster.await_convergence(TIMEOUT);
    limiters::assert_ttls(&mut Client::of(&cluster[0]));
}
