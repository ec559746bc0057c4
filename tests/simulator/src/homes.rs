//! Redis clients at one or two sites, judged by the promise that a site behaves like one Redis.
//!
//! The real port and relay run over streams in memory. The clients (`workloads`) send each command
//! to the next node of their site (`pool`), while an `operator` restarts and reshards the cluster,
//! and injects one fault at a time. The `judge` allows no anomaly and no error, except those that
//! the present fault can cause. It also limits the waits of the commands that the fault has spared.
//!
//! Scripted tests use the [`Deployment`] without these clients.

mod connection;
mod deployment;
mod judge;
mod operator;
mod pool;
mod workloads;

use futures::future::{try_join, try_join_all};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

pub use self::connection::RedisConnection;
pub use self::deployment::{Deployment, GLOBAL_PREFIX, Layout};
use self::judge::Judge;
use self::operator::{Operator, Phase};
use self::pool::Pool;
use self::workloads::{Application, Records};
use crate::clock::in_virtual_time;
use crate::plan::Durability;
use crate::run::RunReport;
use crate::violation::Violation;

const APPLICATIONS: usize = 6;

/// Everything that happens in one run.
#[derive(Debug)]
pub struct HomesPlan {
    seed: u64,
    layout: Layout,
    phases: Vec<Phase>,
}

impl HomesPlan {
    /// Draws a cluster, and up to three phases that follow its start.
    pub fn from_seed(seed: u64) -> Self {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed ^ 0x403E);
        let mut layout = draw_layout(rng);
        if layout.disks == Some(Durability::Interval) && seed % 3 == 1 {
            layout.disks = Some(Durability::Background);
        }
        let count = 1 + usize::from(rng.random_bool(0.3));
        let mut phases: Vec<_> = (0..count).map(|_| Phase::draw(rng, &layout)).collect();
        phases.extend(rng.random_bool(0.5).then(|| Phase::draw_network_fault(rng)));
        Self {
            seed,
            layout,
            phases,
        }
    }

    /// Runs the plan on the current thread.
    pub fn run(&self) -> RunReport {
        in_virtual_time(Box::pin(async {
            let deployment = Deployment::new(&self.layout, self.seed);
            deployment.nodes().for_each(|node| deployment.start(node));
            let judge = Judge::new(&self.layout);
            let result = self.execute(&deployment, &judge).await;
            let mut counts = judge.counts();
            deployment.cluster().add_counters(&mut counts);
            RunReport {
                violations: result.err().into_iter().collect(),
                counts,
                network: deployment.network.stats(),
                events: deployment.network.history(),
                simulated_ms: judge.now_ms(),
            }
        }))
    }

    async fn execute(&self, deployment: &Deployment, judge: &Judge) -> Result<(), Violation> {
        let rng = &mut ChaCha8Rng::seed_from_u64(self.seed);
        let records = Records::default();
        let operator = Operator::new(deployment, judge, rng.random());
        let applications = (0..APPLICATIONS).map(|number| {
            let pool = Pool::new(deployment, judge, number % self.layout.sites.len());
            Application::new(number, pool, judge, &records, rng.random()).run(&operator.pace)
        });
        try_join(try_join_all(applications), operator.perform(&self.phases)).await?;
        Ok(())
    }
}

fn draw_layout(rng: &mut ChaCha8Rng) -> Layout {
    let sites = if rng.random_bool(0.3) {
        vec![rng.random_range(2..=4)]
    } else {
        Vec::from([(); 2].map(|()| 2 + u8::from(rng.random_bool(0.25))))
    };
    let shards_max = sites.iter().sum::<u8>() / 2;
    let disks = [None, Some(Durability::Interval), Some(Durability::Always)];
    Layout {
        sites,
        // At shorter distances, a home also forwards to the owners in the other site.
        round_trip_ms: rng.random_range(30..160),
        shards: (shards_max > 1 && rng.random_bool(0.6)).then(|| rng.random_range(2..=shards_max)),
        disks: disks[rng.random_range(0..disks.len())],
        skew_max_ms: 100,
    }
}

async fn sleep_ms(ms: u64) {
    tokio::time::sleep(std::time::Duration::from_millis(ms)).await;
}
