//! Logins with sliding expiry at two sites, through a cut, a restart from disk and a reshard.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use crate::operations::reshard_data::reshard;
use crate::support::directories::persistent;
use crate::support::files::{path_in, temp_dir};
use crate::support::requests::{self, forced_delete};
use crate::support::timeouts::detect_silence;
use crate::support::waiting::{always, now, sleep};
use crate::support::{Cluster, Endpoint, Metadata, TIMEOUT, slots, until};

/// A login ends if its client cannot touch it for this long, so it must outlast any stall of a busy
/// test machine.
const TTL: Duration = Duration::from_secs(8);
/// The logins of each kind.
const COUNT: usize = 4;
/// The node of each site that takes its requests. Nodes 1 and 3 are their neighbours.
const ENTRIES: [usize; 2] = [0, 2];

fn keys(kind: &str) -> impl Iterator<Item = String> {
    (0..COUNT).map(move |number| format!("{kind}-{number}"))
}

/// Serves the requests of one site until `stops` is set. Each touches a login, and counts a hit.
fn serve(site: usize, node: &Endpoint, hits: &AtomicU64, stops: &AtomicBool) {
    let touch = format!(r#""expire":{},"if-exists":true"#, TTL.as_secs());
    let send = |key: &str, change: &str| {
        let request = requests::patch(key, &format!("{change}{touch}"), &Metadata::none());
        node.connect().request_with_retries(&request)
    };
    while !stops.load(Ordering::SeqCst) {
        for key in keys(&format!("at-{site}")) {
            send(&key, r#""fields":{"seen":true},"#).expect_status(200);
        }
        // The other site logs these users out.
        for key in keys(&format!("ended-{site}")) {
            let status = send(&key, r#""fields":{"seen":true},"#).status;
            assert!(matches!(status, 200 | 404), "{status}");
        }
        send(&format!("hits-at-{site}"), r#""increment":1,"#).expect_status(200);
        send("hits", r#""increment":1,"#).expect_status(200);
        hits.fetch_add(1, Ordering::SeqCst);
        sleep(Duration::from_millis(50));
    }
}

/// Sets its flag when it is dropped, so that a failure ends the clients too.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn touched_logins_survive_logouts_hold_and_a_touched_counter_loses_no_increment() {
        slots::HEAVY.take_slot();
        let dir = temp_dir();
        detect_silence();
        let nodes = (0..4)
            .map(|n| persistent(&path_in(&dir, &n.to_string())).settings(&[("shard-count", "1")]));
        let (mut cluster, proxy) = Cluster::behind_proxy(nodes);
        let kinds = ["at-0", "at-1", "ended-0", "ended-1", "idle"];
        let logins = kinds
            .into_iter()
            .flat_map(keys)
            .map(|key| (key, r#"{"user":7}"#));
        let counters = ["hits", "hits-at-0", "hits-at-1"].map(|key| (key.to_owned(), "0"));
        for (key, json) in logins.chain(counters) {
            let put = requests::put(
                &key,
                &format!(r#"{json},"ttl":{}"#, TTL.as_secs()),
                &Metadata::none(),
            );
            cluster[0]
                .request(&put.header("Prefer", "replicas=4, wait=5"))
                .expect_status(201);
        }

        let hits = [AtomicU64::new(0), AtomicU64::new(0)];
        let stops = AtomicBool::new(false);
        let entries = ENTRIES.map(|node| cluster[node].endpoint());
        thread::scope(|scope| {
            let _stop = StopOnDrop(&stops);
            for (site, entry) in entries.iter().enumerate() {
                let hits = &hits[site];
                let stops = &stops;
                scope.spawn(move || serve(site, entry, hits, stops));
            }
            proxy.cut_off(&[&cluster[2], &cluster[3]]);
            cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
            for (node, kind) in [(2, "ended-0"), (0, "ended-1")] {
                for key in keys(kind) {
                    cluster[node]
                        .request(&forced_delete(&key, &Metadata::none()))
                        .expect_status(200);
                }
            }
            always(now(), 3 * TTL, || {
                cluster[0]
                    .get("at-0-0", &Metadata::none())
                    .expect_status(200);
            });
            cluster[0]
                .get("at-1-0", &Metadata::none())
                .expect_status(404);
            cluster[1].kill();
            cluster[1].restart();
            cluster[1].await_ready();
            proxy.heal();
            cluster.await_links(TIMEOUT);
            until(TIMEOUT, "each node has the logins of both sites", || {
                let has = |key| {
                    cluster
                        .iter()
                        .all(|it| it.get(key, &Metadata::none()).status == 200)
                };
                has("hits-at-0") && has("hits-at-1")
            });
            reshard(&cluster[0], 2).expect_status(200);
            let before = hits.each_ref().map(|it| it.load(Ordering::SeqCst));
            until(TIMEOUT, "both sites work after the reshard", || {
                (hits.iter().zip(before)).all(|(it, before)| it.load(Ordering::SeqCst) > before + 2)
            });
        });

        let mut metadata = Metadata::none();
        for (site, node) in ENTRIES.into_iter().enumerate() {
            let counters = ["hits".to_owned(), format!("hits-at-{site}")];
            for key in keys(&format!("at-{site}")).chain(counters) {
                let request = requests::patch(&key, r#""expire":null"#, &metadata).waiting();
                metadata = cluster[node]
                    .request(&request)
                    .expect_status(200)
                    .metadata();
            }
        }
        cluster.await_convergence(TIMEOUT);
        let [first, second] = hits.map(AtomicU64::into_inner);
        for replica in cluster.iter() {
            let value = |key: &str| replica.get_waiting(key, &metadata).member("value");
            for key in keys("at-0").chain(keys("at-1")) {
                assert_eq!(
                    value(&key).as_deref(),
                    Some(r#"{"user":7,"seen":true}"#),
                    "{key}"
                );
            }
            for key in kinds[2..].iter().copied().flat_map(keys) {
                assert_eq!(value(&key), None, "{key}");
            }
            let counters = ["hits-at-0", "hits-at-1", "hits"].map(value);
            assert_eq!(
                counters,
                [first, second, first + second].map(|it| Some(it.to_string()))
            );
        }
    }
}
