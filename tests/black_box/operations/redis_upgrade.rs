//! Under the load of Redis sessions, a sharded cluster goes from an earlier release to this build,
//! back, forward and to level 5. Halfway, it serves all commands of that release.
//! `scripts/upgrade-check` runs these tests.

use std::ffi::{OsStr, OsString};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::{env, io, thread};

use super::rolling_upgrade::replace_program;
use crate::redis::{differential, sites};
use crate::support::directories::format_of;
use crate::support::files::{path_in, temp_dir};
use crate::support::process::causet_at;
use crate::support::redis::{self, Client, Reply, encode, noise};
use crate::support::waiting::{SetOnDrop, pause};
use crate::support::{
    Cluster, Endpoint, TIMEOUT, causet, eventually, limiters, run, slots, timeouts, until,
};

const NODES: usize = 4;
/// The active users of each site. The number shares no factor with the cycles in [`Site::serve`].
const USERS: usize = 11;

/// The commands that add to a count, and read it. The last needs level 5.
const COUNTS: [(&str, &str); 4] = [
    ("INCR views", "GET views"),
    ("HINCRBY global:hits page 1", "HGET global:hits page"),
    (
        "ZINCRBY global:ranking 1 page",
        "ZSCORE global:ranking page",
    ),
    ("HINCRBY hits page 1", "HGET hits page"),
];

/// A web server that stays at one node until that stops, and knows what each session must hold.
struct Site {
    name: usize,
    endpoints: Vec<Endpoint>,
    node: usize,
    client: Option<Client>,
    /// True if that node runs 0.4.0, which refuses commands while it stops.
    is_at_0_4: bool,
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
            is_at_0_4: false,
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

    /// Only the stop of its node makes a command go to the next node.
    fn send(&mut self, command: &[&[u8]]) -> Reply {
        let pipeline = [
            encode(&["CAUSET.AWAIT", &self.token, "15000"]),
            encode(command),
            encode(&["CAUSET.TOKEN"]),
        ];
        let replies = eventually(TIMEOUT, "a node replies", || {
            let mut client = self
                .client
                .take()
                .map_or_else(|| self.connect_to_next(), Ok)?;
            client.send(pipeline.concat())?;
            let replies = [client.receive()?, client.receive()?, client.receive()?];
            let is_stop = |it: &Reply| it.to_string() == "-TRYAGAIN the node is shutting down";
            if self.is_at_0_4 && replies.iter().any(is_stop) {
                return Err(io::ErrorKind::ConnectionAborted.into());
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
        let mut client = Client::open(&self.endpoints[self.node], TIMEOUT)?;
        let info = client.try_call(&["INFO", "server"])?.to_string();
        self.is_at_0_4 = info.contains("causet_version:0.4.");
        Ok(client)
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

/// Returns a short text, binary data, or a text that level 4 compresses.
fn contents(view: usize) -> Vec<u8> {
    let text = format!("user|s:3:\"ada\";view|i:{view};").into_bytes();
    match view % 3 {
        0 => text,
        1 => [text, noise(200)].concat(),
        _ => text.repeat(100),
    }
}

/// Returns the program of the earlier release, if that has `flag`.
fn earlier_release(flag: &str) -> Option<OsString> {
    let earlier = env::var_os("CAUSET_TEST_EARLIER_BINARY").expect("an earlier release");
    let help = run(causet_at(&earlier, &["replica", "--help"])).stdout;
    if !help.contains(flag) {
        println!("skipped: the earlier release has no {flag}");
        return None;
    }
    Some(earlier)
}

/// In sites, the web servers also count their page views.
fn upgrade_downgrade_upgrade_and_raise(on_disk: bool, in_sites: bool) {
    slots::HEAVY.take_slot();
    // The restarts must fail no command with the timeouts that operators have.
    timeouts::use_defaults();
    let Some(earlier) = earlier_release(if in_sites {
        "--redis-site"
    } else {
        "--redis-port"
    }) else {
        return;
    };
    let current = causet(&[]).get_program().to_owned();
    let dir = temp_dir();
    let directory = |node: usize| path_in(&dir, &node.to_string());
    let builders = (0..NODES).map(|node| {
        let data = directory(node);
        let mut settings = vec![("shard-count", "2")];
        settings.extend(on_disk.then_some(("data-dir", data.as_str())));
        if in_sites {
            settings.extend([
                ("redis-site", ["east", "west"][node / 2]),
                ("redis-global", "redis/0/global:"),
            ]);
        }
        redis::node(&settings).program(&earlier)
    });
    let mut cluster = Cluster::spawn(builders.collect());
    cluster.await_connected();
    cluster.await_watermarks();
    let mut sites = [0, 2].map(|name| Site::new(&cluster, name));
    let level = cluster[0].level();

    let views = AtomicUsize::new(0);
    let served = AtomicUsize::new(COUNTS.len() - 1);
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let _guard = SetOnDrop(&is_over);
        let load = scope.spawn(|| {
            while !is_over.load(SeqCst) {
                let view = views.fetch_add(1, SeqCst);
                for site in &mut sites {
                    site.serve(view);
                    if in_sites {
                        site.count(served.load(SeqCst));
                    }
                }
                pause();
            }
        });
        let await_views = |step: &str| {
            let goal = views.load(SeqCst) + 2 * USERS;
            until(4 * TIMEOUT, "each user has viewed more pages", || {
                assert!(!load.is_finished(), "the load has failed at {step}");
                views.load(SeqCst) > goal
            });
        };
        let roll = |cluster: &mut Cluster, program: &OsStr| {
            for node in 0..NODES {
                replace_program(&mut cluster[node], program);
                await_views(&format!("node {node} as {}", program.display()));
            }
        };
        await_views("the start");
        for program in [&current, &earlier, &current] {
            roll(&mut cluster, program);
            cluster.await_level(level);
        }
        cluster[0].cli(&["level", "5"]).expect_code(0);
        cluster.await_level(5);
        served.store(COUNTS.len(), SeqCst);
        await_views("the rise of the level");
        // Each node must read back a mixture of the writes of both levels.
        roll(&mut cluster, &current);
    });

    cluster.await_level(5);
    cluster.await_convergence(TIMEOUT);
    sites.iter_mut().for_each(Site::check_all_at_every_node);
    for (index, (_, read)) in COUNTS.iter().enumerate().filter(|_| in_sites) {
        let sum: usize = sites.iter().map(|it| it.counts[index]).sum();
        for node in cluster.iter() {
            Client::of(node).expect(read, &sum.to_string());
        }
    }
    assert!(!on_disk || (0..NODES).all(|node| format_of(&directory(node)) == 6));
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn no_user_is_logged_out_in_memory() {
    upgrade_downgrade_upgrade_and_raise(false, false);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn no_user_is_logged_out_on_disk() {
    upgrade_downgrade_upgrade_and_raise(true, false);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn two_sites_lose_no_count_and_no_login() {
    upgrade_downgrade_upgrade_and_raise(true, true);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn all_earlier_commands_reply_like_redis_while_one_shard_has_only_earlier_owners() {
    slots::HEAVY.take_slot();
    let Some(earlier) = earlier_release("--redis-port") else {
        return;
    };
    let node = |_| {
        redis::node(differential::SETTINGS)
            .settings(&[("shard-count", "2")])
            .program(&earlier)
    };
    let mut cluster = Cluster::spawn((0..NODES).map(node).collect());
    cluster.await_connected();
    cluster.await_watermarks();
    let names = differential::commands_of(&cluster[1]);
    for owner in [0, 2] {
        replace_program(&mut cluster[owner], causet(&[]).get_program());
    }
    cluster.await_connected();
    // Each of the two forwards half of its commands to the other release.
    for node in [0, 1] {
        differential::compare_at(&cluster[node], 2, &names);
        // The comparison of RESET leaves a key behind.
        Client::of(&cluster[node]).expect("FLUSHALL", "OK");
        cluster.await_convergence(TIMEOUT);
    }
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn a_site_serves_beside_earlier_members_that_own_a_whole_shard() {
    slots::HEAVY.take_slot();
    let Some(earlier) = earlier_release("--redis-port") else {
        return;
    };
    // A release without sites ignores the variable, but would refuse the flag.
    let node = |index: usize| {
        let site = index
            .is_multiple_of(2)
            .then_some(("CAUSET_REDIS_SITE", "east"));
        redis::node(differential::SETTINGS)
            .settings(&[("shard-count", "2")])
            .variables(site.as_slice())
            .program(&earlier)
    };
    let mut cluster = Cluster::spawn((0..NODES).map(node).collect());
    cluster.await_connected();
    cluster.await_watermarks();
    let names = differential::commands_of(&cluster[1]);
    let mut site = Site::new(&cluster, 0);
    for owner in [0, 2] {
        replace_program(&mut cluster[owner], causet(&[]).get_program());
        for view in 0..2 * USERS {
            site.client = None;
            site.serve(view);
        }
    }
    cluster.await_connected();
    site.check_all_at_every_node();
    assert_eq!(redis::await_home_among(&cluster, &[0, 2], "site"), 0);
    Client::of(&cluster[2]).expect("FLUSHALL", "OK");
    differential::compare_at(&cluster[2], 2, &names);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn a_site_of_both_releases_replies_like_redis_with_either_as_its_home() {
    slots::HEAVY.take_slot();
    let Some(earlier) = earlier_release("--redis-site") else {
        return;
    };
    let programs = [earlier, causet(&[]).get_program().to_owned()];
    let mut cluster = redis::site_of(
        programs
            .iter()
            .map(|it| redis::site_node("east", &[]).program(it)),
    );
    for (home, other) in [(0, 1), (1, 0)] {
        replace_program(&mut cluster[other], &programs[other]);
        for protocol in [2, 3] {
            assert_eq!(redis::await_home(&cluster), home);
            differential::compare_relayed(&cluster, protocol);
        }
    }
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn transactions_and_scripts_run_through_an_upgrade_and_a_downgrade() {
    slots::HEAVY.take_slot();
    let Some(earlier) = earlier_release("--redis-site") else {
        return;
    };
    let current = causet(&[]).get_program().to_owned();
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
    let endpoints: Vec<_> = cluster.iter().map(redis::endpoint).collect();
    for (round, program) in [&current, &earlier, &current].into_iter().enumerate() {
        let errors = limiters::during(&endpoints, round, || {
            (0..NODES).for_each(|it| replace_program(&mut cluster[it], program));
        });
        assert_eq!(errors, [], "on the way to {}", program.display());
    }
    cluster.await_convergence(TIMEOUT);
    limiters::assert_ttls(&mut Client::of(&cluster[0]));
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn a_mixed_site_converges_after_a_script_of_200_000_writes_and_keeps_its_links() {
    slots::HEAVY.take_slot();
    timeouts::use_defaults();
    // Releases before 0.6.0 lack this flag, and end such a script.
    let Some(earlier) = earlier_release("--redis-home") else {
        return;
    };
    let node = || redis::site_node("east", &[]);
    let mut cluster = redis::site_of([node(), node().program(&earlier), node()]);
    for home in [0, 1] {
        sites::move_home_to(&mut cluster, home);
        sites::long_scripts::converge_after_a_script(&cluster, 200_000);
    }
}
