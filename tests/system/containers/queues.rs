//! Jobs pass through one of two equal regions while the other is down, in containers of 512 MiB.
//!
//! The rate of each tenth of the jobs is only printed. A run of a chosen size has the default
//! limits; the short run has a small budget for tombstones, which its jobs exceed too.
//!
//! ```sh
//! CAUSET_CONTAINER_JOBS=1000000 cargo test --test system containers::queues:: -- --nocapture
//! ```

use std::ops::Range;
use std::time::Duration;

use super::cluster::{A, B, C, ContainerCluster, D, await_check};
use super::number_from;
use crate::support::metrics::Metrics;
use crate::support::redis::Client;
use crate::support::timeouts;
use crate::support::waiting::now;

const OPTIONS: [&str; 7] = [
    "--memory=512m",
    "--memory-swap=512m",
    "--volume=/data",
    "--env=CAUSET_DATA_DIR=/data",
    "--env=CAUSET_SYNC=background",
    "--env=CAUSET_REDIS_PORT=6379",
    "--env=CAUSET_REDIS_HOME=east=redis/2/,west=redis/3/",
];
const EAST: [usize; 2] = [A, B];
const WEST: [usize; 2] = [C, D];
const JOBS_DEFAULT: u32 = 10_000;
/// So many jobs are waiting at any time, and so many go into one pipeline.
const BACKLOG: u32 = 100;
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// For each kind of delete: the write before the outage, the delete, and a read that then gives 0.
const DELETES: [[&str; 3]; 6] = [
    ["SET login:# ada EX 9000", "DEL login:#", "EXISTS login:#"],
    ["SET plain:# x", "DEL plain:#", "EXISTS plain:#"],
    ["HSET hash # x kept x", "HDEL hash #", "HEXISTS hash #"],
    ["SADD set # kept", "SREM set #", "SISMEMBER set #"],
    ["ZADD ranks # # -1 kept", "ZREM ranks #", "ZCOUNT ranks # #"],
    ["RPUSH feed:# x", "LREM feed:# 0 x", "LLEN feed:#"],
];

fn for_each_delete(step: usize) -> impl Iterator<Item = String> {
    (0..20).flat_map(move |number| DELETES.map(|it| it[step].replace('#', &number.to_string())))
}

fn client(cluster: &ContainerCluster, node: usize, database: u8) -> Client {
    let client = Client::open(&cluster.redis_port(node), REPLY_TIMEOUT);
    client.unwrap().select(database)
}

fn job(number: u32) -> String {
    format!("{number:0200}")
}

/// As in RQ, a job also has a record of its own.
fn push(queue: &mut Client, numbers: Range<u32>) {
    queue.run_all(numbers.flat_map(|it| {
        [
            format!("HSET job:{it} state queued"),
            format!("RPUSH jobs {}", job(it)),
        ]
    }));
}

fn pop(queue: &mut Client, numbers: Range<u32>) {
    let replies = queue.pipeline(numbers.clone().map(|_| "BLPOP jobs 0"));
    for (reply, number) in replies.iter().zip(numbers.clone()) {
        assert_eq!(reply.to_string(), format!("[jobs {}]", job(number)));
    }
    queue.run_all(numbers.map(|it| format!("DEL job:{it}")));
}

#[test]
fn no_job_returns_and_no_delete_is_undone_after_a_busy_outage() {
    timeouts::detect_silence();
    let jobs = number_from("CAUSET_CONTAINER_JOBS");
    let variables_of = |node| {
        let site = if EAST.contains(&node) { "east" } else { "west" };
        let mut variables = vec![("CAUSET_ZONE", site), ("CAUSET_REDIS_SITE", site)];
        variables.extend(jobs.is_none().then_some(("CAUSET_TOMBSTONES_MAX", "2000")));
        variables
    };
    let options = OPTIONS.map(String::from);
    let Some(cluster) = ContainerCluster::launch_each(4, variables_of, &options, "queues") else {
        return;
    };
    let mut shared = client(&cluster, A, 0);
    let mut queue = client(&cluster, A, 2);
    await_check("the cluster serves queues", || {
        let reply = queue.call("LPOP jobs").to_string();
        (reply == "nil").ok_or(reply)
    });
    shared.run_all(for_each_delete(0));
    push(&mut queue, 0..BACKLOG);
    cluster.await_convergence();
    for node in WEST {
        cluster.stop(node);
    }
    cluster.await_views(&EAST);
    shared.run_all(for_each_delete(1));

    let batches = jobs.unwrap_or(JOBS_DEFAULT).div_ceil(10 * BACKLOG);
    let mut done = 0;
    for _ in 0..10 {
        let mut popping = Duration::ZERO;
        for _ in 0..batches {
            push(&mut queue, done + BACKLOG..done + 2 * BACKLOG);
            let start = now();
            pop(&mut queue, done..done + BACKLOG);
            popping += now() - start;
            done += BACKLOG;
        }
        println!(
            "{done} jobs: {:.0?} for a pop and its DEL",
            popping / (batches * BACKLOG)
        );
    }
    for node in EAST.into_iter().filter(|_| jobs.is_none()) {
        await_check("east drops the tombstones of its jobs", || {
            let metrics = Metrics::parse(cluster.fetch(node, "/metrics").text());
            let kept = metrics.value("causet_tombstones").unwrap();
            (kept <= 2_000.0).ok_or(format!("{kept} are kept"))
        });
    }

    for node in WEST {
        cluster.restart(node);
    }
    cluster.await_full_views();
    cluster.await_links();
    cluster.await_convergence();
    for node in cluster.all() {
        let reads: Vec<_> = for_each_delete(2).map(|it| (it, "0")).collect();
        client(&cluster, node, 0).expect_all(&reads);
    }
    pop(&mut client(&cluster, C, 2), done..done + BACKLOG);
    queue.expect_all(&[("LLEN jobs", "0"), ("KEYS *", "[]")]);
    cluster.assert_alive(&[A, B, C, D]);
    cluster.print_peaks(&[A, B, C, D]);
}
