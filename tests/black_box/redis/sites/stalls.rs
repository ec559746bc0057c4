//! A region of three stays one Redis, whichever node stands still, and for however long.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;
use std::{io, thread};

use crate::support::histories::{QUEUES, assert_linearizable};
use crate::support::redis::{Client, encode};
use crate::support::waiting::{SetOnDrop, pause, sleep};
use crate::support::{Endpoint, TIMEOUT, redis, slots, timeouts, until};

#[test]
fn no_reply_is_wrong_while_one_of_three_nodes_stalls_at_random() {
    // A starved machine would stall a second node.
    slots::HEAVY.take_slot();
    timeouts::use_defaults();
    let mut cluster = redis::site(3, QUEUES);
    assert_linearizable(&mut cluster, 3, |cluster, recorder| {
        // The first stall ends the home's lease, and the others may or may not.
        let stalls = [(0..1, 2_500..5_000), (0..3, 50..2_500), (0..3, 50..5_000)];
        for (offsets, times_ms) in stalls.iter().cycle().take(5).cloned() {
            let offset = rand::random_range(offsets);
            let time = Duration::from_millis(rand::random_range(times_ms));
            let home = recorder.prepare(cluster, &format!("{time:?} at the home + {offset}"));
            let node = &cluster[(home + offset) % 3];
            node.freeze();
            sleep(time);
            node.thaw();
        }
    });
}

/// The pops and the increments in one pipeline.
const ROUNDS: usize = 10;

/// Sends one pipeline that adds jobs, takes as many, and counts. Returns the jobs and the numbers.
fn pop_and_count(client: &mut Client, name: &str) -> io::Result<Vec<String>> {
    let round = |it| {
        let push = encode(&["RPUSH", "queue0:jobs", &format!("job:{name}:{it}")]);
        [
            push,
            encode(&["LPOP", "queue0:jobs"]),
            encode(&["INCR", "n"]),
        ]
        .concat()
    };
    client.send((0..ROUNDS).flat_map(round).collect::<Vec<_>>())?;
    let mut results = Vec::new();
    for _ in 0..ROUNDS {
        let [_, job, number] = [client.receive()?, client.receive()?, client.receive()?];
        results.extend(Some(job.to_string()).filter(|it| it.starts_with("job:")));
        results.extend(number.number().map(|it| it.to_string()));
    }
    Ok(results)
}

#[test]
fn a_home_that_wakes_hands_its_own_clients_no_job_and_no_number_a_second_time() {
    slots::HEAVY.take_slot();
    timeouts::use_defaults();
    let cluster = redis::site(3, QUEUES);
    let home = redis::await_home(&cluster);
    let jobs = (0..1_000).map(|it| format!("RPUSH queue0:jobs job:{it}"));
    Client::of(&cluster[home]).run_all(jobs);
    let results: [Mutex<Vec<String>>; 2] = Default::default();
    let is_over = AtomicBool::new(false);
    let work = |side: usize, client: usize, endpoint: Endpoint| {
        let mut connection = None;
        for pipeline in (0..).take_while(|_| !is_over.load(SeqCst)) {
            connection = connection.or_else(|| Client::open(&endpoint, TIMEOUT).ok());
            let name = format!("{side}:{client}:{pipeline}");
            match connection.as_mut().map(|it| pop_and_count(it, &name)) {
                Some(Ok(taken)) => results[side].lock().unwrap().extend(taken),
                _ => connection = None,
            }
            if side == 1 || connection.is_none() {
                pause();
            }
        }
    };
    let await_results = |side: usize| {
        let count = || results[side].lock().unwrap().len();
        let goal = count() + 40 * ROUNDS;
        until(2 * TIMEOUT, "the clients get results", || count() > goal);
    };
    thread::scope(|scope| {
        let _guard = SetOnDrop(&is_over);
        for (client, side) in [0, 0, 0, 0, 0, 0, 1, 1].into_iter().enumerate() {
            let endpoint = redis::endpoint(&cluster[(home + side) % 3]);
            scope.spawn(move || work(side, client, endpoint));
        }
        await_results(0);
        cluster[home].freeze();
        sleep(Duration::from_millis(2_500));
        await_results(1);
        cluster[home].thaw();
        await_results(0);
    });
    let mut results = results.map(|it| it.into_inner().unwrap()).concat();
    results.sort_unstable();
    let repeated: Vec<_> = results.array_windows().filter(|[a, b]| a == b).collect();
    assert!(repeated.is_empty(), "{repeated:?}");
}
