//! `causet bench` against real replicas: its results, its errors, and the data that it leaves.

mod wire;

use rustix::process::Signal;
use serde_json::Value;

use crate::support::waiting::now;
use crate::support::workloads::{BENCH_FLAG, finish_bench, key_requests};
use crate::support::{Cluster, Finished, Process, Replica, TIMEOUT, causet, ports, run, until};

/// Runs `causet bench` without a warm-up.
fn bench(nodes: &str, flags: &str) -> Finished {
    run(command(nodes, flags))
}

/// Runs `causet bench` against `replica` until it has measured a few requests.
#[track_caller]
fn measure(replica: &Replica, flags: &str) -> Finished {
    finish_bench(spawn(&replica.url(), flags), 20, || key_requests([replica]))
}

/// Starts a run that lasts until it is interrupted.
fn spawn(nodes: &str, flags: &str) -> Process {
    Process::spawn(command(nodes, &format!("{flags} {BENCH_FLAG}")))
}

fn command(nodes: &str, flags: &str) -> std::process::Command {
    let mut command = causet(&["bench", "--node", nodes]);
    command.args(flags.split(' '));
    if !flags.contains("--warmup") {
        command.arg("--warmup=0");
    }
    command
}

#[track_caller]
fn result(output: &Finished) -> Value {
    assert_eq!(output.stdout.lines().count(), 1, "{output:?}");
    serde_json::from_str(&output.stdout).unwrap()
}

#[track_caller]
fn count(result: &Value, pointer: &str) -> u64 {
    let count = result.pointer(pointer).and_then(Value::as_u64);
    count.unwrap_or_else(|| panic!("no {pointer} in {result}"))
}

fn keys(replica: &Replica) -> Vec<String> {
    let list = replica.cli(&["list"]).expect_code(0).stdout;
    list.lines().map(str::to_owned).collect()
}

#[test]
fn a_run_loads_every_node_and_leaves_only_the_users_keys() {
    let cluster = Cluster::start(3);
    cluster[0].create("bench-mine", "1");
    let nodes: Vec<String> = cluster.iter().map(Replica::url).collect();
    let flags = "--connections=6 --keys=50 --warmup=0.1 --reads=50 --rate=1000 --json";
    let least_loaded = || {
        let counts = cluster.iter().map(|replica| key_requests([replica]));
        counts.fold(f64::INFINITY, f64::min)
    };
    let result = result(&finish_bench(
        spawn(&nodes.join(","), flags),
        50,
        least_loaded,
    ));
    let [reads, writes] = ["/reads/requests", "/writes/requests"].map(|it| count(&result, it));
    assert_eq!(count(&result, "/succeeded"), reads + writes);
    assert_eq!(
        count(&result, "/requests"),
        reads + writes + count(&result, "/refused")
    );
    for kind in ["reads", "writes"] {
        let quantiles = ["p50", "p90", "p99", "p999", "max"];
        let latencies = quantiles.map(|name| count(&result, &format!("/{kind}/latency-us/{name}")));
        assert!(latencies[0] > 0 && latencies.is_sorted(), "{result}");
    }
    for replica in cluster.iter() {
        until(TIMEOUT, "only the user's key is left", || {
            keys(replica) == ["bench-mine"]
        });
    }
    let status = cluster[0].fetch("/status").json();
    for index in 0..3 {
        let replica = &status["replicas"][index];
        assert!(count(replica, "/requests") >= 50, "{replica}");
    }
}

#[test]
fn kept_keys_are_reused_only_on_request_and_only_written_keys_are_deleted() {
    let replica = Replica::start();
    let all_flags = |flags: &str| format!("--prefix=key- --connections=2 {flags}");
    let bench = |flags: &str| bench(&replica.url(), &all_flags(flags));
    let measure = |flags: &str| measure(&replica, &all_flags(flags));
    let filled = bench("--keys=3 --value-bytes=7 --duration=0 --keep").expect_code(0);
    assert_eq!(filled.last_stderr_line(), r#"kept 3 keys under "key-""#);
    let names = [0, 1, 2].map(|number| format!("key-{number:016}"));
    assert_eq!(keys(&replica), names);
    let value = replica.fetch(&format!("/kvs/{}", names[0])).json();
    assert_eq!(value["value"].as_str().map(str::len), Some(7));

    let refused = bench("--keys=3").expect_code(1);
    assert!(refused.stderr.contains("already has keys"), "{refused:?}");
    let table = measure("--keys=3 --no-fill --reads=100").stdout;
    assert!(
        table.contains("\nreads ") && !table.contains("\nwrites "),
        "{table}"
    );
    assert_eq!(keys(&replica), names);

    measure("--keys=1 --no-fill --reads=0");
    assert_eq!(keys(&replica), names[1..]);
}

#[test]
fn an_interrupted_run_reports_and_cleans_up() {
    let replica = Replica::start();
    let start = now();
    let output = measure(&replica, "--keys=20 --connections=2 --rate=200 --json");
    let seconds = result(&output)["seconds"].as_f64().unwrap();
    assert!(
        seconds > 0.0 && seconds <= start.elapsed().as_secs_f64(),
        "{output:?}"
    );
    assert_eq!(keys(&replica), [""; 0]);
}

#[test]
fn a_second_interrupt_says_what_remains() {
    let replica = Replica::start();
    let flags = "--keys=20 --connections=2 --rate=200 --prefix=p/";
    let bench = spawn(&replica.url(), flags);
    bench.await_stderr_line("measuring");
    replica.freeze();
    bench.signal(Signal::INT);
    bench.await_stderr_line("Ctrl-C again");
    bench.signal(Signal::INT);
    let output = bench.finish().expect_code(1);
    replica.thaw();
    let expected = r#"20 keys under "p/" may remain"#;
    assert!(output.last_stderr_line().ends_with(expected), "{output:?}");
}

#[test]
fn mistakes_are_explained_and_write_nothing() {
    let replica = Replica::start();
    let long_prefix = format!("--prefix={}", "p".repeat(35));
    for (flags, code, text) in [
        ("--reads=101", 2, "0..=100"),
        ("--connections=0", 2, "--connections"),
        ("--keys=0", 2, "--keys"),
        ("--rate=0", 2, "--rate"),
        ("--duration -1", 2, "expected a number of seconds"),
        ("--duration=NaN", 2, "expected a number of seconds"),
        ("--prefix=", 2, "a prefix of their own"),
        ("--members=5", 2, "needs --writes update or --writes add"),
        ("--writes=add --members=0", 2, "--members"),
        ("--writes=add --api=etcd", 2, "need --api causet"),
        (&long_prefix, 1, "a key has 51 characters"),
        ("--api=etcd", 1, "No such route; check --node and --api"),
        (
            "--connections=1 --value-bytes=9000000",
            1,
            "413 Value is too large",
        ),
    ] {
        let output = bench(&replica.url(), flags).expect_code(code);
        assert!(output.last_stderr_line().contains(text), "{output:?}");
        assert_eq!(output.stdout, "");
    }
    let absent = ports::unused_address();
    let output = bench(&format!("{},{absent}", replica.url()), "--json").expect_code(1);
    assert!(
        output
            .stderr
            .contains(&format!("no response from {absent}")),
        "{output:?}"
    );
    assert_eq!(keys(&replica), [""; 0]);
}

#[test]
fn a_run_with_batches_reads_and_writes_that_many_keys_in_each_request() {
    let replica = Replica::start();
    let flags = "--connections=2 --keys=50 --batch=20 --reads=50 --json";
    let result = result(&measure(&replica, flags));
    assert_eq!(count(&result, "/succeeded"), count(&result, "/requests"));
    let batched = replica.metrics().sum(&["causet_batch_keys_total"]);
    let least = u32::try_from(20 * count(&result, "/requests")).unwrap();
    assert!(batched >= f64::from(least), "{batched} keys in {result}");
    assert_eq!(keys(&replica), [""; 0]);
    bench(&replica.url(), "--keys=5 --batch=6").expect_code(2);
}

#[test]
fn a_hot_counter_has_its_fill_and_every_increment_that_succeeded() {
    let replica = Replica::start();
    for (prefix, more) in [("a", ""), ("b", " --no-metadata"), ("c", " --batch=1")] {
        let flags = format!(
            "--writes=increment --keys=1 --reads=0 --connections=4 --keep --json \
             --prefix={prefix}{more}"
        );
        let result = result(&measure(&replica, &flags));
        assert_eq!(result["settings"]["writes"], "increment");
        assert_eq!(count(&result, "/succeeded"), count(&result, "/requests"));
        let counter = replica.fetch(&format!("/kvs/{prefix}{:016}", 0)).json();
        assert_eq!(counter["value"], 1 + count(&result, "/succeeded"));
    }
}

#[test]
fn touches_give_the_values_of_the_fill_a_deadline() {
    let replica = Replica::start();
    let flags = "--writes=touch --keys=1 --value-bytes=7 --reads=0 --prefix=t --keep --json";
    let result = result(&measure(&replica, flags));
    assert_eq!(count(&result, "/succeeded"), count(&result, "/requests"));
    let found = replica.fetch(&format!("/kvs/t{:016}", 0)).json();
    assert_eq!(found["value"].as_str().map(str::len), Some(7));
    assert!(found["ttl"].is_number(), "{found}");
}

#[test]
fn objects_and_sets_keep_their_size_during_a_run_and_are_cleaned_up() {
    let replica = Replica::start();
    for kind in ["update", "add"] {
        let flags = format!(
            "--writes={kind} --members=250 --keys=1 --connections=2 --reads=0 --prefix={kind}"
        );
        let kept = result(&measure(&replica, &format!("{flags} --keep --json")));
        assert_eq!(count(&kept, "/succeeded"), count(&kept, "/requests"));
        let value = &replica.fetch(&format!("/kvs/{kind}{:016}", 0)).json()["value"];
        let fields = value.as_object().map(serde_json::Map::len);
        let sizes = [fields, value.as_array().map(Vec::len)];
        assert_eq!(sizes[usize::from(kind == "add")], Some(250));
        measure(&replica, &format!("{flags} --no-fill"));
        assert_eq!(keys(&replica), [""; 0]);
    }
}
