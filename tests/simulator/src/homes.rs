//! Redis clients at one or two sites, judged by the promise that a site behaves like one Redis.
//!
//! The real port and relay run over streams in memory. The clients (`workloads`) send each command
//! to the next node of their site (`pool`), while an `operator` restarts and reshards the cluster,
//! and injects one fault at a time. The `judge` allows no anomaly and no error, except those that
//! the present fault can cause. It also limits the waits of the commands that the fault has spared.
//! Other runs have the clients of `groups` instead, which look for halves of transactions, those of
//! `counts`, which add to the same keys at all sites, or the producers and workers of `queues`.
//! In `long_groups`, groups last seconds, and the faults hit them while they run.
//! The runs of [`linearizable`] have their own clients, faults and judge.
//!
//! Scripted tests use the [`Deployment`] without these clients.

mod connection;
mod counts;
mod deployment;
mod groups;
mod judge;
pub mod linearizable;
mod long_groups;
mod node_tasks;
mod operator;
mod pool;
mod queues;
mod workloads;

use futures::future::{try_join, try_join_all};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

pub use self::connection::RedisConnection;
use self::counts::Counts;
pub use self::deployment::{Deployment, GLOBAL_PREFIX, Layout};
use self::groups::Groups;
use self::judge::Judge;
use self::long_groups::{Episode, LongGroups};
use self::operator::{Backlog, HomeFault, Operator, Phase};
use self::pool::Pool;
use self::queues::Queues;
use self::workloads::{Application, Records};
use crate::clock::in_virtual_time;
use crate::plan::Durability;
use crate::run::RunReport;
use crate::violation::Violation;
pub use crate::work::{GroupRun, WorkLog, WorkStep};

const APPLICATIONS: usize = 6;

/// The limit of the stores in a run that fills them.
const SMALL_STORE_BYTES: u64 = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Workload {
    Decisions,
    Groups,
    Counts,
    Queues,
    LongGroups,
}

/// Everything that happens in one run.
#[derive(Debug)]
pub struct HomesPlan {
    seed: u64,
    layout: Layout,
    phases: Vec<Phase>,
    /// These replace the phases in a run with long groups.
    episodes: Vec<Episode>,
    workload: Workload,
    /// True if the queues are databases with the role `queue`.
    has_queue_roles: bool,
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
            episodes: Vec::new(),
            workload: Workload::Decisions,
            has_queue_roles: false,
        }
    }

    /// Like [`HomesPlan::from_seed`], for clients that write in groups. Each such run has a crash,
    /// and a quarter of them fill the stores.
    pub fn with_groups(seed: u64) -> Self {
        let mut plan = Self::from_seed(seed);
        let rng = &mut ChaCha8Rng::seed_from_u64(seed ^ 0x6209);
        plan.workload = Workload::Groups;
        plan.phases.truncate(2);
        plan.phases.push(Phase::Fault {
            fault: HomeFault::Crash {
                power_cut: rng.random(),
            },
            lasts_ms: rng.random_range(10..2_000),
        });
        plan.phases
            .extend(rng.random_bool(0.25).then_some(Phase::FullStore));
        plan
    }

    /// Like [`HomesPlan::from_seed`], for clients that count. Each such run has a partition,
    /// in which two thirds of the clusters forget the missing members.
    pub fn with_counts(seed: u64) -> Self {
        let mut plan = Self::from_seed(seed);
        let rng = &mut ChaCha8Rng::seed_from_u64(seed ^ 0xC0_0475);
        plan.workload = Workload::Counts;
        plan.phases.truncate(2);
        let is_cut = plan.layout.sites.len() > 1 && rng.random();
        let partition = Phase::Fault {
            fault: if is_cut {
                HomeFault::Cut
            } else {
                HomeFault::LoneNode
            },
            lasts_ms: rng.random_range(6_000..16_000),
        };
        plan.phases.insert(rng.random_range(0..2), partition);
        plan
    }

    /// Like [`HomesPlan::from_seed`], for job queues. In each such run with two sites, one is lost,
    /// frozen or cut off, and then returns.
    pub fn with_queues(seed: u64) -> Self {
        let mut plan = Self::from_seed(seed);
        let rng = &mut ChaCha8Rng::seed_from_u64(seed ^ 0x10B5);
        plan.workload = Workload::Queues;
        plan.phases.truncate(2);
        if plan.layout.sites.len() > 1 {
            // Without disks, the shards that only the lost site owns would be empty for good.
            let may_be_lost = plan.layout.disks.is_some() || plan.layout.shards.is_none();
            let faults = [HomeFault::Cut, HomeFault::FrozenSite, HomeFault::LostSite];
            let outage = Phase::Fault {
                fault: faults[rng.random_range(0..2 + usize::from(may_be_lost))],
                lasts_ms: rng.random_range(3_000..14_000),
            };
            plan.phases.insert(rng.random_range(0..2), outage);
        }
        plan
    }

    /// Draws a cluster, and groups that last seconds. A fault or a planned stop hits the last one.
    pub fn with_long_groups(seed: u64) -> Self {
        let mut plan = Self::from_seed(seed);
        let rng = &mut ChaCha8Rng::seed_from_u64(seed ^ 0x1046);
        plan.workload = Workload::LongGroups;
        plan.layout.freezes = true;
        plan.phases.clear();
        plan.episodes = Episode::draw_all(rng, &plan.layout);
        plan
    }

    /// Also draws near sites, a planned stop while the link between the sites has a backlog, and
    /// the role `queue`. A plan without these keeps the history that its seed has in the tests.
    #[must_use]
    pub fn varied(mut self) -> Self {
        let rng = &mut ChaCha8Rng::seed_from_u64(self.seed ^ 0x7A21);
        self.has_queue_roles = self.workload == Workload::Queues && rng.random_bool(0.6);
        if self.layout.sites.len() == 1 {
            return self;
        }
        if rng.random_bool(0.25) {
            self.layout.round_trip_ms = rng.random_range(0..30);
        }
        let has_room = !matches!(self.phases.last(), Some(Phase::FullStore));
        if self.workload != Workload::LongGroups && has_room && rng.random_bool(0.5) {
            let stop = Phase::StopInBacklog(Backlog::draw(rng));
            self.phases.insert(0, stop);
        }
        self
    }

    fn deploy(&self) -> Deployment {
        let mut deployment = Deployment::new(&self.layout, self.seed);
        if self.workload == Workload::Queues {
            queues::assign(&mut deployment, self.has_queue_roles);
            deployment.network.collect_relayed_replies();
        }
        for settings in deployment
            .settings
            .iter_mut()
            .filter(|_| self.workload != Workload::Decisions)
        {
            // Spans then cross frames, and repairs take several pages.
            if self.seed.is_multiple_of(2) {
                let is_long = self.workload == Workload::LongGroups;
                let (writes, bytes) = if is_long { (200, 200_000) } else { (3, 20_000) };
                settings.replication.batch_max_writes = writes;
                settings.replication.batch_max_bytes = bytes;
            }
            if matches!(self.phases.last(), Some(Phase::FullStore)) {
                settings.limits.store_max_bytes = SMALL_STORE_BYTES;
            }
            match (self.workload, self.seed / 3 % 3) {
                (Workload::Counts | Workload::Queues, 0) => {
                    settings.membership.forget_after_ms = 4_000;
                }
                (Workload::Counts, 1) => settings.limits.tombstones_max = 1,
                _ => {}
            }
        }
        deployment
    }

    /// Runs the plan on the current thread.
    pub fn run(&self) -> RunReport {
        in_virtual_time(Box::pin(async {
            let deployment = self.deploy();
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
                transcript: deployment.network.transcript().digest(),
                simulated_ms: judge.now_ms(),
            }
        }))
    }

    async fn execute(&self, deployment: &Deployment, judge: &Judge) -> Result<(), Violation> {
        let rng = &mut ChaCha8Rng::seed_from_u64(self.seed);
        let records = Records::default();
        let mut operator = Operator::new(deployment, judge, rng.random());
        operator.takes_over =
            self.workload == Workload::Queues && (!self.has_queue_roles || rng.random());
        if self.workload == Workload::LongGroups {
            let groups = LongGroups::new(deployment, judge, &operator, &self.layout);
            return groups.run(&self.episodes, rng).await;
        }
        let groups = Groups::new(deployment, judge);
        let pool = |number| Pool::new(deployment, judge, number % self.layout.sites.len());
        let counts = Counts::new(judge);
        let has_visits = !self.seed.is_multiple_of(4);
        let queues = Queues::new(
            judge,
            self.layout.sites.len(),
            has_visits,
            self.has_queue_roles,
        );
        let pace = &operator.pace;
        let work = async |number, seed| match self.workload {
            Workload::Decisions => {
                Application::new(number, pool(number), judge, &records, seed)
                    .run(pace)
                    .await
            }
            Workload::Groups => groups.work(number, pool(number), seed, pace).await,
            Workload::Counts => counts.work(pool(number), seed, pace).await,
            Workload::Queues => queues.work(pool(number), seed, pace).await,
            Workload::LongGroups => unreachable!("long groups have their own applications"),
        };
        let applications = (0..APPLICATIONS).map(|number| work(number, rng.random()));
        try_join(try_join_all(applications), operator.perform(&self.phases)).await?;
        for site in 0..self.layout.sites.len() {
            groups.audit(pool(site)).await?;
        }
        let mut pools: Vec<_> = (0..self.layout.sites.len()).map(pool).collect();
        if self.workload == Workload::Queues {
            return queues
                .audit(&mut pools, &deployment.network.take_relayed_replies())
                .await;
        }
        counts.audit(&mut pools).await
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
        freezes: false,
    }
}

async fn sleep_ms(ms: u64) {
    tokio::time::sleep(std::time::Duration::from_millis(ms)).await;
}
