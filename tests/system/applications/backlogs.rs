//! Job queues whose scripts move thousands of due jobs at once. `backlogs.py` has the cases.

use super::{Deployment, SITES, check_queues, deploy_for_queues, run_scenario};
use crate::support::{TIMEOUT, redis, until};

/// The limits that a node with three peers derives from 1 GiB of memory.
const LIMITS_OF_1_GIB: &[(&str, &str)] = &[
    ("bodies-max-bytes", "67108864"),
    ("buffer-max-bytes", "33554432"),
    ("outbox-max-bytes", "22369621"),
];

/// A migration makes one write for each job. After so many, it has left their sorted set empty.
const WRITES_BEFORE_CRASH: f64 = 2_000.0;

fn accepted_writes(deployment: &Deployment, node: usize) -> f64 {
    let metrics = deployment.cluster[node].metrics();
    metrics.sum(&["causet_writes_accepted_total"])
}

#[test]
#[ignore = "needs the packages of scripts/redis-libraries"]
fn laravel_loses_none_of_10_000_due_jobs_if_the_home_is_killed_while_it_migrates_them() {
    let Some(mut deployment) = deploy_for_queues(&[]) else {
        return;
    };
    let home = redis::await_home_among(&deployment.cluster, &SITES[0], "site");
    let mut earlier_writes = 0.0;
    let addresses = deployment.addresses;
    run_scenario("backlogs.py", &["laravel-crash"], addresses, |event| {
        if event == "crash-east-while-it-writes" {
            until(4 * TIMEOUT, "the migration is under way", || {
                accepted_writes(&deployment, home) >= earlier_writes + WRITES_BEFORE_CRASH
            });
            // It stays down, so its disk cannot bring back a job that the others have lost.
            deployment.cluster[home].kill();
        } else {
            deployment.perform(event);
            earlier_writes = accepted_writes(&deployment, home);
        }
    });
}

#[test]
#[ignore = "needs the packages of scripts/redis-libraries"]
fn laravel_migrates_and_pops_60_000_due_jobs_of_700_bytes() {
    check_queues("backlogs.py", &["laravel-large"], &[]);
}

#[test]
#[ignore = "needs the packages of scripts/redis-libraries"]
fn huey_reads_6_000_due_tasks_of_2_kb_at_a_node_of_1_gib() {
    check_queues("backlogs.py", &["huey"], LIMITS_OF_1_GIB);
}
