//! Two containers of 1 GiB take a large hash from its first field to its deletion.
//!
//! No link may break. A run of a chosen size has the default timeouts; the short run shares its
//! machine with other tests, and has longer ones. The longest step of each phase is only printed.
//!
//! ```sh
//! CAUSET_CONTAINER_FIELDS=1000000 cargo test --test system containers::large_hash:: -- --nocapture
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::cluster::{A, B, ContainerCluster, await_check};
use super::{docker, number_from};
use crate::support::metrics::Metrics;
use crate::support::redis::Client;
use crate::support::timeouts;
use crate::support::waiting::now;

const OPTIONS: [&str; 6] = [
    "--memory=1g",
    "--memory-swap=1g",
    "--volume=/data",
    "--env=CAUSET_DATA_DIR=/data",
    "--env=CAUSET_REDIS_PORT=6379",
    // The hash of the default size must not fit into one PUT either.
    "--env=CAUSET_BODY_MAX_BYTES=1048576",
];
const FIELDS_DEFAULT: u32 = 60_000;
const FIELDS_AT_ONCE: u32 = 500;
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);
const BACKUP: &str = "/tmp/backup.jsonl";

/// The cumulative buckets of one node's steps: for each actor, the bounds with their counts.
#[derive(Default)]
struct StepCounts(BTreeMap<String, Vec<(f64, u64)>>);

impl StepCounts {
    fn parse(metrics: &str) -> Self {
        let mut actors = BTreeMap::<_, Vec<_>>::new();
        for line in metrics.lines() {
            let words: Vec<&str> = line.split(['"', ' ']).collect();
            if let [
                "causet_actor_step_seconds_bucket{actor=",
                actor,
                _,
                bound,
                _,
                count,
            ] = words[..]
            {
                let bucket = (bound.parse().unwrap(), count.parse().unwrap());
                actors.entry(actor.to_owned()).or_default().push(bucket);
            }
        }
        Self(actors)
    }

    /// Returns the bound of the highest bucket that has grown, in seconds, and its actor.
    fn longest_since(&self, earlier: &Self) -> (f64, &str) {
        let longest = self.0.iter().map(|(actor, buckets)| {
            let added = |at: usize| buckets[at].1 - earlier.0.get(actor).map_or(0, |it| it[at].1);
            let last = buckets.len() - 1;
            let highest = (0..last).find(|&at| added(at) == added(last));
            (buckets[highest.unwrap_or(last)].0, actor.as_str())
        });
        let longest = longest.max_by(|a, b| a.0.total_cmp(&b.0));
        longest.expect("the node measures its steps")
    }
}

/// The counters of a node at the end of the previous phase.
#[derive(Default)]
struct Baseline {
    steps: StepCounts,
    link_breaks: f64,
}

struct Scenario {
    cluster: ContainerCluster,
    fields: u32,
    baselines: [Baseline; 2],
    printed_warnings: BTreeSet<String>,
    /// Checked last, so that a failed run has the figures of all phases too.
    broken_links: Vec<String>,
}

impl Scenario {
    fn phase(&mut self, name: &str, action: impl FnOnce(&mut Self)) {
        let start = now();
        action(self);
        println!("{name}: {:.1?}", now() - start);
        for node in self.cluster.all() {
            self.cluster.assert_alive(&[node]);
            let metrics = self.cluster.fetch(node, "/metrics");
            let steps = StepCounts::parse(metrics.text());
            let (seconds, actor) = steps.longest_since(&self.baselines[node].steps);
            let ms = seconds * 1e3;
            println!("  longest step of replica {node}: at most {ms} ms ({actor})");
            for line in docker::logs(&self.cluster.container(node)).lines() {
                if line.contains("longest step") && self.printed_warnings.insert(line.to_owned()) {
                    println!("    {line}");
                }
            }
            let link_breaks = Metrics::parse(metrics.text()).sum(&["causet_link_breaks"]);
            if link_breaks > self.baselines[node].link_breaks {
                self.broken_links.push(format!("{name}: replica {node}"));
            }
            self.baselines[node] = Baseline { steps, link_breaks };
        }
    }

    fn client(&self, node: usize) -> Client {
        Client::open(&self.cluster.redis_port(node), REPLY_TIMEOUT).unwrap()
    }

    fn fill(&self) {
        let mut client = self.client(A);
        for first in (0..self.fields).step_by(FIELDS_AT_ONCE as usize) {
            let numbers = first..self.fields.min(first + FIELDS_AT_ONCE);
            let pairs: Vec<String> = numbers.map(|it| format!("field:{it} value:{it}")).collect();
            client.expect(
                &format!("HSET large {}", pairs.join(" ")),
                &pairs.len().to_string(),
            );
        }
        client.expect("EXPIRE large 9000", "1");
    }

    /// Checks that the node has every field with its value, and the deadline.
    fn scan(&self, node: usize) {
        let mut client = self.client(node);
        let mut is_seen = vec![false; self.fields as usize];
        let mut cursor = "0".to_owned();
        loop {
            let page = client.call(&format!("HSCAN large {cursor} COUNT 1000"));
            for pair in page.items()[1].items().chunks(2) {
                let number: usize = pair[0].to_string()["field:".len()..].parse().unwrap();
                assert_eq!(pair[1].to_string(), format!("value:{number}"));
                is_seen[number] = true;
            }
            cursor = page.items()[0].to_string();
            if cursor == "0" {
                break;
            }
        }
        assert_eq!(is_seen.iter().position(|it| !it), None);
        assert!(matches!(client.call("TTL large").number(), Some(1..=9_000)));
    }

    /// Waits until both nodes are linked, and have the same hash with this many fields.
    fn await_fields(&self, count: u32) {
        for node in [A, B] {
            await_check("the node has the fields", || {
                let client = Client::open(&self.cluster.redis_port(node), REPLY_TIMEOUT);
                match client.and_then(|mut it| it.try_call(&["HLEN", "large"])) {
                    Ok(reply) if reply.number() == Some(count.into()) => Ok(()),
                    other => Err(format!("replica {node}: {other:?}")),
                }
            });
        }
        self.cluster.await_links();
        self.cluster.await_convergence();
    }

    fn restart(&mut self) {
        self.cluster.print_peaks(&[B]);
        // The reply to a write waits for the log, which then has the copy too.
        self.client(B).expect("EXPIRE large 9000", "1");
        self.cluster.kill(B);
        self.cluster.restart(B);
        self.baselines[B] = Baseline::default();
        // The kill ends the connection to that node.
        self.baselines[A].link_breaks += 1.0;
        self.await_fields(self.fields);
        let log = docker::logs(&self.cluster.container(B));
        assert!(log.contains("loaded 1 keys"), "the log lacked the hash");
    }

    /// Runs a command in the first container, where it shares the node's memory.
    fn command(&self, arguments: &[&str]) {
        docker::run(&[&["exec", &self.cluster.container(A), "causet"], arguments].concat());
    }

    fn delete(&self) {
        self.client(A).expect("DEL large", "1");
        self.await_fields(0);
        for node in [A, B] {
            await_check("the store has freed the fields", || {
                let digest = self.cluster.fetch(node, "/internal/v1/digest").json();
                (digest["bytes"] == 0).ok_or(digest.to_string())
            });
        }
    }
}

#[test]
fn a_large_hash_is_copied_restored_and_deleted_without_breaking_a_link() {
    let fields = number_from("CAUSET_CONTAINER_FIELDS");
    if fields.is_some() {
        timeouts::use_defaults();
    } else {
        timeouts::detect_silence();
    }
    // The added node is in the default region, so each node runs its own clients' commands.
    let region = [("CAUSET_REDIS_SITE", "east")];
    let options = OPTIONS.map(String::from);
    let Some(cluster) = ContainerCluster::launch(1, &region, &options, "hash") else {
        return;
    };
    let mut scenario = Scenario {
        cluster,
        fields: fields.unwrap_or(FIELDS_DEFAULT),
        baselines: Default::default(),
        printed_warnings: BTreeSet::new(),
        broken_links: Vec::new(),
    };
    scenario.phase("fill", |it| it.fill());
    scenario.phase("scan", |it| it.scan(A));
    scenario.phase("copy to a new node", |it| {
        it.cluster.add();
        it.await_fields(it.fields);
    });
    scenario.phase("restart", Scenario::restart);
    scenario.phase("scan of the copy", |it| it.scan(B));
    scenario.phase("export", |it| it.command(&["export", "--output", BACKUP]));
    scenario.phase("import over the hash", |it| {
        it.client(A).expect("HSET large field:0 newer extra 1", "1");
        it.command(&["import", BACKUP]);
        it.await_fields(it.fields);
    });
    scenario.phase("scan of the import", |it| it.scan(B));
    scenario.phase("delete", |it| it.delete());
    scenario.cluster.print_peaks(&[A, B]);
    assert_eq!(scenario.broken_links, Vec::<String>::new());
}
