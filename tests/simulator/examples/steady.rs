//! Runs a simulated cluster for a long time and checks that its state does not grow:
//!
//! ```sh
//! cargo steady month
//! cargo steady restarts
//! ```
//!
//! `month` runs three nodes under steady writes and deletes, restarts one of them empty every eight
//! hours, and measures the size of their state every week. `restarts` restarts nodes a thousand
//! times, and measures after the tenth restart, after the last, and after an idle week. The exit
//! code is 1 if any size has grown since the first measurement, or after any violation.

use std::process::ExitCode;

use causet_simulator::steady::{Measurement, SteadyPlan, grown, run};
use clap::{Parser, Subcommand};
use peak_alloc::PeakAlloc;

#[global_allocator]
static ALLOCATED: PeakAlloc = PeakAlloc;

/// Simulates a cluster for a long time, and checks that its state does not grow.
#[derive(Debug, Parser)]
struct Arguments {
    #[command(subcommand)]
    scenario: Scenario,
    /// Seed for all random choices
    #[arg(long, default_value_t = 1, global = true)]
    seed: u64,
}

#[derive(Debug, Clone, Copy, Subcommand)]
enum Scenario {
    /// Simulate 30 days, restarting each node once a day
    Month {
        /// Milliseconds between the requests of each of the four clients
        #[arg(long, default_value_t = 5_000)]
        every_ms: u64,
        /// Number of days to simulate
        #[arg(long, default_value_t = 30)]
        days: u32,
        /// Days between measurements
        #[arg(long, default_value_t = 7, value_parser = clap::value_parser!(u32).range(1..))]
        count_days: u32,
    },
    /// Restart a node every 20 seconds
    Restarts {
        /// Number of restarts
        #[arg(long, default_value_t = 1_000)]
        restarts: u32,
        /// Skip the idle week at the end
        #[arg(long)]
        hasty: bool,
    },
}

impl Scenario {
    fn plan(self, seed: u64) -> SteadyPlan {
        let plan = SteadyPlan {
            nodes: 3,
            seed,
            clients: 4,
            keys_each: 20,
            request_every_ms: 1_000,
            restart_every_ms: 20_000,
            down_ms: 2_000,
            measure_after: Vec::new(),
            idle_week: false,
        };
        match self {
            Self::Month {
                every_ms,
                days,
                count_days,
            } => {
                let whole = (1..=days / count_days).map(|count| count * count_days);
                let rest = Some(days).filter(|days| days % count_days > 0);
                SteadyPlan {
                    keys_each: 100,
                    request_every_ms: every_ms,
                    restart_every_ms: 8 * 3_600_000,
                    down_ms: 60_000,
                    measure_after: whole.chain(rest).map(|day| day * 3).collect(),
                    ..plan
                }
            }
            Self::Restarts { restarts, hasty } => SteadyPlan {
                measure_after: vec![10, restarts],
                idle_week: !hasty,
                ..plan
            },
        }
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "measures the real duration of the run, not virtual time"
)]
fn now() -> std::time::Instant {
    std::time::Instant::now()
}

fn allocated() -> Option<u64> {
    u64::try_from(ALLOCATED.current_usage()).ok()
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    env_logger::Builder::from_default_env()
        .format_timestamp(None)
        .init();
    let started = now();
    let plan = arguments.scenario.plan(arguments.seed);
    let report = run(&plan, allocated, move |measurement| {
        let days = measurement.after.as_secs_f64() / 86_400.0;
        let seconds = started.elapsed();
        println!(
            "{days:.2} simulated days, {} restarts: measured after {:.0} s",
            measurement.restarts,
            seconds.as_secs_f64()
        );
    });
    println!();
    print_table(&report.measurements);
    println!("\nevents:");
    for (name, count) in &report.counts {
        println!("  {count:>10}  {name}");
    }
    let mut failed = false;
    for violation in &report.violations {
        failed = true;
        println!("violation: {}: {}", violation.name, violation.text);
    }
    for (at, later) in report.measurements.iter().enumerate().skip(1) {
        for name in grown(&report.measurements[0], later) {
            let size = &later.sizes[&name];
            println!("measurement {}: {name} has grown to {size}", at + 1);
            failed = true;
        }
    }
    println!("took {:.0} s", started.elapsed().as_secs_f64());
    if failed {
        return ExitCode::FAILURE;
    }
    println!("nothing has grown");
    ExitCode::SUCCESS
}

fn print_table(measurements: &[Measurement]) {
    let Some(last) = measurements.last() else {
        return;
    };
    let print_row = |name: &str, cells: Vec<String>| {
        let cells: Vec<String> = cells.iter().map(|cell| format!("{cell:>12}")).collect();
        println!("{name:<52}{}", cells.concat());
    };
    let day = |f: &Measurement| format!("day {:.2}", f.after.as_secs_f64() / 86_400.0);
    print_row("after", measurements.iter().map(day).collect());
    let restarts = |f: &Measurement| f.restarts.to_string();
    print_row("restarts", measurements.iter().map(restarts).collect());
    for name in last.sizes.keys() {
        let cell = |f: &Measurement| f.sizes.get(name).map_or("-".to_owned(), u64::to_string);
        print_row(name, measurements.iter().map(cell).collect());
    }
}
