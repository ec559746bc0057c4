//! Measurements that print figures. They take minutes and need an idle machine, so they are ignored
//! tests. This command runs them one after another; append a name to `measure::` to select one:
//!
//! ```sh
//! cargo test --release --test system distance::measure:: -- --ignored --nocapture
//! ```

use std::io::{self, Write};
use std::net::TcpStream;
use std::thread;
use std::time::Duration;

use super::fixtures::{
    BOOTSTRAP_BYTES, FAR_TIMEOUT, Regions, await_formed, await_value, filled_replica,
    partial_views, put_everywhere, start_many, total,
};
use crate::rigs::wan::{self, Path, Wan};
use crate::support::listener::Listener;
use crate::support::waiting::{now, sleep};
use crate::support::{Cluster, Metadata, Process, Replica, requests, slots, until};

/// The duration of the runs with three regions and with idle nodes.
const RUN: Duration = Duration::from_secs(120);

/// Prints the time from the start of three nodes to a formed cluster, and from the acknowledgement
/// of a write to its arrival at the far node.
#[test]
#[ignore = "a measurement"]
fn replication() {
    slots::MACHINE.take_all_slots();
    let clean = [50, 300, 600].map(Path::round_trip_ms);
    for path in clean
        .into_iter()
        .chain(clean.map(Path::with_jitter_and_loss))
    {
        let Some(wan) = Wan::two_regions(path) else {
            return;
        };
        let start = now();
        let cluster = await_formed(Cluster::spawn([0, 0, 1].map(|it| wan.replica(it)).into()));
        let formed = start.elapsed();
        // A first write proves that the far node serves before any time is taken.
        cluster[0].create("first", "1");
        await_value(&cluster[2], "first", "1");
        let delays = (0..40).map(|it| arrival_delay(&cluster[0], &cluster[2], it));
        println!("{path}\n  ready, full views and steady links: {formed:.2?}");
        println!(
            "  acknowledgement to arrival: {}",
            summary(delays.collect())
        );
        let sum = |name| cluster.iter().map(|it| total(it, &[name])).sum::<u64>();
        let breaks = sum("causet_link_breaks_total");
        let repaired = sum("causet_repaired_keys_total");
        println!("  link breaks: {breaks}; repaired keys: {repaired}");
    }
}

/// Writes at `near`, and returns how long a read of that write then waits at `far`.
fn arrival_delay(near: &Replica, far: &Replica, number: u32) -> Duration {
    let key = format!("key-{number}");
    let mut connection = far.connect();
    let metadata: Metadata = near.create(&key, "1");
    let start = now();
    let read = requests::get(&key, &metadata).waiting();
    connection.request(&read).unwrap().expect_status(200);
    start.elapsed()
}

/// Prints the time from the start of an empty node until it is ready with all keys, and the time
/// that a new TCP connection needs for as many bytes as the keys and values have.
#[test]
#[ignore = "a measurement"]
fn bootstrap() {
    slots::MACHINE.take_all_slots();
    let unlimited = Path::round_trip_ms(120);
    for path in [unlimited, unlimited.megabits_per_second(100)] {
        println!("bootstrap of {BOOTSTRAP_BYTES} bytes, {path}");
        for _ in 0..5 {
            // TCP remembers a destination's properties, so each transfer gets a new network.
            let Some(plain) = Wan::two_regions(path).map(|it| plain_transfer(&it)) else {
                return;
            };
            let wan = Wan::two_regions(path).unwrap();
            let source = filled_replica(&wan, 20_000);
            let start = now();
            let newcomer = super::fixtures::bootstrap(&wan, &source);
            let took = start.elapsed();
            assert_eq!(newcomer.digest()["keys"], 20_000);
            let ratio = took.div_duration_f64(plain);
            let requests = total(&newcomer, &["causet_repairs_total"]);
            let sent = total(&source, &["causet_join_bytes_total"]);
            print!("  {ratio:.2} = {took:.2?} / {plain:.2?} of plain TCP; ");
            println!("{sent} bytes in {requests} repair requests");
        }
    }
}

/// Returns the time in which region 1 connects to region 0 and downloads [`BOOTSTRAP_BYTES`].
fn plain_transfer(wan: &Wan) -> Duration {
    let listener = wan.inside(0, || Listener::at((wan::ip(0), 0)));
    let address = listener.address();
    let bytes = vec![0; BOOTSTRAP_BYTES];
    let start = now();
    let mut download = wan.inside(1, || TcpStream::connect(address).unwrap());
    download.set_read_timeout(Some(FAR_TIMEOUT)).unwrap();
    thread::spawn(move || listener.accept().write_all(&bytes));
    let received = io::copy(&mut download, &mut io::sink()).unwrap();
    assert_eq!(received, BOOTSTRAP_BYTES as u64);
    start.elapsed()
}

/// Runs `causet verify` in each of three regions against all nodes, while one region is cut off for
/// a sixth of the time. Then prints each region's shards and the latencies of its clients.
#[test]
#[ignore = "a measurement"]
fn regions() {
    slots::MACHINE.take_all_slots();
    let Some(regions) = Regions::start() else {
        return;
    };
    let urls: Vec<String> = regions.cluster.iter().map(Replica::url).collect();
    let nodes = format!("--nodes={}", urls.join(","));
    let seconds = format!("--seconds={}", RUN.as_secs());
    let arguments = ["verify", &nodes, &seconds, "--rate=300"];
    let runs = [0, 1, 2].map(|region| Process::spawn(regions.wan.causet(region, &arguments)));
    sleep(RUN / 3);
    regions.wan.partition(2);
    sleep(RUN / 6);
    assert_eq!(partial_views(&regions.cluster).len(), urls.len());
    regions.wan.heal();
    let healed = now();
    until(FAR_TIMEOUT, "the views are full", || {
        partial_views(&regions.cluster).is_empty()
    });
    println!("full views {:.2?} after the heal", healed.elapsed());

    let reports = runs.map(|run| run.finish_within(2 * RUN));
    for (region, report) in reports.iter().enumerate() {
        println!("verify in region {region}:\n{}", report.stdout);
    }
    for region in 0..3 {
        let latencies = regions.run_client(region, 500);
        println!("region {region} owns {:?}", regions.shards(region));
        println!("  PUT: {}", summary(latencies.puts));
        println!("  GET: {}", summary(latencies.gets));
    }
    for report in reports {
        report.expect_code(0);
    }
}

#[test]
#[ignore = "a measurement"]
fn idle_48() {
    idle(48, 16);
}

#[test]
#[ignore = "a measurement"]
fn idle_96() {
    idle(96, 32);
}

/// Prints the CPU use of an idle cluster. Every five seconds, each node reports its view and takes
/// one PUT; the figure includes that work.
fn idle(nodes: usize, shards: usize) {
    slots::MACHINE.take_all_slots();
    let start = now();
    let cluster = start_many(nodes, shards);
    let formed = start.elapsed();
    let cpu = || cluster.iter().map(Replica::cpu_time).sum::<Duration>();
    let breaks = || -> u64 {
        let replicas = cluster.iter();
        replicas
            .map(|it| total(it, &["causet_link_breaks_total"]))
            .sum()
    };
    let breaks_before = breaks();
    let cpu_before = cpu();
    let start = now();
    let mut rounds = 0;
    let mut partial = Vec::new();
    let mut failed = Vec::new();
    while start.elapsed() < RUN {
        sleep(Duration::from_secs(5));
        partial.extend(partial_views(&cluster));
        failed.extend(put_everywhere(&cluster, rounds));
        rounds += 1;
    }
    let cores = cpu()
        .saturating_sub(cpu_before)
        .div_duration_f64(start.elapsed());
    let checks = nodes * rounds as usize;
    let breaks = breaks() - breaks_before;
    println!("{nodes} nodes in {shards} shards, formed in {formed:.2?}");
    println!("  cores: {cores:.2}; link breaks: {breaks}");
    println!("  partial views: {} of {checks}", partial.len());
    println!("  failed PUTs: {} of {checks}", failed.len());
    assert_eq!((partial.first(), failed.first()), (None, None));
}

fn summary(mut times: Vec<Duration>) -> String {
    times.sort_unstable();
    let count = times.len();
    let [median, high, most] = [count / 2, count * 9 / 10, count - 1].map(|it| times[it]);
    format!("median {median:.1?}, 90 % within {high:.1?}, at most {most:.1?} ({count} samples)")
}
