//! Seeded histories of Django's logins and cache at two sites, through cuts and heals.
//!
//! A history is one user and one cache key. A cut takes seconds, so all histories share the same
//! cuts, and each draws the steps that fall between them.
//!
//! ```sh
//! CAUSET_SEEDS=1000..1500 cargo test --test system django_histories:: -- --nocapture
//! ```

use std::thread;

use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedMutRandom;
use rand::{RngExt, SeedableRng};
use serde_json::Value;

use super::servers::{Server, Visitor, await_exchange, django_at_each_site, two_sites};
use crate::support::TIMEOUT;

const CUTS: usize = 2;
const THREADS: usize = 4;
/// The stored values are odd multiples of this, so neither a sum of two nor an increment gives one.
const UNIT: u64 = 1_000;

#[derive(Debug)]
struct Login {
    key: String,
    has_ended: bool,
}

#[derive(Debug)]
struct History {
    seed: u64,
    rng: ChaCha8Rng,
    user: Visitor,
    /// The browser has the last of them, unless that one has ended.
    logins: Vec<Login>,
    stored: Vec<u64>,
    increments: u64,
    log: Vec<String>,
}

impl History {
    fn new(seed: u64) -> Self {
        Self {
            seed,
            rng: ChaCha8Rng::seed_from_u64(seed),
            user: Visitor::default(),
            logins: Vec::new(),
            stored: Vec::new(),
            increments: 0,
            log: Vec::new(),
        }
    }

    fn run_phase(&mut self, name: &str, sites: &[Server; 2]) {
        self.log.push(format!("-- {name}"));
        for _ in 0..self.rng.random_range(0..5) {
            for step in [Self::use_login, Self::use_cache] {
                let site = self.rng.random_range(0..2);
                self.log.push(format!("site {site}:"));
                step(self, &sites[site]);
            }
        }
    }

    fn use_login(&mut self, server: &Server) {
        match self.rng.random_range(0..10) {
            0..3 => {
                self.visit(server, "/login_anew");
                self.end_login();
                let key = self.user.cookies["sessionid"].clone();
                self.logins.push(Login {
                    key,
                    has_ended: false,
                });
            }
            3..6 => self.visit(server, &format!("/set?step={}", self.log.len())),
            6..8 => self.visit(server, "/me"),
            8 => {
                self.visit(server, "/logout");
                self.end_login();
            }
            _ => {
                if let Some(login) = self.logins.choose_mut(&mut self.rng) {
                    let target = format!("/revoke?key={}", login.key);
                    Visitor::default().call(server, "POST", &target);
                    login.has_ended = true;
                    self.log.push(target);
                }
            }
        }
    }

    fn visit(&mut self, server: &Server, target: &str) {
        let status = self.user.send(server, "POST", target).status;
        self.log.push(format!(
            "{target} {status} {:?}",
            self.user.cookies.get("sessionid")
        ));
        // Django responds with 400 if a revocation arrives between its load and its save.
        let is_revoked = status == 400 && self.logins.last().is_some_and(|it| it.has_ended);
        assert!(status == 200 || is_revoked, "{}", self.describe());
    }

    fn end_login(&mut self) {
        if let Some(login) = self.logins.last_mut() {
            login.has_ended = true;
        }
    }

    fn use_cache(&mut self, server: &Server) {
        let methods = [
            "set",
            "add",
            "get_or_set",
            "incr",
            "touch",
            "delete",
            "delete",
        ];
        let method = methods[self.rng.random_range(0..methods.len())];
        let argument = match method {
            "incr" | "touch" | "delete" => String::new(),
            _ => {
                let value = UNIT * (2 * self.rng.random_range(0..3) + 1);
                self.stored.push(value);
                format!("/{value}")
            }
        };
        let result = self.call_cache(server, method, &argument);
        self.increments += u64::from(method == "incr" && result.is_u64());
        self.log.push(format!("{method}{argument} {result}"));
    }

    /// The call depends on the user's writes, but does not touch the login.
    fn call_cache(&self, server: &Server, method: &str, argument: &str) -> Value {
        let mut caller = self.user.clone();
        caller.cookies.remove("sessionid");
        caller.call(
            server,
            "POST",
            &format!("/cache?call={method}/{}{argument}", self.seed),
        )
    }

    fn judge(&self, sites: &[Server; 2]) {
        let is_logged_in = |visitor: &Visitor| {
            sites
                .each_ref()
                .map(|it| visitor.clone().call(it, "GET", "/peek") == "ann")
        };
        for login in &self.logins {
            let mut holder = self.user.clone();
            holder
                .cookies
                .insert("sessionid".to_owned(), login.key.clone());
            assert_eq!(
                is_logged_in(&holder),
                [!login.has_ended; 2],
                "{login:?} in {}",
                self.describe()
            );
        }
        let has_login = self.logins.last().is_some_and(|it| !it.has_ended);
        assert_eq!(
            is_logged_in(&self.user),
            [has_login; 2],
            "{}",
            self.describe()
        );

        let [value, other] = sites.each_ref().map(|it| self.call_cache(it, "get", ""));
        let is_explained =
            |it: u64| self.stored.contains(&(it - it % UNIT)) && it % UNIT <= self.increments;
        let is_right = value.is_null() || value.as_u64().is_some_and(is_explained);
        assert!(
            is_right && value == other,
            "{value} and {other} in {}",
            self.describe()
        );
    }

    fn describe(&self) -> String {
        format!("seed {}: {}", self.seed, self.log.join(" "))
    }
}

fn in_parallel(histories: &mut [History], work: impl Fn(&mut History) + Sync) {
    thread::scope(|scope| {
        for share in histories.chunks_mut(histories.len().div_ceil(THREADS)) {
            scope.spawn(|| share.iter_mut().for_each(&work));
        }
    });
}

#[test]
fn after_a_heal_a_login_exists_unless_it_was_ended_and_no_cached_number_is_invented() {
    let seeds = std::env::var("CAUSET_SEEDS").unwrap_or_else(|_| "0..24".to_owned());
    let (first, end) = seeds.split_once("..").expect("CAUSET_SEEDS is FIRST..END");
    let seeds = first.parse().unwrap()..end.parse().unwrap();
    let mut histories: Vec<History> = seeds.map(History::new).collect();
    let (cluster, link) = two_sites();
    let Some(sites) = django_at_each_site(&cluster) else {
        return;
    };
    for _ in 0..CUTS {
        in_parallel(&mut histories, |it| it.run_phase("connected", &sites));
        await_exchange(&sites);
        link.partition();
        cluster.await_separation();
        in_parallel(&mut histories, |it| it.run_phase("cut", &sites));
        link.heal();
        cluster.await_links(TIMEOUT);
        await_exchange(&sites);
        in_parallel(&mut histories, |it| it.judge(&sites));
    }
    let logins = || histories.iter().flat_map(|it| &it.logins);
    let ended = logins().filter(|it| it.has_ended).count();
    println!(
        "{} histories, {} logins, {ended} ended",
        histories.len(),
        logins().count()
    );
}
