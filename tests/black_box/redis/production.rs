//! The configuration that `docs/guides/redis-production.md` has `causet init` write.

use std::fs;

use crate::support::files::{path_in, temp_dir};
use crate::support::redis::{self, Client};
use crate::support::{Cluster, Credentials, TIMEOUT, causet, run, until};

const GUIDE: &str = include_str!("../../../docs/guides/redis-production.md");

#[test]
fn the_guides_nodes_serve_sessions_a_cache_locks_and_jobs_without_a_warning() {
    let dir = temp_dir();
    for start in ["causet init", "causet token add"] {
        let line = GUIDE.lines().find(|it| it.starts_with(start)).unwrap();
        let words = line.split(' ').skip(1).take_while(|it| *it != ">");
        let mut command = causet(&words.collect::<Vec<_>>());
        command.current_dir(dir.path());
        run(command).expect_code(0);
    }
    // The test has its own addresses and certificate.
    let config = path_in(&dir, "causet.toml");
    let text = fs::read_to_string(&config).unwrap();
    let is_of_guide = |line: &&str| {
        ["[regions]", "east =", "west =", "credentials ="]
            .iter()
            .all(|it| !line.starts_with(it))
    };
    fs::write(
        &config,
        text.lines()
            .filter(is_of_guide)
            .collect::<Vec<_>>()
            .join("\n"),
    )
    .unwrap();
    let credentials = Credentials::new();
    let tokens = [
        credentials.tokens_file(),
        &path_in(&dir, "credentials/tokens"),
    ]
    .map(fs::read_to_string);
    let [own, written] = tokens.map(Result::unwrap);
    let application = written.lines().find(|it| it.starts_with("app:")).unwrap();
    fs::write(credentials.tokens_file(), format!("{own}{application}\n")).unwrap();
    let token = fs::read_to_string(dir.path().join("app.token")).unwrap();
    let token = token.trim();
    let nodes = ["east", "west"].map(|site| {
        redis::site_node(site, &credentials.settings())
            .settings(&[("zone", site), ("data-dir", &path_in(&dir, site))])
            .variables(&[("CAUSET_CONFIG", &config)])
    });
    let cluster = Cluster::spawn(nodes.into());
    cluster.await_connected();
    let client = |node: usize, database| {
        let endpoint = redis::endpoint(&cluster[node]).without_token();
        let mut client = Client::open(&endpoint, TIMEOUT).unwrap();
        client.expect(&format!("AUTH default {token}"), "OK");
        client.select(database)
    };

    client(0, 0).expect("SETEX session 900 ann", "OK");
    until(TIMEOUT, "west has the session", || {
        client(1, 0).call("GET session").to_string() == "ann"
    });
    until(TIMEOUT, "east has the lock", || {
        client(0, 0).call("SET global:lock a NX").to_string() == "OK"
    });
    client(1, 0).expect("SET global:lock b NX", "nil");
    client(1, 1).expect(
        "CONFIG GET maxmemory-policy",
        "[maxmemory-policy allkeys-lru]",
    );
    client(1, 3).expect_all(&[("RPUSH jobs a", "1"), ("BLPOP jobs 0", "[jobs a]")]);
    client(0, 0).expect_all(&[("EVAL return(1) 0", "1"), ("PUBLISH news a", "0")]);
    for node in cluster.iter() {
        assert!(!node.log().contains("WARN"), "{}", node.log());
    }
}
