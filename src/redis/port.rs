//! The state that a node's Redis connections share, and the settings of one connection.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::cursors::Cursors;
use super::error::{CommandError, CommandResult};
use super::input::Overdraft;
use super::names::Database;
use super::parser::RequestLimits;
use super::request::ARGUMENT_WEIGHT;
use super::shutdown::Shutdown;
use super::signature::Usage;
use super::statistics::{Counted, Statistics};
use super::turns::KeyTurns;
use crate::budget::{BodyBudget, ResponseBudget};
use crate::config::{Limits, Settings};
use crate::core::store::KeyPrefixes;
use crate::security::Security;
use crate::security::tokens::Token;
use crate::service::{LogLimiter, Router, SharedClient, SharedMetadata};
use crate::time::Uptime;

/// The range of the most arguments of a command, and of the most commands or keys of a transaction.
const ITEMS_MIN: usize = 100_000;
const ITEMS_MAX: usize = 1 << 20;

/// The Redis port of one node.
#[derive(Debug)]
pub(crate) struct Port {
    pub(super) limits: Limits,
    pub(super) evictable: KeyPrefixes,
    pub(super) local: KeyPrefixes,
    pub(super) has_directory: bool,
    pub(super) security: Security,
    pub(super) bodies: BodyBudget,
    pub(super) responses: ResponseBudget,
    pub(super) metadata: SharedMetadata,
    pub(super) turns: KeyTurns,
    pub(super) uptime: Uptime,
    pub(super) denial_log: LogLimiter,
    pub(super) overdraft: Overdraft,
    pub(super) statistics: Statistics,
    pub(super) shutdown: Shutdown,
    cursors: Mutex<Cursors>,
    latest_client_id: AtomicU64,
}

impl Port {
    pub(crate) fn new(
        settings: &Settings,
        security: Security,
        bodies: BodyBudget,
        responses: ResponseBudget,
    ) -> Self {
        let uptime = Uptime::starting();
        Self {
            limits: settings.limits,
            evictable: settings.evict.clone(),
            local: settings.redis_local.clone(),
            has_directory: settings.storage.data_dir.is_some(),
            security,
            bodies,
            responses,
            metadata: SharedMetadata::default(),
            turns: KeyTurns::default(),
            uptime,
            denial_log: LogLimiter::new(uptime),
            overdraft: Overdraft::new(settings.limits.body_max_bytes / 2),
            statistics: Statistics::default(),
            shutdown: Shutdown::default(),
            cursors: Mutex::new(Cursors::new(rand::random())),
            latest_client_id: AtomicU64::new(0),
        }
    }

    /// Counts a connection until the result is dropped.
    pub(crate) fn count_connection(&self) -> Counted<'_> {
        self.statistics.accepted.increment();
        self.statistics.connected.hold()
    }

    /// Lets the running commands finish, and closes all connections.
    pub(crate) async fn stop(&self, router: Router, refuse_connections: impl FnOnce()) {
        let store = SharedClient::new(router, self.metadata.clone());
        self.shutdown.run(&store, refuse_connections).await;
    }

    pub(super) fn cursors(&self) -> MutexGuard<'_, Cursors> {
        self.cursors.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Frameworks clear a cache by one DEL of all its keys. The bytes and the arguments of a command
    /// may each take half of the budget for bodies.
    pub(super) fn request_limits(&self) -> RequestLimits {
        let half = self.limits.bodies_max_bytes / 2;
        RequestLimits {
            bytes: half.max(self.limits.body_max_bytes),
            arguments: (half / ARGUMENT_WEIGHT).clamp(ITEMS_MIN, ITEMS_MAX),
        }
    }

    pub(super) fn client_timeout(&self) -> Duration {
        Duration::from_millis(self.limits.client_timeout_ms)
    }

    pub(super) fn new_client(&self, address: SocketAddr) -> ClientState {
        ClientState {
            id: self.latest_client_id.fetch_add(1, Ordering::Relaxed) + 1,
            address,
            database: Database::default(),
            name: Vec::new(),
            token: None,
        }
    }
}

/// The settings of one connection.
#[derive(Debug)]
pub(super) struct ClientState {
    pub(super) id: u64,
    pub(super) address: SocketAddr,
    pub(super) database: Database,
    /// Empty if the client has set none.
    pub(super) name: Vec<u8>,
    /// `None` before AUTH, and at a node without a tokens file.
    token: Option<Arc<Token>>,
}

impl ClientState {
    pub(super) fn reset(&mut self) {
        self.database = Database::default();
        self.name.clear();
        self.token = None;
    }

    /// True if the token grants the size of `database`.
    pub(super) fn may_count(&self, database: Database) -> bool {
        let grants = self.token.as_deref().map(Token::grants);
        grants.is_none_or(|it| it.may_monitor() || it.may_read(&database.prefix(b"")))
    }

    /// A node without a tokens file takes any password, so that clients can get theirs first.
    pub(super) fn log_in(&mut self, password: &[u8], port: &Port) -> CommandResult {
        if let Some(tokens) = &port.security.tokens {
            let token = tokens.current().find(password.trim_ascii()).cloned();
            self.token = Some(token.ok_or(CommandError::WrongPassword)?);
        }
        Ok(())
    }

    pub(super) fn needs_login(&self, port: &Port) -> bool {
        port.security.tokens.is_some() && self.token.is_none()
    }

    /// Takes the token's grants from the present tokens file, and fails if it is not there.
    pub(super) fn check_token(&mut self, port: &Port) -> CommandResult {
        if let Some(tokens) = &port.security.tokens {
            let token = self
                .token
                .as_ref()
                .and_then(|it| tokens.current().find_again(it).cloned());
            self.token = Some(token.ok_or(CommandError::NoAuth)?);
        }
        Ok(())
    }

    /// Checks the grants for all keys that begin with `start`. [`Self::check_token`] must precede it.
    pub(super) fn check_grants(&self, usage: Usage, start: &str) -> CommandResult {
        let lacked = match self.token.as_deref().map(Token::grants) {
            Some(grants) if usage.writes() && !grants.may_write(start) => "write",
            Some(grants) if usage.reads() && !grants.may_read(start) => "read",
            _ => return Ok(()),
        };
        let start: String = start.chars().take(64).collect();
        Err(CommandError::NotGranted(format!(
            "a {lacked} grant for {start:?}"
        )))
    }

    /// Checks that the token grants the use of some key.
    pub(super) fn check_any_grant(&self) -> CommandResult {
        let grants = self.token.as_deref().map(Token::grants);
        if grants.is_none_or(|it| it.may_read_some() || it.may_write_some()) {
            return Ok(());
        }
        Err(CommandError::NotGranted("a read or write grant".to_owned()))
    }
}
