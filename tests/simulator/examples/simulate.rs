//! Runs the deterministic simulator on many seeds, or replays one:
//!
//! ```sh
//! cargo simulate --seeds 100000
//! cargo simulate --seed 4711
//! ```
//!
//! The first command runs seeds 1 to 100,000 on all cores. It prints a summary and writes it to
//! `target/simulation-summary.json`. The second command replays one seed. If the run fails, the
//! program shrinks the seed's plan (its scenario of requests and faults) and prints the plan with
//! the violations.
//!
//! The exit code is 1 after any violation. It is also 1 if an event that the seeds are required to
//! exercise never occurred.

use std::fmt::Debug;
use std::io::Write as _;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use causet_simulator::batch::BatchSummary;
use causet_simulator::homes::HomesPlan;
use causet_simulator::homes::linearizable::LinearizablePlan;
use causet_simulator::plan::Plan;
use causet_simulator::run::{RunReport, run};
use causet_simulator::shrink::shrink;
use causet_simulator::site::simulation::SitePlan;
use clap::Parser;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Simulates whole clusters under faults, and checks the histories that their clients observe.
#[derive(Debug, Parser)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
struct Arguments {
    /// Number of seeds to run
    #[arg(long, default_value_t = 1_000)]
    seeds: u64,
    /// First seed to run
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Replay only this seed, and minimize its plan if it fails
    #[arg(long)]
    seed: Option<u64>,
    /// Number of threads [default: one per core]
    #[arg(long)]
    threads: Option<usize>,
    /// Stop after this many seconds, even if seeds remain
    #[arg(long)]
    seconds: Option<u64>,
    #[command(flatten)]
    kind: PlanKind,
    /// Run a web site in two regions with tiny budgets, and judge it by what its users expect
    #[arg(long, conflicts_with = "PlanKind")]
    site: bool,
    /// Run the Redis port at one or two sites, and judge its locks, counters and reads
    #[arg(long, conflicts_with_all = ["PlanKind", "site", "strings"])]
    homes: bool,
    /// With --homes: run transactions instead, and look for halves of them
    #[arg(long, requires = "homes")]
    groups: bool,
    /// With --homes: add to the same fields, scores and fractions at all sites instead
    #[arg(long, requires = "homes", conflicts_with = "groups")]
    counts: bool,
    /// With --homes: push and pop jobs instead, also while a site is away
    #[arg(long, requires = "homes", conflicts_with_all = ["groups", "counts"])]
    queues: bool,
    /// With --homes: run groups that last seconds instead, and let the faults hit them
    #[arg(long, requires = "homes", conflicts_with_all = ["groups", "counts", "queues"])]
    long_groups: bool,
    /// Take regions through one failure at a time, and judge their replies for linearizability
    #[arg(long, conflicts_with_all = ["PlanKind", "site", "homes", "strings"])]
    linearizable: bool,
    /// With --linearizable: let two regions share global keys and queues, also through take-overs
    #[arg(long, requires = "linearizable")]
    shared: bool,
    /// With --linearizable: let the clients send pipelines
    #[arg(long, requires = "linearizable")]
    pipelines: bool,
    /// Add clients of Redis strings; not with --homes
    #[arg(long)]
    strings: bool,
    /// Stop at the first seed that fails
    #[arg(long)]
    first: bool,
    /// Print two hashes for each seed: of what clients and disks see, and of the peers' traffic
    #[arg(long)]
    hashes: bool,
    /// Maximum number of runs spent on minimizing a failing plan
    #[arg(long, default_value_t = 400)]
    tries: usize,
}

impl Arguments {
    fn linearizable_plan(&self, seed: u64) -> LinearizablePlan {
        let plan = if self.shared {
            LinearizablePlan::with_shared_keys(seed)
        } else {
            LinearizablePlan::from_seed(seed)
        };
        LinearizablePlan {
            has_pipelines: self.pipelines,
            ..plan
        }
    }

    fn homes_plan(&self, seed: u64) -> HomesPlan {
        let plan = if self.groups {
            HomesPlan::with_groups(seed)
        } else if self.counts {
            HomesPlan::with_counts(seed)
        } else if self.queues {
            HomesPlan::with_queues(seed)
        } else if self.long_groups {
            HomesPlan::with_long_groups(seed)
        } else {
            HomesPlan::from_seed(seed)
        };
        plan.varied()
    }

    fn plan(&self, seed: u64) -> Plan {
        let plan = self.kind.plan(seed);
        if self.strings {
            plan.with_strings()
        } else {
            plan
        }
    }

    fn site_plan(&self, seed: u64) -> SitePlan {
        let plan = SitePlan::from_seed(seed);
        if self.strings {
            plan.with_strings()
        } else {
            plan
        }
    }
}

/// Selects the plans. The default is an unsharded cluster without disks.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
struct PlanKind {
    /// Add lifecycle faults: forgetting, long absences, isolated restarts, many restarts, many
    /// deletes, and tombstone overflow
    #[arg(long)]
    ends: bool,
    /// Use sharded clusters, and add faults that involve shards
    #[arg(long, conflicts_with = "ends")]
    shards: bool,
    /// Use sharded clusters, and reshard them during the run
    #[arg(long)]
    reshard: bool,
    /// Give the nodes disks, and add power cuts and disk faults; combines with the flags above
    #[arg(long)]
    disks: bool,
    /// Like --disks, plus accidents: empty starts, old snapshots, a forgotten shard, mutual
    /// forgetting, crashes during a merge, and wrong clocks
    #[arg(long, conflicts_with = "disks")]
    accidents: bool,
    /// Spread the nodes over regions with round trips up to 600 ms, jitter, loss and limited
    /// bandwidth, and make some values large; combines with the flags above
    #[arg(long)]
    distance: bool,
    /// Add outages: long faults, faults during slow copies, store limits, hung disks, and an
    /// operator who trusts the cluster's checks; combines with the flags above
    #[arg(long)]
    outages: bool,
    /// Limit the stores, and write more evictable keys than fit; combines with the flags above
    #[arg(long)]
    evict: bool,
    /// Add snapshots, lists and batch writes; combines with the flags above
    #[arg(long)]
    batches: bool,
    /// Add clients that patch counters, objects and sets; combines with the flags above
    #[arg(long)]
    patches: bool,
    /// Like --patches, with touches, if-exists and forced deletes
    #[arg(long, conflicts_with = "patches")]
    touches: bool,
    /// Make a third of the clients send `Prefer: available`; combines with the flags above
    #[arg(long)]
    available: bool,
    /// Leave out the watching clients
    #[arg(long)]
    no_watchers: bool,
    /// Give background jobs their usual budgets, in which a run's jobs take one step each
    #[arg(long)]
    usual_budgets: bool,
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
        let plan = match self.disk_flag() {
            " --accidents" => plan.with_accidents(),
            " --disks" => plan.on_disks(),
            _ => plan,
        };
        let plan = if self.distance {
            plan.at_distance()
        } else {
            plan
        };
        let plan = if self.outages {
            plan.with_outages()
        } else {
            plan
        };
        let plan = if self.evict {
            plan.with_eviction()
        } else {
            plan
        };
        let plan = if self.batches {
            plan.with_batches()
        } else {
            plan
        };
        let plan = if self.available {
            plan.with_available_clients()
        } else {
            plan
        };
        let plan = if self.no_watchers {
            plan
        } else {
            plan.with_watchers()
        };
        let plan = if self.usual_budgets {
            plan
        } else {
            plan.with_tiny_budgets()
        };
        if self.touches {
            return plan.with_patches().with_touches().with_increment_bursts();
        }
        if self.patches {
            return plan.with_patches().with_increment_bursts();
        }
        plan
    }

    /// Returns all command-line flags that select these plans, with a leading space.
    fn flags(&self) -> String {
        let distance = if self.distance { " --distance" } else { "" };
        let outages = if self.outages { " --outages" } else { "" };
        let evict = if self.evict { " --evict" } else { "" };
        let batches = if self.batches { " --batches" } else { "" };
        let patches = if self.patches { " --patches" } else { "" };
        let touches = if self.touches { " --touches" } else { "" };
        let available = if self.available { " --available" } else { "" };
        let watchers = if self.no_watchers {
            " --no-watchers"
        } else {
            ""
        };
        let budgets = if self.usual_budgets {
            " --usual-budgets"
        } else {
            ""
        };
        format!(
            "{}{}{distance}{outages}{evict}{batches}{patches}{touches}{available}{watchers}{budgets}",
            self.flag(),
            self.disk_flag()
        )
    }

    fn disk_flag(&self) -> &'static str {
        match (self.accidents, self.disks) {
            (true, _) => " --accidents",
            (_, true) => " --disks",
            _ => "",
        }
    }

    /// Returns the command-line flags that select this kind of cluster, with a leading space.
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

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    // Set RUST_LOG to see the nodes' logs.
    env_logger::Builder::from_default_env()
        .format_timestamp(None)
        .init();
    match arguments.seed {
        Some(seed) if arguments.site => {
            replay_whole(seed, &arguments.site_plan(seed), SitePlan::run)
        }
        Some(seed) if arguments.homes => {
            replay_whole(seed, &arguments.homes_plan(seed), HomesPlan::run)
        }
        Some(seed) if arguments.linearizable => replay_whole(
            seed,
            &arguments.linearizable_plan(seed),
            LinearizablePlan::run,
        ),
        Some(seed) => replay(&arguments, seed),
        None => run_all(&arguments),
    }
}

/// Replays a plan that cannot be minimized.
fn replay_whole<P: Debug>(seed: u64, plan: &P, run: fn(&P) -> RunReport) -> ExitCode {
    let report = run(plan);
    println!("{:#?}\n{plan:?}", report.counts);
    if let Some(violation) = report.violations.first() {
        println!("{}: {}", violation.name, violation.text);
        return ExitCode::FAILURE;
    }
    println!("seed {seed}: no violations");
    ExitCode::SUCCESS
}

fn run_one(arguments: &Arguments, seed: u64) -> BatchSummary {
    let mut result = BatchSummary::default();
    if arguments.site {
        result.add_report(seed, arguments.site_plan(seed).run());
    } else if arguments.homes {
        result.add_report(seed, arguments.homes_plan(seed).run());
    } else if arguments.linearizable {
        result.add_report(seed, arguments.linearizable_plan(seed).run());
    } else {
        let plan = arguments.plan(seed);
        result.add(&plan, run(&plan));
    }
    result
}

fn replay(arguments: &Arguments, seed: u64) -> ExitCode {
    let plan = arguments.plan(seed);
    let tries = arguments.tries;
    let report = run(&plan);
    println!("{:#?}", report.counts);
    println!("events {:?}, {:?}", report.events, report.network);
    let Some(first) = report.violations.first() else {
        println!("seed {seed}: no violations");
        return ExitCode::SUCCESS;
    };
    println!(
        "seed {seed}: {} violations; minimizing the plan …",
        report.violations.len()
    );
    let fails = |plan: &Plan| {
        let report = run(plan);
        report.violations.iter().any(|v| v.name == first.name)
    };
    // Only the logs of the original run and of the minimized run are of interest.
    let level = log::max_level();
    log::set_max_level(log::LevelFilter::Off);
    let short = shrink(&plan, tries, fails);
    log::set_max_level(level);
    let cluster = &short.cluster;
    println!(
        "{} nodes, starts {:?} ms, skews {:?} ms",
        cluster.nodes, cluster.starts_ms, cluster.skews_ms
    );
    println!(
        "{:?}, small limits: {}",
        short.network, cluster.small_limits
    );
    if let Some(shards) = &cluster.shards {
        println!("{shards:?}");
    }
    if let Some(regions) = &cluster.regions {
        println!("{regions:?}");
    }
    println!("disks: {:?}, {:?}", cluster.disks, cluster.outages);
    println!(
        "forget after: {:?} ms, most tombstones: {:?}",
        cluster.forget_after_ms, cluster.tombstones_max
    );
    println!("slow heartbeats: {}", cluster.slow_heartbeats);
    println!("most due keys of a feed: {:?}", cluster.watch_due_max);
    for watcher in &short.watchers {
        println!("{watcher:?}");
    }
    for fault in &short.faults {
        println!("  {:>6} ms  {:?}", fault.at_ms, fault.event);
    }
    for request in &short.operations {
        println!("  {:>6} ms  {:?}", request.at_ms, request.event);
    }
    for request in &short.patch_requests {
        println!("  {:>6} ms  {:?}", request.at_ms, request.event);
    }
    for request in &short.string_requests {
        println!("  {:>6} ms  {:?}", request.at_ms, request.event);
    }
    let report = run(&short);
    println!("{:#?}", report.counts);
    for violation in &report.violations {
        println!("{}: {}", violation.name, violation.text);
    }
    ExitCode::FAILURE
}

fn run_all(arguments: &Arguments) -> ExitCode {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let threads = arguments.threads.unwrap_or(cores).max(1);
    let next = AtomicU64::new(arguments.from);
    let stop = AtomicBool::new(false);
    let end = arguments.from + arguments.seeds;
    let (done, reports) = mpsc::channel();
    let started = tokio::time::Instant::now();
    let mut batch = BatchSummary::default();
    std::thread::scope(|scope| {
        for _ in 0..threads {
            let done = done.clone();
            let next = &next;
            let stop = &stop;
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= end {
                        break;
                    }
                    if done.send(run_one(arguments, seed)).is_err() {
                        break;
                    }
                }
            });
        }
        drop(done);
        let mut reported = Duration::ZERO;
        for result in reports {
            report_failures(&result, arguments);
            batch.merge(result);
            let elapsed = started.elapsed();
            if elapsed > reported + Duration::from_secs(10) {
                reported = elapsed;
                progress(&batch, elapsed, arguments.seeds);
            }
            let is_out_of_time = arguments.seconds.is_some_and(|s| elapsed.as_secs() >= s);
            if is_out_of_time || arguments.first && !batch.failures.is_empty() {
                stop.store(true, Ordering::Relaxed);
            }
        }
    });
    if arguments.hashes {
        for (seed, (transcript, traffic)) in &batch.hashes {
            println!("hashes of seed {seed}: {transcript:016x} {traffic:016x}");
        }
    }
    let gaps = if arguments.site {
        batch.site_coverage_gaps()
    } else if arguments.linearizable {
        batch.linearizable_coverage_gaps()
    } else if arguments.groups {
        batch.group_coverage_gaps()
    } else if arguments.counts {
        batch.count_coverage_gaps()
    } else if arguments.queues {
        batch.queue_coverage_gaps()
    } else if arguments.long_groups {
        batch.long_group_coverage_gaps()
    } else if arguments.homes {
        batch.home_coverage_gaps()
    } else {
        batch.coverage_gaps()
    };
    finish(&batch, &gaps, started.elapsed(), threads)
}

fn report_failures(result: &BatchSummary, arguments: &Arguments) {
    let site = if arguments.site { " --site" } else { "" };
    let homes = if arguments.homes { " --homes" } else { "" };
    let groups = if arguments.groups { " --groups" } else { "" };
    let counts = if arguments.counts { " --counts" } else { "" };
    let queues = if arguments.queues { " --queues" } else { "" };
    let long = if arguments.long_groups {
        " --long-groups"
    } else {
        ""
    };
    let strings = if arguments.strings { " --strings" } else { "" };
    let flags = if arguments.linearizable {
        " --linearizable".to_owned()
    } else {
        arguments.kind.flags()
    };
    for (seed, violations) in &result.failures {
        println!("seed {seed}: {}", violations[0].name);
        println!("  {}", violations[0].text.replace('\n', "\n  "));
        println!(
            "  replay: cargo simulate --seed {seed}{site}{homes}{groups}{counts}{queues}{long}{flags}{strings}"
        );
    }
}

#[expect(clippy::cast_precision_loss, reason = "the figures are only displayed")]
fn progress(batch: &BatchSummary, elapsed: Duration, total: u64) {
    let seconds = elapsed.as_secs_f64();
    println!(
        "{:>6.0} s: {} of {total} seeds, {:.1}/s, {:.1} simulated hours, \
         {:.0} simulated seconds per second, {} failed",
        seconds,
        batch.seeds,
        batch.seeds as f64 / seconds,
        batch.simulated_ms as f64 / 3_600_000.0,
        batch.simulated_ms as f64 / 1_000.0 / seconds,
        batch.failures.len()
    );
    // Flush so that progress shows through a pipe. A failed flush must not end the run.
    let _ = std::io::stdout().flush();
}

fn finish(batch: &BatchSummary, gaps: &[String], elapsed: Duration, threads: usize) -> ExitCode {
    progress(batch, elapsed, batch.seeds);
    println!("on {threads} threads; events:");
    for (name, count) in batch.kinds.iter().chain(&batch.counts) {
        println!("  {count:>12}  {name}");
    }
    write_summary(batch);
    for name in gaps {
        println!("not covered, because it never occurred: {name}");
    }
    if batch.failures.is_empty() && gaps.is_empty() {
        println!("no violations");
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
