//! The state that a node's Redis connections share, and that which each one keeps between commands.

pub(crate) mod client;
pub(crate) mod pace;
pub(crate) mod shutdown;
pub(crate) mod site;
pub(crate) mod statistics;
pub(crate) mod usage;
pub(crate) mod watches;

use std::sync::atomic::AtomicU64;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use self::shutdown::Shutdown;
use self::site::SiteState;
use self::statistics::Statistics;
use super::keyspace::cursors::Cursors;
use super::resp::input::Overdraft;
use super::resp::parser::RequestLimits;
use super::resp::request::ARGUMENT_WEIGHT;
use crate::budget::{BodyBudget, ResponseBudget};
use crate::config::{Limits, Settings};
use crate::core::store::KeyPrefixes;
use crate::security::Security;
use crate::service::site::SiteHandle;
use crate::service::{LogLimiter, SharedMetadata};
use crate::time::Uptime;

/// The range of the most arguments of a command, and of the most commands or keys of a transaction.
const ITEMS_MIN: usize = 100_000;
const ITEMS_MAX: usize = 1 << 20;

/// The settings, budgets and counts of a port, for all its threads.
#[derive(Debug)]
pub(crate) struct PortState {
    pub(crate) limits: Limits,
    pub(crate) evictable: KeyPrefixes,
    pub(crate) local: KeyPrefixes,
    pub(crate) site: Option<SiteState>,
    pub(crate) has_directory: bool,
    pub(crate) security: Security,
    pub(crate) bodies: BodyBudget,
    pub(crate) responses: ResponseBudget,
    pub(crate) metadata: SharedMetadata,

    pub(crate) uptime: Uptime,
    pub(crate) denial_log: LogLimiter,
    pub(crate) overdraft: Overdraft,
    pub(crate) statistics: Statistics,
    pub(crate) shutdown: Shutdown,
    cursors: Mutex<Cursors>,
    latest_client_id: AtomicU64,
}

impl PortState {
    /// The number `run` must differ from those of the earlier processes at this address.
    pub(crate) fn new(
        run: u64,
        settings: &Settings,
        security: Security,
        bodies: BodyBudget,
        responses: ResponseBudget,
        site: Option<SiteHandle>,
    ) -> Self {
        let uptime = Uptime::starting();
        Self {
            limits: settings.limits,
            evictable: settings.evict.clone(),
            local: settings.redis_local.clone(),
            site: site.map(|it| SiteState::new(it, settings, run)),
            has_directory: settings.storage.data_dir.is_some(),
            security,
            bodies,
            responses,
            metadata: SharedMetadata::default(),

            uptime,
            denial_log: LogLimiter::new(uptime),
            overdraft: Overdraft::new(settings.limits.body_max_bytes / 2),
            statistics: Statistics::default(),
            shutdown: Shutdown::default(),
            cursors: Mutex::new(Cursors::new(rand::random())),
            latest_client_id: AtomicU64::new(0),
        }
    }

    pub(crate) fn cursors(&self) -> MutexGuard<'_, Cursors> {
        self.cursors.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Frameworks clear a cache by one DEL of all its keys. The bytes and the arguments of a
    /// command may each take half of the budget for bodies.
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
