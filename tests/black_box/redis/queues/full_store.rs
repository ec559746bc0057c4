//! Workers at a store that sessions have filled.

use crate::support::redis::{self, Client, incompressible};

/// Saves new sessions until the store refuses a whole pipeline of them.
fn fill(web: &mut Client, sessions: &mut impl Iterator<Item = usize>) {
    let value = incompressible(1_000);
    let is_full = (0..1_000).any(|_| {
        let saves = sessions
            .take(50)
            .map(|it| format!("SETEX s{it} 900 {value}"));
        let replies = web.pipeline(saves);
        replies.iter().all(|it| it.code() == Some("OOM"))
    });
    assert!(is_full);
}

#[test]
fn a_worker_can_record_the_job_that_it_has_popped_but_nobody_can_push_one() {
    for database in [2, 0] {
        let settings = [
            ("redis-db", "2=queue:east"),
            ("store-max-bytes", "1000000"),
            ("body-max-bytes", "100000"),
        ];
        let cluster = redis::site(2, &settings);
        let mut web = Client::of(&cluster[0]);
        let [mut popper, mut recorder] = [0, 1].map(|it| Client::of(&cluster[it]).select(database));
        let job = incompressible(2_000);
        popper.run_all((0..4).map(|_| format!("LPUSH celery {job}")));
        let mut sessions = 0..;
        for tag in 0..4 {
            fill(&mut web, &mut sessions);
            assert_eq!(popper.call("BRPOP celery 1").items().len(), 2);
            fill(&mut web, &mut sessions);
            recorder.expect_all(&[
                ("MULTI", "OK"),
                (&*format!("ZADD unacked_index 1 {tag}"), "QUEUED"),
                (&*format!("HSET unacked {tag} {job}"), "QUEUED"),
                ("EXEC", "[1 1]"),
            ]);
        }
        let push = ["MULTI", "HSET job state queued", "LPUSH celery job", "EXEC"];
        let refusal = recorder.pipeline(push).pop().unwrap();
        assert!(refusal.to_string().contains("OOM"), "{refusal}");
        recorder.expect("EXISTS job celery", "0");
    }
}

#[test]
fn records_of_delayed_jobs_are_stored_beyond_the_reserve_but_only_after_their_pops() {
    const JOBS: usize = 600;
    for shards in ["1", "2"] {
        let settings = [
            ("redis-db", "2=queue:east"),
            ("store-max-bytes", "1000000"),
            ("body-max-bytes", "100000"),
            ("shard-count", shards),
        ];
        let cluster = redis::site(4, &settings);
        let mut web = Client::of(&cluster[0]);
        let [mut popper, mut recorder] = [0, 1].map(|it| Client::of(&cluster[it]).select(2));
        let job = incompressible(700);
        popper.run_all((0..JOBS).map(|_| format!("LPUSH celery {job}")));
        fill(&mut web, &mut (0..));
        // The pairs of keys fall into one shard or into both.
        let mut record = |tag: usize| {
            let index = format!("ZADD unacked_index{} 1 {tag:036}", tag % 7);
            let copy = format!("HSET unacked{} {tag:036} {job}{job:.400}", tag % 5);
            let replies = recorder.pipeline(["MULTI", &index, &copy, "EXEC"]);
            replies[3].to_string()
        };
        for tag in 0..JOBS {
            assert_eq!(popper.call("BRPOP celery 1").items().len(), 2);
            assert_eq!(record(tag), "[1 1]", "job {tag}, {shards} shards");
        }
        assert!((JOBS..3 * JOBS).any(|it| record(it).contains("OOM")));
    }
}
