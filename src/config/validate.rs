//! Parses the operator's raw values, and checks that the resulting settings are consistent.

pub(super) mod prefixes;
pub(super) mod redis;
mod roles;
mod security;

use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;

pub(super) use self::roles::check_role;
use super::error::quoted;
use super::size::{SIZE_EXAMPLES, parse_size};
use super::{
    ANY_ORIGIN, LogFormat, NumberSetting, PlainHttp, SETTINGS, Setting, SettingKind, SettingSource,
    Settings, SettingsError, SyncMode, Unit, is_ipv6,
};
use crate::core::accounting::prefixes::{GlobalKeys, KeyPrefixes};
use crate::core::id::writer::Member;
use crate::core::id::{Address, Zone};
use crate::core::roles::{KeyRoles, RegionSettings};
use crate::core::sharding::map::{REPLICAS_MIN, ShardMap};

/// The unparsed value that an operator gave for one setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawSetting {
    /// The setting's flag without the leading dashes, even if the value came from a variable.
    pub flag: &'static str,
    /// The flag or variable from which the value came.
    pub source: SettingSource,
    /// The value, trimmed by [`trim_value`].
    pub text: String,
}

/// Removes the whitespace, quotes and byte order marks around a value. These characters often come
/// from pasting or from a text editor, and `docker run --env-file` does not strip them.
pub fn trim_value(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || matches!(c, '"' | '\'' | '\u{feff}'))
}

impl RawSetting {
    /// Returns the raw setting for `flag`, with `text` trimmed.
    pub fn new(flag: &'static str, source: SettingSource, text: &str) -> Self {
        let text = trim_value(text).to_owned();
        Self { flag, source, text }
    }

    /// Parses the value as a whole number, or as a size with an optional unit if the setting counts
    /// bytes.
    ///
    /// # Errors
    /// Fails if it is no such number within `range`.
    pub fn number(&self, unit: Unit, range: &RangeInclusive<u64>) -> Result<u64, SettingsError> {
        let bounds = format!("{} from {} to {}", unit.name(), range.start(), range.end());
        let (value, defect, expected) = match unit {
            Unit::Bytes => (
                parse_size(&self.text),
                "is not a size",
                format!("{bounds}, with an optional unit, {SIZE_EXAMPLES}"),
            ),
            _ => (whole_number(&self.text), "is not a whole number", bounds),
        };
        let bad = |problem: &str| self.invalid(&self.text, problem, &expected);
        let value = value.ok_or_else(|| bad(defect))?;
        if range.contains(&value) {
            Ok(value)
        } else {
            Err(bad("is out of bounds"))
        }
    }

    /// Parses the value as a port.
    ///
    /// # Errors
    /// Fails if it is not a number from 1 to 65535.
    pub fn port(&self) -> Result<u16, SettingsError> {
        let port = self.number(Unit::Count("a port"), &(1..=u16::MAX.into()))?;
        Ok(u16::try_from(port).unwrap_or(u16::MAX))
    }

    /// Parses the value as an IP address to listen on. Returns `None` for `all`.
    ///
    /// # Errors
    /// Fails if it is neither.
    pub fn interface(&self) -> Result<Option<IpAddr>, SettingsError> {
        const EXPECTED: &str = "an IP address of this machine, such as 127.0.0.1, or all";
        if self.text.eq_ignore_ascii_case("all") {
            return Ok(None);
        }
        let parsed = self.text.parse().map(Some);
        parsed.map_err(|_| self.invalid(&self.text, "is not an IP address", EXPECTED))
    }

    /// True if the value of `--data-dir` asks for no directory.
    pub fn is_no_directory(&self) -> bool {
        self.flag == "data-dir" && self.text.eq_ignore_ascii_case("none")
    }

    /// Parses the value as the name of a log format.
    ///
    /// # Errors
    /// Fails if no format has this name.
    pub fn log_format(&self) -> Result<LogFormat, SettingsError> {
        let format = self.choice(LogFormat::NAMED);
        format.ok_or_else(|| self.invalid(&self.text, "is not a log format", "text or json"))
    }

    /// Joins the values of a repeated flag into one list.
    pub fn joined<'a>(values: impl IntoIterator<Item = &'a Self>) -> Option<Self> {
        values.into_iter().cloned().reduce(|mut list, next| {
            list.text = format!("{},{}", list.text, next.text);
            list
        })
    }

    /// Returns the choice that the value names, in upper or lower case.
    fn choice<T>(&self, named: impl IntoIterator<Item = (&'static str, T)>) -> Option<T> {
        let mut named = named.into_iter();
        named.find_map(|(name, choice)| self.text.eq_ignore_ascii_case(name).then_some(choice))
    }

    /// Parses `part`, a substring of this setting's value, as a node's address. Ignores a leading
    /// `http://` and a trailing `/`.
    ///
    /// # Errors
    /// Fails if `part` is not of the form `IP:PORT` or `HOST:PORT`.
    pub fn address(&self, part: &str) -> Result<Address, SettingsError> {
        const EXPECTED: &str =
            "IP:PORT or HOST:PORT at which peers reach the node, such as 10.10.0.2:8090";
        let address = trim_value(part).trim_start_matches("http://");
        let parsed = address.trim_end_matches('/').parse();
        parsed.map_err(|_| self.invalid(part, "is not an address", EXPECTED))
    }

    /// Returns an error that says that `part`, a substring of this setting's value, is invalid.
    pub fn invalid(
        &self,
        part: &str,
        problem: impl Into<String>,
        expected: impl Into<String>,
    ) -> SettingsError {
        SettingsError::BadValue {
            from: self.source,
            value: quoted(part),
            problem: problem.into(),
            expected: expected.into(),
        }
    }
}

impl Settings {
    /// Builds the settings from the raw values in `given`. A setting that is not in `given` keeps
    /// its default. If a setting appears twice, the first value is used.
    ///
    /// # Errors
    /// Returns an error for the first invalid value, in the order of [`SETTINGS`]. If all values
    /// are valid, returns an error for the first pair of settings that conflict.
    pub fn validated(given: &[RawSetting]) -> Result<Self, SettingsError> {
        let given = &security::expand_directory(given)?;
        let address = match find(given, "socket-address") {
            Some(text) => text.address(&text.text)?,
            None => return Err(no_address(given)),
        };
        let view = find(given, "view").map(parse_view).transpose()?;
        let mut settings = Self::new(address, view.unwrap_or_default());
        for setting in SETTINGS {
            if let Some(text) = find(given, setting.flag) {
                apply(&mut settings, setting, text)?;
            }
        }
        settings.evict =
            KeyPrefixes::new(settings.evict.iter().chain(settings.redis_sessions.iter()));
        if let Some(text) = find(given, "redis-db") {
            roles::apply(text, &mut settings)?;
        }
        redis::apply_defaults(&mut settings, given);
        check_rules(&settings, given)?;
        security::check_rules(&settings, given)?;
        Ok(settings)
    }

    /// True if the Redis port refuses the clients of other machines, as Redis' protected mode does.
    pub fn is_redis_loopback_only(&self) -> bool {
        self.redis_port.is_some() && !self.is_listen_given && self.security.tokens_file.is_none()
    }

    /// Returns the settings that a node takes up while it runs.
    pub fn regions(&self) -> RegionSettings {
        RegionSettings {
            members: (self.redis_port).map_or_default(|_| self.member_regions.clone()),
            roles: self.key_roles(),
            global_site: self.redis_global_site.clone(),
        }
    }

    /// Returns the key prefixes that get special treatment: evictable, global, or assigned to a
    /// Redis site.
    pub fn key_roles(&self) -> KeyRoles {
        let global = GlobalKeys {
            prefixes: self.redis_global.clone(),
            word: self.redis_global_word.as_deref().map(Into::into),
        };
        KeyRoles {
            evictable: self.evict.except(&global),
            global,
            assignments: self.redis_home.clone(),
        }
    }
}

pub(super) fn find<'a>(given: &'a [RawSetting], flag: &str) -> Option<&'a RawSetting> {
    given.iter().find(|text| text.flag == flag)
}

fn no_address(given: &[RawSetting]) -> SettingsError {
    let because = find(given, "view").map(|view| format!(", but {} is", view.source));
    SettingsError::NoAddress {
        because: because.unwrap_or_default(),
    }
}

/// Parses one value and stores it in `settings`. Skips the address, the view, the roles of
/// databases and the directory of credentials, because the caller handles all four.
fn apply(
    settings: &mut Settings,
    setting: &Setting,
    given: &RawSetting,
) -> Result<(), SettingsError> {
    match &setting.kind {
        SettingKind::Address
        | SettingKind::View
        | SettingKind::RedisRoles
        | SettingKind::Credentials => {}
        SettingKind::ShardCount => settings.shard_count = Some(shard_count(given, settings)?),
        SettingKind::Zone => settings.zone = zone(given)?,
        SettingKind::Listen => {
            settings.listen = listen(given, settings)?;
            settings.is_listen_given = true;
        }
        SettingKind::Origins => settings.allowed_origins = parse_origins(given)?,
        SettingKind::Prefixes => settings.evict = given.prefixes()?,
        SettingKind::RedisPort => settings.redis_port = redis::port(given, settings)?,
        SettingKind::RedisSentinelPort => {
            settings.redis_sentinel_port = redis::sentinel_port(given, settings)?;
        }
        SettingKind::RedisSessions => settings.redis_sessions = redis::sessions(given)?,
        SettingKind::RedisSite => settings.redis_site = redis::site(given)?,
        SettingKind::RedisGlobal => settings.redis_global = redis::global(given)?,
        SettingKind::RedisGlobalWord => settings.redis_global_word = redis::global_word(given)?,
        SettingKind::RedisGlobalSite => settings.redis_global_site = redis::site(given)?,
        SettingKind::RedisHome => settings.redis_home = redis::homes(given, settings)?,
        SettingKind::RedisAnnounce => settings.redis_announce = redis::announce(given, settings)?,
        SettingKind::Log => settings.log = parse_log(given)?,
        SettingKind::LogFormat => settings.log_format = given.log_format()?,
        SettingKind::Directory => settings.storage.data_dir = directory(given)?,
        SettingKind::ClusterName => settings.storage.cluster_name = Some(cluster_name(given)?),
        SettingKind::Sync => settings.storage.sync = sync_mode(given)?,
        SettingKind::File(field) => *field(&mut settings.security) = Some(given.credential_path()?),
        SettingKind::PlainHttp => settings.security.plain_http = plain_http(given)?,
        SettingKind::Number(number) => {
            number.set(settings, given.number(number.unit, &number.range)?);
        }
    }
    Ok(())
}

/// Parses a list of addresses separated by commas or whitespace, and ignores extra commas. Rejects
/// a list of only commas, because that usually comes from unset shell variables.
fn parse_view(given: &RawSetting) -> Result<Vec<Address>, SettingsError> {
    let parts = given.text.split(|c: char| c == ',' || c.is_whitespace());
    let mut entries = parts.filter(|part| !part.is_empty()).peekable();
    if entries.peek().is_none() {
        return given.address(&given.text).map(|address| vec![address]);
    }
    entries.map(|entry| given.address(entry)).collect()
}

/// Parses a list of origins, and normalizes each to the form that browsers send.
fn parse_origins(given: &RawSetting) -> Result<Vec<String>, SettingsError> {
    const EXPECTED: &str =
        "SCHEME://HOST or SCHEME://HOST:PORT of a web page, such as https://example.org, or *";
    let parts = given.text.split([',', ' ']).map(str::trim);
    let origin = |part: &str| {
        let origin = part.trim_end_matches('/').to_ascii_lowercase();
        let (scheme, host) = origin.split_once("://").unwrap_or_default();
        // Browsers omit the scheme's default port.
        let default_port = match scheme {
            "http" => ":80",
            "https" => ":443",
            _ => "",
        };
        let origin = origin
            .strip_suffix(default_port)
            .unwrap_or(&origin)
            .to_owned();
        let is_origin = !host.is_empty() && !host.contains(['/', '*', '?', '#', '@', ' ']);
        (is_origin || origin == ANY_ORIGIN)
            .then_some(origin)
            .ok_or_else(|| given.invalid(part, "is not an origin", EXPECTED))
    };
    parts.filter(|part| !part.is_empty()).map(origin).collect()
}

/// Parses the interface to listen on. An IPv4 interface is refused if any member has an IPv6
/// address, because only an IPv6 socket serves both IP versions.
fn listen(given: &RawSetting, settings: &Settings) -> Result<Option<IpAddr>, SettingsError> {
    let listen = given.interface()?;
    let mut addresses = settings.view.iter();
    if listen.is_some_and(|it| it.is_ipv4()) && addresses.any(|address| is_ipv6(*address)) {
        let expected = "an IPv6 address or all, since SOCKET_ADDRESS or VIEW has one";
        return Err(given.invalid(&given.text, "is an IPv4 address", expected));
    }
    Ok(listen)
}

/// Parses the path of the data directory. Rejects an empty value, which usually comes from an unset
/// shell variable. Treating an empty value as "no directory" would lose data that the operator
/// meant to keep.
fn directory(given: &RawSetting) -> Result<Option<PathBuf>, SettingsError> {
    let text = &given.text;
    if text.is_empty() || text.chars().any(char::is_control) {
        return Err(given.invalid(text, "is not a path", "the path of a directory"));
    }
    Ok((!given.is_no_directory()).then(|| text.into()))
}

fn cluster_name(given: &RawSetting) -> Result<String, SettingsError> {
    let text = &given.text;
    if text.is_empty() || text.chars().any(char::is_control) {
        return Err(given.invalid(text, "is not a name", "one line of text, such as staging"));
    }
    Ok(text.to_lowercase())
}

/// Parses the name of a zone. A blank value means no zone, so that one template such as
/// `--zone "$ZONE"` also serves machines that have no zone.
fn zone(given: &RawSetting) -> Result<Option<Zone>, SettingsError> {
    const EXPECTED: &str = "up to 63 ASCII letters, digits, '-', '_' or '.', such as eu-west-1a";
    let text = &given.text;
    let zone = (!text.is_empty()).then(|| text.parse()).transpose();
    zone.map_err(|_| given.invalid(text, "is not a zone name", EXPECTED))
}

fn sync_mode(given: &RawSetting) -> Result<SyncMode, SettingsError> {
    let mode = given.choice(SyncMode::NAMED);
    mode.ok_or_else(|| {
        given.invalid(
            &given.text,
            "is not a sync mode",
            "always, interval, background or never",
        )
    })
}

fn plain_http(given: &RawSetting) -> Result<PlainHttp, SettingsError> {
    let choice = given.choice(PlainHttp::NAMED);
    choice.ok_or_else(|| given.invalid(&given.text, "is not a choice", "refuse or allow"))
}

/// Parses the number of shards, and checks that `VIEW` has enough nodes for that many shards.
fn shard_count(given: &RawSetting, settings: &Settings) -> Result<usize, SettingsError> {
    const EXPECTED: &str = "a whole number of at least 1";
    let text = &given.text;
    let count = whole_number(text).filter(|count| *count >= 1);
    let count = count.ok_or_else(|| given.invalid(text, "is not a number of shards", EXPECTED))?;
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    let nodes = settings.view.iter().copied().map(Member::new);
    match ShardMap::initial(nodes, count) {
        Ok(_) => Ok(count),
        Err(error) => {
            let max = error.nodes / REPLICAS_MIN;
            let expected = if max == 0 {
                "no SHARD_COUNT, or a longer VIEW".to_owned()
            } else {
                format!("at most {max}, or a longer VIEW")
            };
            let nodes = error.nodes;
            let problem = format!("shards need two nodes each, and VIEW has {nodes} nodes");
            Err(given.invalid(text, problem, expected))
        }
    }
}

/// Parses a log filter, and rejects mistakes that would make `env_logger` silently log nothing.
/// `env_logger` treats a misspelt level as a module name. It also ignores a directive that contains
/// `=` twice, and treats the text after a `/` as a pattern.
fn parse_log(given: &RawSetting) -> Result<String, SettingsError> {
    const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
    const EXPECTED: &str = "LEVEL or MODULE=LEVEL, comma-separated, with a level of off, error, warn, info, debug, trace";
    let directives = given.text.split(',').map(str::trim);
    let directives: Vec<&str> = directives
        .filter(|directive| !directive.is_empty())
        .collect();
    if directives.is_empty() {
        return Err(given.invalid(&given.text, "is not a log filter", EXPECTED));
    }
    for directive in &directives {
        let (module, level) = directive.rsplit_once('=').unwrap_or(("causet", directive));
        let known = LEVELS
            .iter()
            .any(|known| level.trim().eq_ignore_ascii_case(known));
        let is_module = !module.is_empty() && !module.contains(['=', '/', ' ', '\t']);
        if !known || !is_module {
            return Err(given.invalid(directive, "is not a log filter", EXPECTED));
        }
    }
    Ok(directives.join(","))
}

/// Parses decimal digits without a sign, space or unit. Returns `u64::MAX` if the number overflows.
fn whole_number(text: &str) -> Option<u64> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    digits.then(|| text.parse().unwrap_or(u64::MAX))
}

/// A constraint between two numeric settings, which are named by their flags.
struct Rule {
    left: &'static str,
    right: &'static str,
    holds: fn(u64, u64) -> bool,
    expected: &'static str,
}

const fn rule(
    left: &'static str,
    right: &'static str,
    holds: fn(u64, u64) -> bool,
    expected: &'static str,
) -> Rule {
    Rule {
        left,
        right,
        holds,
        expected,
    }
}

fn at_most(left: u64, right: u64) -> bool {
    left <= right
}

#[rustfmt::skip] // One rule per line, so that it reads as a table.
static RULES: &[Rule] = &[
    rule("heartbeat-ms", "link-break-ms", |beat, silence| beat.saturating_mul(2) <= silence, "two heartbeats within --link-break-ms, or one late response breaks a link"),
    rule("settle-ms", "settle-at-most-ms", at_most, "--settle-ms of at most --settle-at-most-ms"),
    rule("batch-max-writes", "outbox-max-writes", at_most, "an outbox that holds a batch"),
    rule("batch-max-bytes", "outbox-max-bytes", at_most, "an outbox that holds a batch"),
    rule("batch-max-writes", "buffer-max-writes", at_most, "a buffer that holds a batch"),
    rule("batch-max-bytes", "buffer-max-bytes", at_most, "a buffer that holds a batch"),
    rule("outbox-max-bytes", "body-max-bytes", |outbox, body| body <= outbox, "an outbox that holds the largest write"),
    rule("buffer-max-bytes", "body-max-bytes", |buffer, body| body <= buffer, "a buffer that holds the largest write"),
    rule("body-max-bytes", "bodies-max-bytes", at_most, "a budget that holds the largest body"),
    rule("body-max-bytes", "store-max-bytes", at_most, "a store that holds the largest write; a size without a unit is in bytes"),
    rule("wait-max-ms", "wait-default-ms", |max, default| default <= max, "--wait-default-ms of at most --wait-max-ms"),
];

fn check_rules(settings: &Settings, given: &[RawSetting]) -> Result<(), SettingsError> {
    for rule in RULES {
        let left = number_setting(rule.left).get(settings);
        let right = number_setting(rule.right).get(settings);
        if !(rule.holds)(left, right) {
            return Err(conflict(
                (rule.left, left),
                (rule.right, right),
                rule.expected,
                given,
            ));
        }
    }
    let members = settings.view.len();
    let max = settings.membership.members_max;
    if members > max {
        let problem =
            format!("names {members} replicas including this one, more than --members-max = {max}");
        let text = find(given, "view").or_else(|| find(given, "members-max"));
        let text =
            text.expect("the defaults are within the limit, so the view or the limit was given");
        return Err(text.invalid(
            &text.text,
            problem,
            "a larger --members-max or a shorter VIEW",
        ));
    }
    Ok(())
}

/// Returns the numeric setting with this flag. Panics if there is none.
pub(super) fn number_setting(flag: &str) -> &'static NumberSetting {
    let kind = SETTINGS.iter().find(|s| s.flag == flag).map(|s| &s.kind);
    match kind {
        Some(SettingKind::Number(number)) => number,
        _ => unreachable!("--{flag} is not a numeric setting"),
    }
}

/// Returns the error for two settings that conflict. The error blames a setting that the operator
/// gave. There is always such a setting, because the defaults never conflict.
fn conflict(
    left: (&'static str, u64),
    right: (&'static str, u64),
    expected: &'static str,
    given: &[RawSetting],
) -> SettingsError {
    let (blamed, other) = if find(given, left.0).is_some() {
        (left, right)
    } else {
        (right, left)
    };
    let source = |flag| find(given, flag).map_or(SettingSource::Flag(flag), |text| text.source);
    SettingsError::Conflict {
        from: source(blamed.0),
        value: quoted(&blamed.1.to_string()),
        other: source(other.0),
        other_value: other.1.to_string(),
        expected,
    }
}
