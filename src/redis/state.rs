//! The state that a node's Redis connections share, and the state that each connection keeps
//! between commands.

pub(crate) mod client;
pub(crate) mod clients;
pub(crate) mod command_totals;
mod delegated;
pub(crate) mod foreign_watches;
pub(crate) mod hazards;
pub(crate) mod held;
pub(crate) mod home_link;
pub(crate) mod job_credit;
pub(crate) mod job_databases;
pub(crate) mod key_samples;
pub(crate) mod listings;
pub(crate) mod long_groups;
pub(crate) mod pace;
pub(crate) mod read_keys;
mod refused_names;
pub(crate) mod shutdown;
pub(crate) mod site;
pub(crate) mod slow_log;
mod stand_ins;
pub(crate) mod statistics;
pub(crate) mod tickets;
mod times;
pub(crate) mod usage;
pub(crate) mod watches;

use std::sync::atomic::AtomicU64;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use self::clients::ClientRegistry;
use self::delegated::DelegatedHistories;
use self::key_samples::KeySamples;
use self::long_groups::LongGroups;
use self::pace::CommandTimer;
use self::refused_names::RefusedNames;
use self::shutdown::Shutdown;
use self::site::SiteState;
use self::slow_log::SlowLog;
use self::statistics::Statistics;
use self::times::DistinctTimes;
use super::keyspace::cursors::Cursors;
use super::resp::input::Overdraft;
use super::resp::parser::RequestLimits;
use super::resp::request::ARGUMENT_WEIGHT;
use crate::budget::{BodyBudget, ResponseBudget};
use crate::config::{Limits, Settings};
use crate::core::accounting::prefixes::KeyPrefixes;
use crate::redis::random;
use crate::security::Security;
use crate::service::site::SiteHandle;
use crate::service::{LogLimiter, SharedMetadata};
use crate::time::Uptime;

/// The lower and upper bound of the limit on item counts. That limit applies to a command's
/// arguments, and to a transaction's commands or keys. Between the bounds, the limit grows with the
/// memory budget for requests.
const ITEMS_MIN: usize = 100_000;
const ITEMS_MAX: usize = 1 << 20;

/// The settings, budgets and counts that all threads of the Redis port share.
#[derive(Debug)]
pub(crate) struct PortState {
    pub(crate) limits: Limits,
    pub(crate) evictable: KeyPrefixes,
    pub(crate) site: SiteState,
    pub(crate) has_directory: bool,
    pub(crate) security: Security,
    pub(crate) bodies: BodyBudget,
    pub(crate) responses: ResponseBudget,
    pub(crate) metadata: SharedMetadata,
    /// The causal history of the commands on keys that are assigned to other sites. It is kept
    /// separate so that this site's own commands do not wait for those sites' writes.
    pub(crate) assigned_metadata: SharedMetadata,
    pub(crate) delegated: DelegatedHistories,
    pub(crate) long_groups: LongGroups,
    pub(crate) times: DistinctTimes,
    pub(crate) uptime: Uptime,
    pub(crate) denial_log: LogLimiter,
    pub(crate) outage_log: LogLimiter,
    pub(crate) overdraft: Overdraft,
    pub(crate) statistics: Statistics,
    pub(crate) clients: ClientRegistry,
    pub(crate) slow_log: SlowLog,
    pub(crate) key_samples: KeySamples,
    pub(crate) refused_names: RefusedNames,
    /// Identifies this process. This number differs from that of each earlier process at this
    /// address.
    pub(crate) run: u64,
    pub(crate) shutdown: Shutdown,
    /// Gives commands a simulated duration. It is set only in the simulator.
    pub(crate) command_timer: OnceLock<Box<dyn CommandTimer>>,
    cursors: Mutex<Cursors>,
    latest_client_id: AtomicU64,
}

impl PortState {
    /// Creates the state. `run` identifies this process, and must differ from the numbers of
    /// earlier processes at this address.
    pub(crate) fn new(
        run: u64,
        settings: &Settings,
        security: Security,
        bodies: BodyBudget,
        responses: ResponseBudget,
        site: SiteHandle,
    ) -> Self {
        let uptime = Uptime::starting();
        Self {
            limits: settings.limits,
            evictable: settings.key_roles().evictable,
            site: SiteState::new(site, settings, run),
            has_directory: settings.storage.data_dir.is_some(),
            security,
            bodies,
            responses,
            metadata: SharedMetadata::default(),
            assigned_metadata: SharedMetadata::default(),
            delegated: DelegatedHistories::default(),
            long_groups: LongGroups::default(),
            times: DistinctTimes::default(),
            uptime,
            denial_log: LogLimiter::new(uptime),
            outage_log: LogLimiter::new(uptime),
            overdraft: Overdraft::new(settings.limits.body_max_bytes / 2),
            statistics: Statistics::default(),
            clients: ClientRegistry::default(),
            slow_log: SlowLog::default(),
            key_samples: KeySamples::default(),
            refused_names: RefusedNames::default(),
            run,
            shutdown: Shutdown::default(),
            command_timer: OnceLock::new(),
            cursors: Mutex::new(Cursors::new(random::any())),
            latest_client_id: AtomicU64::new(0),
        }
    }

    pub(crate) fn cursors(&self) -> MutexGuard<'_, Cursors> {
        self.cursors.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the limits of one request. The request's bytes and its arguments may each take half
    /// of the memory budget for request bodies, because frameworks clear a cache by one DEL of all
    /// its keys.
    pub(crate) fn request_limits(&self) -> RequestLimits {
        let half = self.limits.bodies_max_bytes / 2;
        RequestLimits {
            bytes: half.max(self.limits.body_max_bytes),
            arguments: (half / ARGUMENT_WEIGHT).clamp(ITEMS_MIN, ITEMS_MAX),
        }
    }

    pub(crate) fn client_timeout(&self) -> Duration {
        Duration::from_millis(self.limits.client_timeout_ms)
    }
}
