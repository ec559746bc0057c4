//! The state that the HTTP workers keep between requests.

use super::budget::BodyBudget;
use crate::config::Limits;
use crate::service::{LogLimiter, Router};
use crate::time::Uptime;

/// Limits and counters that all HTTP workers of one node share. Clones refer to the same counters.
#[derive(Debug, Clone)]
pub struct SharedState {
    pub(super) limits: Limits,
    /// The size limit for the body of a request from another node, in bytes.
    pub(super) peer_body_max: usize,
    // Clients and peers have separate budgets, so that neither can starve the other.
    pub(super) client_bodies: BodyBudget,
    pub(super) peer_bodies: BodyBudget,
    pub(super) misspelled_metadata_log: LogLimiter,
    pub(super) malformed_call_log: LogLimiter,
}

impl SharedState {
    /// Returns the state for a new server. `peer_body_max` is the size limit for the body of a
    /// request from another node, in bytes.
    pub fn new(limits: Limits, peer_body_max: usize) -> Self {
        let uptime = Uptime::starting();
        Self {
            limits,
            peer_body_max,
            client_bodies: BodyBudget::with_limit(limits.bodies_max_bytes),
            peer_bodies: BodyBudget::with_limit(limits.bodies_max_bytes),
            misspelled_metadata_log: LogLimiter::new(uptime),
            malformed_call_log: LogLimiter::new(uptime),
        }
    }
}

/// The state of one HTTP worker thread, which actix-web stores as application data.
#[derive(Debug)]
pub(super) struct Worker {
    pub(super) router: Router,
    pub(super) shared: SharedState,
}
