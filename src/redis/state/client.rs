//! The settings and the grants of one connection.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::PortState;
use super::usage::Usage;
use crate::core::clock::Clock;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::wire::relay::{RelayedClient, decode_head, encode_head};
use crate::redis::keyspace::names::Database;
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::security::tokens::{self, Grants, Token};

/// The settings of one connection.
#[derive(Debug)]
pub(crate) struct ClientState {
    pub(crate) id: u64,
    pub(crate) address: SocketAddr,
    pub(crate) database: Database,
    /// The name from CLIENT SETNAME; empty if the client has set none.
    pub(crate) name: Vec<u8>,
    /// True once the client has sent SENTINEL MASTERS.
    pub(crate) has_listed_masters: bool,
    /// True if the client has connected to the port that serves only as a Sentinel.
    pub(crate) is_at_sentinel: bool,
    /// True if the client's access token has changed since the client's subscriptions were last
    /// checked against the grants.
    pub(crate) has_new_token: bool,
    pub(crate) writes: PipelineWrites,
    login: Login,
}

/// Tells whether a client's present pipeline has had an effect for certain.
#[derive(Debug, Default)]
pub(crate) struct PipelineWrites {
    pub(crate) is_any_confirmed: bool,
    /// The timestamp of the client's latest write that is known to be confirmed or in doubt.
    judged_until: Timestamp,
}

impl PipelineWrites {
    /// Records whether those of the client's writes that are new in `written` are confirmed.
    pub(crate) fn judge(&mut self, written: &Clock, are_confirmed: bool) {
        let former = std::mem::replace(&mut self.judged_until, written.highest());
        self.is_any_confirmed |= are_confirmed && former < self.judged_until;
    }
}

#[derive(Debug)]
enum Login {
    /// The client has no token: it has not sent AUTH yet, or the node has no tokens file.
    Anonymous,
    Token(Arc<Token>),
    /// The client is connected to another node, which has authenticated the client and sent the
    /// client's grants. `None` if that node needs no token.
    Relayed(Option<Grants>),
}

impl ClientState {
    pub(crate) fn new(port: &PortState, address: SocketAddr) -> Self {
        Self {
            id: port.latest_client_id.fetch_add(1, Ordering::Relaxed) + 1,
            address,
            database: Database::default(),
            name: Vec::new(),
            has_listed_masters: false,
            is_at_sentinel: false,
            has_new_token: false,
            writes: PipelineWrites::default(),
            login: Login::Anonymous,
        }
    }

    /// Rebuilds the state of a peer's client. Returns `None` if the client's description is
    /// malformed.
    pub(crate) fn of_relayed(client: RelayedClient) -> Option<Self> {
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
            is_at_sentinel: false,
            has_new_token: false,
            writes: PipelineWrites {
                is_any_confirmed: client.has_confirmed_write,
                judged_until: Timestamp::ZERO,
            },
            login: Login::Relayed(grants),
        })
    }

    /// Describes the client for the node to which its commands are relayed. Call
    /// [`Self::check_token`] first, so that the grants are current.
    pub(crate) fn to_relayed(&self, is_resp3: bool) -> RelayedClient {
        RelayedClient {
            id: self.id,
            address: self.address,
            database: self.database.to_byte(),
            name: self.name.clone(),
            is_resp3,
            has_confirmed_write: self.writes.is_any_confirmed,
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

    /// True if the client is connected to another node.
    pub(crate) fn is_relayed(&self) -> bool {
        matches!(self.login, Login::Relayed(_))
    }

    /// True if grants limit the keys that the client may use.
    pub(crate) fn is_restricted(&self) -> bool {
        self.grants().is_some()
    }

    pub(crate) fn reset(&mut self) {
        self.database = Database::default();
        self.name.clear();
        self.login = Login::Anonymous;
    }

    /// True if the client's grants allow it to see the number of keys in `database`.
    pub(crate) fn may_count(&self, database: Database) -> bool {
        let grants = self.grants();
        grants.is_none_or(|it| it.may_monitor() || it.may_read(&database.prefix(b"")))
    }

    /// Logs in with a token. A node without a tokens file answers as a Redis without a password
    /// does. It also accepts anything in the form of a token, so that clients can be given their
    /// tokens before the nodes require them.
    pub(crate) fn log_in(
        &mut self,
        user: Option<&[u8]>,
        password: &[u8],
        port: &PortState,
    ) -> CommandResult {
        let password = password.trim_ascii();
        match (&port.security.tokens, user) {
            (Some(tokens), _) => {
                let token = tokens.current().find(password).cloned();
                self.set_token(token.ok_or(CommandError::WrongPassword)?);
                Ok(())
            }
            (None, _) if tokens::is_well_formed(password) => Ok(()),
            (None, Some(b"default")) => Ok(()),
            (None, Some(_)) => Err(CommandError::WrongPassword),
            // Clients recognize this error by its first words.
            (None, None) => Err(CommandError::invalid(
                "AUTH <password> called without any password configured for the default user; \
                 this node has no --tokens-file",
            )),
        }
    }

    fn set_token(&mut self, token: Arc<Token>) {
        self.has_new_token |= !matches!(&self.login, Login::Token(it) if Arc::ptr_eq(it, &token));
        self.login = Login::Token(token);
    }

    pub(crate) fn check_script_grant(&self) -> CommandResult {
        if self.grants().is_none_or(Grants::may_script) {
            return Ok(());
        }
        Err(CommandError::NotGranted("the script grant".to_owned()))
    }

    pub(crate) fn may_monitor(&self) -> bool {
        self.grants().is_none_or(Grants::may_monitor)
    }

    pub(crate) fn check_monitor_grant(&self) -> CommandResult {
        if self.may_monitor() {
            return Ok(());
        }
        Err(CommandError::NotGranted("the monitor grant".to_owned()))
    }

    pub(crate) fn check_admin_grant(&self) -> CommandResult {
        if self.grants().is_none_or(Grants::may_administer) {
            return Ok(());
        }
        Err(CommandError::NotGranted("the admin grant".to_owned()))
    }

    /// True if the client may see the name of `key` in reports of other clients' commands.
    pub(crate) fn may_see(&self, key: &Key) -> bool {
        self.grants().is_none_or(|it| it.may_see(key.as_str()))
    }

    /// Returns the name of the client's access token, or an empty string if the client has no
    /// token.
    pub(crate) fn token_name(&self) -> &str {
        match &self.login {
            Login::Token(token) => token.name(),
            Login::Anonymous | Login::Relayed(_) => "",
        }
    }

    pub(crate) fn needs_login(&self, port: &PortState) -> bool {
        port.security.tokens.is_some() && matches!(self.login, Login::Anonymous)
    }

    /// Reloads the token's grants from the present tokens file. Fails if the file lacks the token,
    /// or the client has not logged in.
    pub(crate) fn check_token(&mut self, port: &PortState) -> CommandResult {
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

    /// Checks the grants for all keys that begin with `start`. [`Self::check_token`] must be called
    /// first.
    pub(crate) fn check_grants(&self, usage: Usage, start: &str) -> CommandResult {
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
    pub(crate) fn check_any_grant(&self) -> CommandResult {
        let grants = self.grants();
        if grants.is_none_or(|it| it.may_read_some() || it.may_write_some()) {
            return Ok(());
        }
        Err(CommandError::NotGranted("a read or write grant".to_owned()))
    }
}
