//! The state that the HTTP workers keep between requests.

use std::cell::{OnceCell, RefCell};
use std::fmt::Debug;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use tokio::sync::{Mutex, Semaphore};

use super::shedding::{LoadDecision, Shedder};
use crate::budget::{BodyBudget, ResponseBudget};
use crate::config::Limits;
use crate::core::accounting::prefixes::KeyPrefixes;
use crate::core::redis::hot_keys::KeyTally;
use crate::core::request::ClientRefusal;
use crate::metrics::{Metrics, Unlabelled};
use crate::security::Security;
use crate::service::site::SiteHandle;
use crate::service::{LogLimiter, Router, ServiceError, SharedPoll, admin};
use crate::time::Uptime;

/// The most `GET /usage` requests that run at once.
const USAGE_REQUESTS_MAX: usize = 2;

/// The source of the metrics about a server's connections.
pub(crate) trait ConnectionGauges: Debug + Send + Sync + 'static {
    /// Updates the connection metrics in `metrics`.
    fn report(&self, metrics: &Metrics);
}

/// Supplies the report on the Redis port that `GET /redis` returns.
pub(crate) trait RedisActivity: Debug + Send + Sync + 'static {
    /// Describes the Redis port's commands and clients. Omits the keys for which `may_see` is
    /// false.
    fn report(&self, metrics: &Metrics, may_see: &dyn Fn(&str) -> bool) -> serde_json::Value;

    /// Counts the uses of keys for `duration`. Returns `None` at once if too many counts run.
    fn sample(&self, duration: Duration) -> LocalBoxFuture<'_, Option<KeyTally>>;
}

/// Limits and counters that all HTTP workers of one node share. Clones refer to the same counters.
#[derive(Debug, Clone)]
pub struct SharedState {
    pub(super) limits: Limits,
    pub(crate) security: Security,
    pub(super) evictable: KeyPrefixes,
    /// The origins of the web pages that may use this node.
    pub(crate) allowed_origins: Arc<[String]>,
    /// The size limit for the body of a request from another node, in bytes.
    pub(super) peer_body_max: usize,
    // Clients and peers have separate budgets, so that neither can starve the other.
    pub(crate) client_bodies: BodyBudget,
    pub(super) peer_bodies: BodyBudget,
    pub(crate) responses: ResponseBudget,
    /// The memory budget for unsent watch events. It is separate from `responses`, because a
    /// watcher may stop reading for any length of time.
    pub(super) events: ResponseBudget,
    /// The source of the connection metrics. `None` if the routes are used without causet's server.
    pub(super) connections: Option<Arc<dyn ConnectionGauges>>,
    /// The source of the `GET /redis` report. `None` if the Redis port is off.
    pub(crate) redis: Option<Arc<dyn RedisActivity>>,
    /// This node's Redis site. `None` if the node belongs to no site.
    pub(crate) site: Option<SiteHandle>,
    pub(super) status_poll: SharedPoll,
    pub(super) usage_turns: Arc<Semaphore>,
    pub(super) misspelled_metadata_log: LogLimiter,
    pub(super) malformed_call_log: LogLimiter,
    pub(super) refusal_log: LogLimiter,
    uptime: Uptime,
}

impl SharedState {
    /// Returns the state for a new server. `peer_body_max` is the size limit for the body of a
    /// request from another node, in bytes.
    pub fn new(limits: Limits, peer_body_max: usize) -> Self {
        let uptime = Uptime::starting();
        Self {
            limits,
            security: Security::default(),
            evictable: KeyPrefixes::default(),
            allowed_origins: Arc::default(),
            peer_body_max,
            client_bodies: BodyBudget::with_limit(limits.bodies_max_bytes),
            peer_bodies: BodyBudget::with_limit(limits.bodies_max_bytes),
            responses: ResponseBudget::with_limit(limits.bodies_max_bytes),
            events: ResponseBudget::with_limit(limits.bodies_max_bytes),
            connections: None,
            redis: None,
            site: None,
            status_poll: SharedPoll::default(),
            usage_turns: Arc::new(Semaphore::new(USAGE_REQUESTS_MAX)),
            misspelled_metadata_log: LogLimiter::new(uptime),
            malformed_call_log: LogLimiter::new(uptime),
            refusal_log: LogLimiter::new(uptime),
            uptime,
        }
    }

    /// Makes the server check requests against `security`. Without this call, the server accepts
    /// all requests.
    #[must_use]
    pub fn with_security(self, security: Security) -> Self {
        Self { security, ..self }
    }

    pub(crate) fn with_evictable(self, evictable: KeyPrefixes) -> Self {
        Self { evictable, ..self }
    }

    pub(crate) fn with_connection_gauges(self, gauges: impl ConnectionGauges) -> Self {
        Self {
            connections: Some(Arc::new(gauges)),
            ..self
        }
    }
}

/// The state of one thread that serves HTTP.
pub(super) struct Worker {
    router: OnceCell<Router>,
    new_router: Box<dyn Fn() -> Option<Router>>,
    turn: Mutex<()>,
    shedder: RefCell<Shedder>,
    pub(super) shared: SharedState,
}

impl Worker {
    /// Returns a worker that calls `new_router` for each request, until a call returns a router.
    pub(super) fn new(
        new_router: impl Fn() -> Option<Router> + 'static,
        shared: SharedState,
    ) -> Self {
        Self {
            router: OnceCell::new(),
            new_router: Box::new(new_router),
            turn: Mutex::new(()),
            shedder: RefCell::new(Shedder::new(shared.limits.queue_max_ms)),
            shared,
        }
    }

    /// Yields to the thread's other tasks. Requests call this before a CPU-heavy step, such as
    /// parsing a large body. Callers resume one at a time, with other tasks in between, so several
    /// such steps cannot run back to back and delay the actors' heartbeats.
    pub(super) async fn await_turn(&self) {
        let _turn = self.turn.lock().await;
        tokio::task::yield_now().await;
    }

    /// Sheds load: fails as overloaded if this thread's queueing delay exceeds `queue_max_ms`.
    pub(super) fn shed(self: &Rc<Self>, router: &Router) -> Result<(), ServiceError> {
        let now = self.shared.uptime.now();
        let admission = self.shedder.borrow_mut().admit(now);
        match admission {
            LoadDecision::Serve => {}
            LoadDecision::ServeAndProbe => drop(actix_rt::spawn(self.clone().probe())),
            LoadDecision::Refuse => {
                router.handle().count_overload();
                return Err(ServiceError::Refused(ClientRefusal::Overloaded));
            }
        }
        Ok(())
    }

    async fn probe(self: Rc<Self>) {
        if let Some(router) = self.router() {
            // The result is ignored. The call only measures the round trip to the actors.
            let _ = admin::check_ready(router.handle()).await;
            let now = self.shared.uptime.now();
            let delay = Duration::from_millis(self.shedder.borrow_mut().end_probe(now));
            let delays = &router.handle().metrics().queue_delay;
            let delays = delays.series();
            delays.observe(delay.as_secs_f64());
        }
    }

    /// Returns this thread's router, or `None` while the node is loading its data directory and has
    /// no actors yet.
    pub(super) fn router(&self) -> Option<&Router> {
        self.router.get().or_else(|| {
            let router = (self.new_router)()?;
            Some(self.router.get_or_init(|| router))
        })
    }
}
