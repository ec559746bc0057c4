//! Real libraries use the Redis port at two sites, through a cut.
//!
//! Each site's driver reads lines `HOST:PORT VERB ARGUMENT`, and prints one line for each.
//! It keeps sessions for an hour in database 0, its cache in 1, and its counters in 2.
//! `scripts/redis-libraries` also runs the ignored tests.

mod locked_sessions;
mod sentinel;
mod tls_requests;

use std::process::Command;
use std::time::Duration;

use crate::support::files::{path_in, temp_dir};
use crate::support::process::run_with_input;
use crate::support::python::web_python;
use crate::support::redis::{self, TwoSites};
use crate::support::{Process, tools};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/system/redis");

struct Application<D> {
    sites: TwoSites,
    driver: D,
}

impl<D: Fn() -> Command> Application<D> {
    #[track_caller]
    fn run(&self, site: usize, steps: &[&str]) -> Vec<String> {
        let address = redis::endpoint(&self.sites.cluster[site]).address;
        let lines = steps
            .iter()
            .map(|step| format!("{address} {step}\n"))
            .collect::<Vec<_>>();
        let output = run_with_input((self.driver)(), &lines.concat()).expect_code(0);
        output.stdout.lines().map(str::to_owned).collect()
    }
}

fn check(driver: impl Fn() -> Command) {
    let app = Application {
        sites: TwoSites::start(),
        driver,
    };
    let [mut east, _] = app.sites.clients(0);
    let staying = format!("visit {}", app.run(0, &["login ada", "set kept"])[0]);
    let key = east.call("KEYS *").items()[0].to_string();
    east.expect(&format!("EXPIRE {key} 600"), "1");
    let cookie = app.run(0, &["login bob"]).remove(0);
    let leaving = format!("visit {cookie}");

    app.sites.cut();
    assert_eq!(
        app.run(1, &["set page", "count hits", "count hits"]),
        ["ok", "1", "2"]
    );
    let logout = format!("logout {cookie}");
    assert_eq!(
        app.run(0, &[&logout, "delete page", "count hits"]),
        ["ok", "ok", "1"]
    );
    assert_eq!(app.run(1, &[&leaving, &staying]), ["bob", "ada"]);

    app.sites.heal();
    assert!(
        east.call(&format!("TTL {key}")).number() > Some(600),
        "the login has not slid"
    );
    for site in 0..2 {
        let results = app.run(site, &[&staying, &leaving, "get kept", "get page"]);
        assert_eq!(results, ["ada", "none", "cached", "none"]);
    }
    let refused = app.sites.cluster[0]
        .metrics()
        .sum(&["causet_redis_refused_timestamp_seconds"]);
    assert!(refused < 1.0, "ordinary use makes the status warn");
    assert_eq!(app.run(0, &["count hits"]), ["4"]);
    assert_eq!(app.run(0, &["lock job"; 2]), ["granted", "held"]);
}

fn with_file(mut command: Command, file: &str) -> Command {
    command.arg(format!("{FOLDER}/{file}"));
    command
}

#[test]
fn flask_session_and_djangos_redis_cache() {
    if web_python().is_some() {
        check(|| with_file(web_python().unwrap(), "python_site.py"));
    }
}

#[test]
fn phps_session_handler_and_phpredis() {
    if tools::require_program("php", &["--ri", "redis"]).is_some() {
        check(|| with_file(Command::new("php"), "site.php"));
    }
}

#[test]
#[ignore = "needs the packages of scripts/redis-libraries"]
fn redis_rack_and_rails_cache() {
    check(|| with_file(Command::new("/usr/bin/ruby"), "site.rb"));
}

#[test]
#[ignore = "needs the packages of scripts/redis-libraries"]
fn node_redis() {
    check(|| {
        let mut node = Command::new("node");
        node.env("NODE_PATH", "/usr/share/nodejs");
        with_file(node, "site.mjs")
    });
}

#[test]
#[ignore = "needs the packages of scripts/redis-libraries"]
fn redistore_and_redigo() {
    let dir = temp_dir();
    let program = path_in(&dir, "site");
    let mut go = Command::new("/usr/bin/go");
    go.args(["build", "-o", &program])
        .env("GO111MODULE", "off")
        .env("GOPATH", "/usr/share/gocode");
    Process::spawn(with_file(go, "site.go"))
        .finish_within(Duration::from_secs(300))
        .expect_code(0);
    check(|| Command::new(&program));
}
