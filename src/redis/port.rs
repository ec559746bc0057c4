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
use super::site::Site;
use super::statistics::{Counted, Statistics};
use super::turns::KeyTurns;
use crate::budget::{BodyBudget, ResponseBudget};
use crate::config::{Limits, Settings};
use crate::core::store::KeyPrefixes;
use crate::core::wire::relay::{RelayedClient, decode_head, encode_head};
use crate::security::Security;
use crate::security::tokens::{Grants, Token};
use crate::service::{LogLimiter, Router, SharedClient, SharedMetadata};
use crate::time::Uptime;

/// The range of the most arguments of a command, and of the most commands or keys of a transaction.
const ITEMS_MIN: usize = 100_000;
const ITEMS_MAX: usize = 1 << 20;

/// This leaves the node time to pass on its writes and sync its disk before its stop is overdue.
const SITE_STOP_TIME: Duration = Duration::from_secs(6);

/// The Redis port of one node.
#[derive(Debug)]
pub(crate) struct Port {
    pub(super) limits: Limits,
    pub(super) evictable: KeyPrefixes,
    pub(super) local: KeyPrefixes,
    pub(super) site: Option<Site>,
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
    /// The number `run` must differ from those of the earlier processes at this address.
    pub(crate) fn new(
        run: u64,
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
            site: Site::new(settings, run, uptime),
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

    /// Hands the homes over, lets the running commands finish, and closes all connections.
    pub(crate) async fn stop(&self, router: Router, refuse_connections: impl FnOnce()) {
        let store = SharedClient::new(router, self.metadata.clone());
        let closing = self.shutdown.run(&store, refuse_connections);
        let Some(site) = &self.site else {
            return closing.await;
        };
        let steps = async {
            site.leave().await;
            closing.await;
            site.publisher.drain().await;
        };
        let _ = tokio::time::timeout(SITE_STOP_TIME, steps).await;
        self.shutdown.end_relays().await;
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
            has_listed_masters: false,
            has_new_token: false,
            login: Login::Anonymous,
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
    /// True once the client has sent SENTINEL MASTERS.
    pub(super) has_listed_masters: bool,
    /// True if the token has changed since the subscriptions were last checked.
    pub(super) has_new_token: bool,
    login: Login,
}

#[derive(Debug)]
enum Login {
    /// Before AUTH, and at a node without a tokens file.
    Anonymous,
    Token(Arc<Token>),
    /// The client's own node has authenticated it. `None` if that node needs no token.
    Relayed(Option<Grants>),
}

impl ClientState {
    /// Returns `None` if the description is malformed.
    pub(super) fn of_relayed(client: RelayedClient) -> Option<Self> {
        let grants = match client.grants {
            Some(bytes) => Some(decode_head(&bytes)?.0),
            None => None,
        };
        Some(Self {
            id: client.id,
            address: client.address,
            database: Database::new(client.database.into())?,
            name: client.name,
            has_listed_masters: false,
            has_new_token: false,
            login: Login::Relayed(grants),
        })
    }

    /// Describes the client for its home. [`Self::check_token`] must precede it.
    pub(super) fn to_relayed(&self, is_resp3: bool) -> RelayedClient {
        RelayedClient {
            id: self.id,
            address: self.address,
            database: self.database.to_byte(),
            name: self.name.clone(),
            is_resp3,
            grants: self.grants().map(|it| encode_head(it, 0).into()),
        }
    }

    fn grants(&self) -> Option<&Grants> {
        match &self.login {
            Login::Anonymous => None,
            Login::Token(token) => Some(token.grants()),
            Login::Relayed(grants) => grants.as_ref(),
        }
    }

    pub(super) fn reset(&mut self) {
        self.database = Database::default();
        self.name.clear();
        self.login = Login::Anonymous;
    }

    /// True if the token grants the size of `database`.
    pub(super) fn may_count(&self, database: Database) -> bool {
        let grants = self.grants();
        grants.is_none_or(|it| it.may_monitor() || it.may_read(&database.prefix(b"")))
    }

    /// A node without a tokens file takes any password, so that clients can get theirs first.
    pub(super) fn log_in(&mut self, password: &[u8], port: &Port) -> CommandResult {
        if let Some(tokens) = &port.security.tokens {
            let token = tokens.current().find(password.trim_ascii()).cloned();
            self.set_token(token.ok_or(CommandError::WrongPassword)?);
        }
        Ok(())
    }

    fn set_token(&mut self, token: Arc<Token>) {
        self.has_new_token |= !matches!(&self.login, Login::Token(it) if Arc::ptr_eq(it, &token));
        self.login = Login::Token(token);
    }

    pub(super) fn check_script_grant(&self) -> CommandResult {
        if self.grants().is_none_or(Grants::may_script) {
            return Ok(());
        }
        Err(CommandError::NotGranted("the script grant".to_owned()))
    }

    pub(super) fn needs_login(&self, port: &Port) -> bool {
        port.security.tokens.is_some() && matches!(self.login, Login::Anonymous)
    }

    /// Takes the token's grants from the present tokens file, and fails if it is not there.
    pub(super) fn check_token(&mut self, port: &Port) -> CommandResult {
        if let Some(tokens) = &port.security.tokens {
            let token = match &self.login {
                Login::Anonymous => None,
                Login::Token(token) => tokens.current().find_again(token).cloned(),
                Login::Relayed(_) => return Ok(()),
            };
            self.set_token(token.ok_or(CommandError::NoAuth)?);
        }
        Ok(())
    }

    /// Checks the grants for all keys that begin with `start`. [`Self::check_token`] must precede it.
    pub(super) fn check_grants(&self, usage: Usage, start: &str) -> CommandResult {
        let lacked = match self.grants() {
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
        let grants = self.grants();
        if grants.is_none_or(|it| it.may_read_some() || it.may_write_some()) {
            return Ok(());
        }
        Err(CommandError::NotGranted("a read or write grant".to_owned()))
    }
}
