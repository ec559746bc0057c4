//! Simulates whole clusters, seed after seed, and judges each history:
//!
//! ```sh
//! cargo run --release --example simulate -- --seeds 100000
//! cargo run --release --example simulate -- --seed 4711
//! ```
//!
//! The first runs seeds 1 to 100,000 on all cores, says what they came to, and writes
//! `target/simulation-summary.json`. The second replays one seed; if it fails, the plan is shortened while it
//! still fails, and printed with what broke. Exit code 1 if anything broke, or if something that must happen
//! never did.

use std::io::Write as _;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use causet::sim::batch::BatchSummary;
use causet::sim::plan::Plan;
use causet::sim::run::{RunReport, run};
use causet::sim::shrink::shrink;
use clap::Parser;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Simulates whole clusters under faults, and judges what their clients saw.
#[derive(Debug, Parser)]
struct Arguments {
    /// How many seeds to run
    #[arg(long, default_value_t = 1_000)]
    seeds: u64,
    /// The first of them
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Replay this seed alone, and shorten its plan if it fails
    #[arg(long)]
    seed: Option<u64>,
    /// Threads; all cores if not given
    #[arg(long)]
    threads: Option<usize>,
    /// Stop after this many seconds, whatever is left
    #[arg(long)]
    seconds: Option<u64>,
    #[command(flatten)]
    kind: PlanKind,
    /// Stop at the first seed that fails
    #[arg(long)]
    first: bool,
    /// Trials to shorten a failing plan
    #[arg(long, default_value_t = 400)]
    tries: usize,
}

/// Which plans; without any of these, those for clusters without shards.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
struct PlanKind {
    /// With faults about the life and end of origins on top: forgetting, long absences, isolated restarts, many restarts, many deletes, more deletes than are kept
    #[arg(long)]
    ends: bool,
    /// Clusters with shards, and faults about these on top
    #[arg(long, conflicts_with = "ends")]
    shards: bool,
    /// With shards, and keys dealt anew under way
    #[arg(long)]
    reshard: bool,
    /// Any of these with nodes that keep what they have on disks, and machines that lose their power
    #[arg(long)]
    disks: bool,
    /// Any of these with disks and accidents: empty starts, old snapshots, a forgotten shard, mutual forgetting, crashes during a merge, wrong clocks
    #[arg(long, conflicts_with = "disks")]
    accidents: bool,
}

impl PlanKind {
    fn plan(&self, seed: u64) -> Plan {
        let plan = match self.flag() {
            " --ends" => Plan::with_lifecycle_faults(seed),
            " --reshard --ends" => Plan::with_reshards_and_lifecycle_faults(seed),
            " --shards" => Plan::with_shards(seed),
            " --reshard" => Plan::with_reshards(seed),
            _ => Plan::from_seed(seed),
        };
        match self.disk_flag() {
            " --accidents" => plan.with_accidents(),
            " --disks" => plan.on_disks(),
            _ => plan,
        }
    }

    fn disk_flag(&self) -> &'static str {
        match (self.accidents, self.disks) {
            (true, _) => " --accidents",
            (_, true) => " --disks",
            _ => "",
        }
    }

    /// As on the command line.
    fn flag(&self) -> &'static str {
        match self {
            Self {
                ends: true,
                reshard: true,
                ..
            } => " --reshard --ends",
            Self { ends: true, .. } => " --ends",
            Self { reshard: true, .. } => " --reshard",
            Self { shards: true, .. } => " --shards",
            Self { .. } => "",
        }
    }
}

fn paused() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime without threads can be made")
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    // With RUST_LOG set, the replicas say what they do.
    env_logger::Builder::from_default_env()
        .format_timestamp(None)
        .init();
    match arguments.seed {
        Some(seed) => replay(&arguments, seed),
        None => run_all(&arguments),
    }
}

fn replay(arguments: &Arguments, seed: u64) -> ExitCode {
    let (plan, tries) = (arguments.kind.plan(seed), arguments.tries);
    let verdict = run(&plan, paused);
    println!("{:#?}", verdict.counts);
    println!("events {:?}, {:?}", verdict.events, verdict.network);
    let Some(first) = verdict.violations.first() else {
        println!("seed {seed}: all promises held");
        return ExitCode::SUCCESS;
    };
    println!(
        "seed {seed}: {} violations; shortening the plan …",
        verdict.violations.len()
    );
    let fails = |plan: &Plan| {
        let verdict = run(plan, paused);
        verdict.violations.iter().any(|v| v.name == first.name)
    };
    // What the replicas say is of interest in the first run and in the last one.
    let level = log::max_level();
    log::set_max_level(log::LevelFilter::Off);
    let short = shrink(&plan, tries, fails);
    log::set_max_level(level);
    let shape = &short.cluster;
    println!(
        "{} nodes, starts {:?} ms, skews {:?} ms",
        shape.nodes, shape.starts_ms, shape.skews_ms
    );
    println!("{:?}, tight: {}", short.network, shape.small_limits);
    if let Some(shards) = &shape.shards {
        println!("{shards:?}");
    }
    for fault in &short.faults {
        println!("  {:>6} ms  {:?}", fault.at_ms, fault.event);
    }
    for request in &short.operations {
        println!("  {:>6} ms  {:?}", request.at_ms, request.event);
    }
    let verdict = run(&short, paused);
    println!("{:#?}", verdict.counts);
    for violation in &verdict.violations {
        println!("{}: {}", violation.name, violation.text);
    }
    ExitCode::FAILURE
}

fn run_all(arguments: &Arguments) -> ExitCode {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let threads = arguments.threads.unwrap_or(cores).max(1);
    let (next, stop) = (AtomicU64::new(arguments.from), AtomicBool::new(false));
    let end = arguments.from + arguments.seeds;
    let (done, verdicts) = mpsc::channel::<(Plan, RunReport)>();
    let began = tokio::time::Instant::now();
    let mut batch = BatchSummary::default();
    std::thread::scope(|scope| {
        for _ in 0..threads {
            let (done, next, stop) = (done.clone(), &next, &stop);
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= end {
                        break;
                    }
                    let plan = arguments.kind.plan(seed);
                    let verdict = run(&plan, paused);
                    if done.send((plan, verdict)).is_err() {
                        break;
                    }
                }
            });
        }
        drop(done);
        let mut reported = Duration::ZERO;
        for (plan, verdict) in verdicts {
            let plans = format!("{}{}", arguments.kind.flag(), arguments.kind.disk_flag());
            report_failure(&plan, &verdict, &plans);
            batch.add(&plan, verdict);
            let elapsed = began.elapsed();
            if elapsed > reported + Duration::from_secs(10) {
                reported = elapsed;
                progress(&batch, elapsed, arguments.seeds);
            }
            let late = arguments.seconds.is_some_and(|s| elapsed.as_secs() >= s);
            if late || arguments.first && !batch.failures.is_empty() {
                stop.store(true, Ordering::Relaxed);
            }
        }
    });
    finish(&batch, began.elapsed(), threads)
}

fn report_failure(plan: &Plan, verdict: &RunReport, plans: &str) {
    if let Some(violation) = verdict.violations.first() {
        println!("seed {}: {}", plan.seed, violation.name);
        println!("  {}", violation.text.replace('\n', "\n  "));
        println!(
            "  replay: cargo run --release --example simulate -- --seed {}{plans}",
            plan.seed
        );
    }
}

#[expect(clippy::cast_precision_loss, reason = "figures for a human")]
fn progress(batch: &BatchSummary, elapsed: Duration, of: u64) {
    let seconds = elapsed.as_secs_f64();
    println!(
        "{:>6.0} s: {} of {of} seeds, {:.1}/s, {:.1} simulated hours, {:.0} simulated seconds per second, {} failed",
        seconds,
        batch.seeds,
        batch.seeds as f64 / seconds,
        batch.simulated_ms as f64 / 3_600_000.0,
        batch.simulated_ms as f64 / 1_000.0 / seconds,
        batch.failures.len()
    );
    // Whoever watches a pipe sees progress too; if nobody does, the run goes on.
    let _ = std::io::stdout().flush();
}

fn finish(batch: &BatchSummary, elapsed: Duration, threads: usize) -> ExitCode {
    progress(batch, elapsed, batch.seeds);
    println!("on {threads} threads; what happened:");
    for (name, count) in batch.kinds.iter().chain(&batch.counts) {
        println!("  {count:>12}  {name}");
    }
    write_summary(batch);
    let never = batch.coverage_gaps();
    for name in &never {
        println!("never happened, so nothing is known about it: {name}");
    }
    if batch.failures.is_empty() && never.is_empty() {
        println!("all promises held");
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn write_summary(batch: &BatchSummary) {
    let path = "target/simulation-summary.json";
    let written = serde_json::to_string_pretty(batch)
        .map_err(std::io::Error::other)
        .and_then(|json| std::fs::write(path, json));
    match written {
        Ok(()) => println!("written to {path}"),
        Err(error) => println!("{path} could not be written: {error}"),
    }
}
