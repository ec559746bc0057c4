//! The configuration in `docs/guides/redis-production.md`.

use crate::support::files::{path_in, temp_dir};
use crate::support::redis::{self, Client};
use crate::support::{Cluster, Credentials, TIMEOUT, until};

const GUIDE: &str = include_str!("../../../docs/guides/redis-production.md");

/// Returns the guide's variables, apart from those that name a machine's addresses and files.
fn shared_variables() -> Vec<(&'static str, &'static str)> {
    let (_, block) = GUIDE.split_once("```ini\n").unwrap();
    let lines = block.lines().take_while(|it| *it != "```").skip(3);
    let is_shared = |(name, value): &(&str, &str)| {
        !["VIEW", "CAUSET_REDIS_PORT"].contains(name) && !value.starts_with('/')
    };
    let variables = lines.filter_map(|it| it.split_once('='));
    variables.filter(is_shared).collect()
}

#[test]
fn the_guides_nodes_serve_sessions_a_cache_locks_and_jobs_without_a_warning() {
    let dir = temp_dir();
    let credentials = Credentials::new();
    let command = GUIDE.lines().find(|it| it.contains("token add shop"));
    let words = command.unwrap().split(' ').take_while(|it| *it != ">");
    let grants: Vec<_> = words.skip_while(|it| *it != "--read").collect();
    let token = credentials.add_token("shop", &grants);
    let nodes = ["east", "west"].map(|site| {
        redis::site_node(site, &credentials.settings())
            .settings(&[("zone", site), ("data-dir", &path_in(&dir, site))])
            .variables(&shared_variables())
    });
    let cluster = Cluster::spawn(nodes.into());
    cluster.await_connected();
    cluster.await_highest_level();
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
