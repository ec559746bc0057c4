//! The state that the HTTP workers keep between requests.

use std::cell::{OnceCell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::Mutex;

use super::acceptor::Acceptor;
use super::budget::BodyBudget;
use super::route::Route;
use super::shedding::{LateThreads, QueueLimits, Shedder};
use crate::config::Limits;
use crate::security::Security;
use crate::service::{LogLimiter, Router, ServiceError, SharedPoll, admin};
use crate::time::Uptime;

/// Limits and counters that all HTTP workers of one node share. Clones refer to the same counters.
#[derive(Debug, Clone)]
pub struct SharedState {
    pub(super) limits: Limits,
    pub(super) security: Security,
    /// The size limit for the body of a request from another node, in bytes.
    pub(super) peer_body_max: usize,
    // Clients and peers have separate budgets, so that neither can starve the other.
    pub(super) client_bodies: BodyBudget,
    pub(super) peer_bodies: BodyBudget,
    /// The source of the connection metrics. `None` if requests arrive without a server.
    pub(super) acceptor: Option<Acceptor>,
    pub(super) status_poll: SharedPoll,
    pub(super) misspelled_metadata_log: LogLimiter,
    pub(super) malformed_call_log: LogLimiter,
    pub(super) refusal_log: LogLimiter,
    late_threads: LateThreads,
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
            peer_body_max,
            client_bodies: BodyBudget::with_limit(limits.bodies_max_bytes),
            peer_bodies: BodyBudget::with_limit(limits.bodies_max_bytes),
            acceptor: None,
            status_poll: SharedPoll::default(),
            misspelled_metadata_log: LogLimiter::new(uptime),
            malformed_call_log: LogLimiter::new(uptime),
            refusal_log: LogLimiter::new(uptime),
            late_threads: LateThreads::default(),
            uptime,
        }
    }

    /// Makes the server check requests against `security`. Otherwise it accepts all of them.
    #[must_use]
    pub fn with_security(self, security: Security) -> Self {
        Self { security, ..self }
    }

    fn queue_limits(&self) -> QueueLimits {
        let served = self.acceptor.as_ref().map(Acceptor::limits);
        let connections = served.map_or(self.limits.connections_max, |it| it.clients / it.workers);
        QueueLimits::new(self.limits.queue_max_ms, connections)
    }
}

/// The state of one thread that serves HTTP.
pub(super) struct Worker {
    router: OnceCell<Router>,
    new_router: Box<dyn Fn() -> Option<Router>>,
    turn: Mutex<()>,
    shedder: RefCell<Shedder>,
    /// The `route` label of the requests for a key.
    key_label: String,
    pub(super) shared: SharedState,
}

impl Worker {
    /// Returns a worker that calls `new_router` for each request, until that returns a router.
    pub(super) fn new(
        new_router: impl Fn() -> Option<Router> + 'static,
        shared: SharedState,
    ) -> Self {
        Self {
            router: OnceCell::new(),
            new_router: Box::new(new_router),
            turn: Mutex::new(()),
            shedder: RefCell::new(Shedder::new(shared.queue_limits(), &shared.late_threads)),
            key_label: Route::ReadKey.label(),
            shared,
        }
    }

    /// Waits until the thread's other tasks have run since the previous caller went on. Long steps
    /// of several requests then cannot add up and delay the actors' heartbeats.
    pub(super) async fn await_turn(&self) {
        let _turn = self.turn.lock().await;
        tokio::task::yield_now().await;
    }

    /// Fails if the node is overloaded, and the current request is among the excess.
    pub(super) fn shed(self: &Rc<Self>, router: &Router) -> Result<(), ServiceError> {
        let is_refused = self.shedder.borrow().refuses_next();
        self.record_request(router, is_refused);
        if is_refused {
            return Err(ServiceError::Overloaded);
        }
        Ok(())
    }

    /// Decides on a request for a key before it reaches its handler. Returns true if it is refused.
    /// Otherwise nothing is recorded, because the handler's turn follows.
    pub(super) fn shed_early(self: &Rc<Self>, method: &'static str) -> bool {
        let is_refused = self.shedder.borrow().refuses_next();
        let Some(router) = self.router.get().filter(|_| is_refused) else {
            return false;
        };
        self.record_request(router, true);
        let requests = &router.handle().metrics().requests;
        let labels = [self.key_label.as_str(), method, "503"];
        requests.with_label_values(&labels).inc();
        true
    }

    fn record_request(self: &Rc<Self>, router: &Router, is_refused: bool) {
        let now = self.shared.uptime.now();
        if self.shedder.borrow_mut().record_request(now) {
            actix_rt::spawn(self.clone().probe());
        }
        if is_refused {
            router.handle().count_overload();
        }
    }

    async fn probe(self: Rc<Self>) {
        if let Some(router) = self.router() {
            // Only the time until the response matters.
            let _ = admin::check_ready(router.handle()).await;
            let delay_ms = self
                .shedder
                .borrow_mut()
                .end_probe(self.shared.uptime.now());
            let delay = Duration::from_millis(delay_ms).as_secs_f64();
            let delays = &router.handle().metrics().queue_delay;
            delays.with_label_values::<&str>(&[]).observe(delay);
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
