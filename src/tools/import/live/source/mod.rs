//! A connection to the Redis server that is copied, and a parser for that server's reply to INFO.

pub(super) mod address;
pub(super) mod keys;
pub(super) mod replication;
mod url;

use std::collections::BTreeMap;
use std::time::Duration;

use redis_client::aio::{ConnectionLike, MultiplexedConnection};
use redis_client::{Cmd, ErrorKind, FromRedisValue, Pipeline, RedisError, Value, cmd};

use self::address::SourceAddress;
use crate::core::collect::CollectTree;
use crate::tools::admin::{AttemptError, Patience};

/// The time for which a refused connection is retried. The user's previous command may have just
/// started the server.
const START_TIME: Duration = Duration::from_secs(1);

/// A connection to one database. It never reconnects, because a server that has restarted would
/// misread the cursor of a scan.
pub(super) struct Source {
    connection: MultiplexedConnection,
    name: String,
}

impl Source {
    pub(super) async fn connect(address: &SourceAddress, database: u32) -> Result<Self, String> {
        let name = address.to_string();
        let attempt = async || match address.open().await {
            Err(error) if error.is_connection_refusal() => Err(AttemptError::Transient(error)),
            result => result.map_err(AttemptError::Fatal),
        };
        let connected = Patience::up_to(START_TIME).retry(attempt).await;
        let connection = connected.map_err(|error| {
            describe_certificate(address, &error).unwrap_or_else(|| describe(&name, &error))
        })?;
        let source = Self { connection, name };
        if database != 0 {
            source.query::<()>(cmd("SELECT").arg(database)).await?;
        }
        Ok(source)
    }

    pub(super) async fn query<T: FromRedisValue>(&self, command: &Cmd) -> Result<T, String> {
        let reply = command.query_async(&mut self.connection.clone()).await;
        reply.map_err(|error| describe(&self.name, &error))
    }

    /// Returns the reply to each command. A reply may be an error.
    pub(super) async fn query_all(&self, commands: &Pipeline) -> Result<Replies, String> {
        let mut replies = Vec::new();
        if !commands.is_empty() {
            let mut connection = self.connection.clone();
            let result = connection
                .req_packed_commands(commands, 0, commands.len())
                .await;
            replies = result.map_err(|error| describe(&self.name, &error))?;
        }
        Ok(Replies(replies.into_iter()))
    }

    pub(super) async fn info(&self, section: &str) -> Result<ServerInfo, String> {
        let text: Vec<u8> = self.query(cmd("INFO").arg(section)).await?;
        Ok(ServerInfo::parse(&String::from_utf8_lossy(&text)))
    }
}

fn describe(name: &str, error: &RedisError) -> String {
    let text = error.to_string();
    if text.contains("Parse error") {
        return format!("{name} does not speak the Redis protocol; check the port");
    }
    let advice = if error.kind() == ErrorKind::AuthenticationFailed
        || error.code() == Some("NOAUTH")
    {
        "; if it has a password, give it as REDISCLI_AUTH, or as in redis://USER:PASSWORD@HOST"
    } else if error.code() == Some("NOPERM") {
        "; the user needs the permissions ~* +@read +info +select"
    } else if text.contains("received fatal alert") {
        "; the server may demand a client certificate from its own CA, which --source-cert-file \
             and --source-key-file name"
    } else if error.is_connection_refusal() {
        ""
    } else if error.is_io_error() {
        "; check that it runs, and whether it needs redis://, rediss:// or --source-cert-file"
    } else {
        ""
    };
    format!("cannot read from Redis at {name}: {text}{advice}")
}

/// Explains why the server's certificate was refused. Returns `None` for any other error. The
/// client library passes on only the text of rustls' error.
fn describe_certificate(address: &SourceAddress, error: &RedisError) -> Option<String> {
    let text = error.to_string();
    let (_, cause) = text.split_once("invalid peer certificate: ")?;
    // rustls has no message for the errors of its certificate parser, and prints them as
    // `Other(OtherError(…))`. That wrapper is removed.
    let unwrapped = cause.strip_prefix("Other(OtherError(");
    let cause = unwrapped.map_or(cause, |it| it.trim_end_matches(')'));
    let words = cause.to_ascii_lowercase().replace(' ', "");
    let mentions = |parts: &[&str]| parts.iter().any(|it| words.contains(it));
    let advice = if mentions(&["notvalidforname"]) {
        "does not list this host in its subjectAltName; use a name that it lists, or give \
         --source-skip-name-check beside --source-ca-file"
    } else if mentions(&["expired", "notvalidyet"]) {
        "is not valid at this time; renew it, check this machine's clock, or skip all checks with \
         --source-insecure"
    } else if !address.has_custom_tls() {
        "is not trusted by this system; give --source-ca-file the file that redis-cli takes as \
         --cacert, which for a self-signed certificate is that certificate"
    } else if mentions(&["unknownissuer", "badsignature"]) {
        "is neither in --source-ca-file nor issued by a certificate there; name the right file, \
         or skip all checks with --source-insecure"
    } else if mentions(&["unsupportedcertversion", "causedasendentity"]) {
        "has X.509 version 1 or is marked as a CA, so it must itself be in --source-ca-file; name \
         the right file, and for version 1 also give --source-skip-name-check"
    } else {
        "is unfit for a server; replace it, or skip all checks with --source-insecure"
    };
    Some(format!(
        "cannot read from Redis at {address} ({cause}): its certificate {advice}"
    ))
}

/// The remaining replies to a pipeline of commands. Callers take them one by one.
pub(super) struct Replies(std::vec::IntoIter<Value>);

impl Replies {
    pub(super) fn take<T: FromRedisValue>(&mut self) -> Result<T, String> {
        let reply = self.0.next().unwrap_or_default().extract_error();
        let reply = reply.map_err(|error| format!("Redis replied {error}"))?;
        T::from_redis_value(reply).map_err(|_| "Redis sent an unexpected reply".to_owned())
    }
}

/// The fields of the reply to Redis' INFO command, by name.
#[derive(Clone)]
pub(super) struct ServerInfo(BTreeMap<String, String>);

impl ServerInfo {
    pub(super) fn parse(text: &str) -> Self {
        let fields = text.lines().filter_map(|line| line.split_once(':'));
        Self(
            fields
                .map(|(name, value)| (name.into(), value.into()))
                .collect_map(),
        )
    }

    /// Returns the value of the field `name`, or an empty text if the field is missing.
    pub(super) fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Returns the field `name` as a number, or 0 if it is missing.
    pub(super) fn number(&self, name: &str) -> u64 {
        self.text(name).parse().unwrap_or(0)
    }

    /// Returns the text after `name=` in the INFO field `field`. For `db0:keys=7,expires=0`, the
    /// field `db0` and the name `keys` give `7`.
    fn part(&self, field: &str, name: &str) -> Option<&str> {
        let parts = self.text(field).split(',');
        let mut parts = parts.filter_map(|it| it.split_once('='));
        parts.find(|it| it.0 == name).map(|it| it.1)
    }

    /// Returns the number after `name=` in the INFO field `field`, or 0 if there is none.
    fn figure(&self, field: &str, name: &str) -> u64 {
        let part = self.part(field, name);
        part.and_then(|it| it.parse().ok()).unwrap_or(0)
    }

    pub(super) fn is_replica(&self) -> bool {
        matches!(self.text("role"), "slave" | "replica")
    }

    /// Returns the host and the port of a replica's master.
    fn master(&self) -> Option<(&str, u16)> {
        let port = self.text("master_port").parse().ok()?;
        Some((self.text("master_host"), port))
    }

    /// Iterates over the hosts and ports of the replicas that have all of the server's keys.
    fn replicas(&self) -> impl Iterator<Item = (&str, u16)> {
        let fields = self.0.keys().filter(|it| it.starts_with("slave"));
        let online = fields.filter(|it| self.part(it, "state") == Some("online"));
        online.filter_map(|it| Some((self.part(it, "ip")?, self.part(it, "port")?.parse().ok()?)))
    }

    /// Fails if the server is unsuitable as a source: a node of a Redis Cluster, a Sentinel, a
    /// causet node, or a replica that has lost its master.
    pub(super) fn check_is_whole(&self) -> Result<(), &'static str> {
        let modes = [self.text("redis_mode"), self.text("server_mode")];
        if self.number("cluster_enabled") == 1 || modes.contains(&"cluster") {
            Err(
                "is a node of a Redis Cluster, and has only a part of the keys; causet copies \
                 only a single server",
            )
        } else if self.text("server_name") == "causet" {
            Err("is a node of causet; name the old Redis here, and causet's HTTP port with --node")
        } else if modes.contains(&"sentinel") {
            Err("is a Sentinel; name its master, which `SENTINEL MASTERS` shows")
        } else if self.text("master_link_status") == "down" {
            Err("is a replica that has lost its master, so its keys may be stale; name the master")
        } else {
            Ok(())
        }
    }

    /// Returns the number of keys in each database that has any.
    pub(super) fn databases(&self) -> BTreeMap<u32, u64> {
        let entry = |field: &String| {
            Some((
                field.strip_prefix("db")?.parse().ok()?,
                self.figure(field, "keys"),
            ))
        };
        self.0.keys().filter_map(entry).collect_map()
    }

    /// Returns the number of hashes whose fields have deadlines of their own.
    pub(super) fn hashes_with_deadlines(&self, database: u32) -> u64 {
        let field = format!("db{database}");
        self.figure(&field, "subexpiry") + self.figure(&field, "keys_with_volatile_items")
    }

    /// Iterates over the commands that have run, each with its number of calls. The names have the
    /// form `CLIENT LIST`.
    pub(super) fn calls(&self) -> impl Iterator<Item = (String, u64)> {
        let calls = self.0.keys().filter_map(|field| {
            let name = field.strip_prefix("cmdstat_")?.replace('|', " ");
            Some((name.to_uppercase(), self.figure(field, "calls")))
        });
        calls.filter(|(_, count)| *count > 0)
    }
}
