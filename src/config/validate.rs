//! From texts to settings that hold together.

use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use super::error::quoted;
use super::{
    ANY_ORIGIN, NumberSetting, SETTINGS, Setting, SettingKind, SettingSource, Settings,
    SettingsError, SyncMode, Unit, is_ipv6,
};
use crate::core::id::Address;
use crate::core::id::writer::Member;
use crate::core::sharding::map::{REPLICAS_MIN, ShardMap};

/// A text that an operator gave for a setting. A setting not given has its default.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawSetting {
    /// The flag of the setting, without its dashes, whatever way it was given.
    pub flag: &'static str,
    /// The flag or the variable.
    pub source: SettingSource,
    /// As it was meant.
    pub text: String,
}

/// `text` without what comes along where people copy, quote or save what they mean: blanks, line ends, quotes and
/// byte order marks around it. `docker run --env-file` hands over all of these.
pub fn trim_value(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || matches!(c, '"' | '\'' | '\u{feff}'))
}

impl RawSetting {
    /// What `text`, as it was written, gives for the setting with this flag.
    pub fn new(flag: &'static str, from: SettingSource, text: &str) -> Self {
        let text = trim_value(text).to_owned();
        Self {
            flag,
            source: from,
            text,
        }
    }

    /// The whole number that it is.
    ///
    /// # Errors
    /// Other texts, and numbers out of `range`.
    pub fn number(&self, unit: Unit, range: &RangeInclusive<u64>) -> Result<u64, SettingsError> {
        let expected = || format!("{} from {} to {}", unit.name(), range.start(), range.end());
        let bad = |problem: &str| self.invalid(&self.text, problem, expected());
        let value = whole_number(&self.text).ok_or_else(|| bad("is not a whole number"))?;
        if range.contains(&value) {
            Ok(value)
        } else {
            Err(bad("is out of bounds"))
        }
    }

    /// The port that it is.
    ///
    /// # Errors
    /// Other texts, and 0.
    pub fn port(&self) -> Result<u16, SettingsError> {
        let port = self.number(Unit::Count("a port"), &(1..=u16::MAX.into()))?;
        Ok(u16::try_from(port).unwrap_or(u16::MAX))
    }

    /// The IP address to listen on that it is.
    ///
    /// # Errors
    /// Other texts.
    pub fn ip(&self) -> Result<IpAddr, SettingsError> {
        const EXPECTED: &str =
            "an IP address of this machine, such as 127.0.0.1, or 0.0.0.0 for all";
        let parsed = self.text.parse();
        parsed.map_err(|_| self.invalid(&self.text, "is not an IP address", EXPECTED))
    }

    /// The address that `part` of it is, also as the beginning of a URL.
    ///
    /// # Errors
    /// Other texts.
    pub fn address(&self, part: &str) -> Result<Address, SettingsError> {
        const EXPECTED: &str = "IP:PORT or HOST:PORT as peers reach it, such as 10.10.0.2:8090";
        let address = trim_value(part).trim_start_matches("http://");
        let parsed = address.trim_end_matches('/').parse();
        parsed.map_err(|_| self.invalid(part, "is not an address", EXPECTED))
    }

    /// What is wrong with `part` of it, and what is expected instead.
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
    /// The settings that `given` asks for: at most one text for each setting of [`SETTINGS`].
    ///
    /// # Errors
    /// The first thing wrong, in the order of [`SETTINGS`]; then what does not fit together.
    pub fn validated(given: &[RawSetting]) -> Result<Self, SettingsError> {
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
        check_rules(&settings, given)?;
        Ok(settings)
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

/// Address and view, already in the settings, are passed over.
fn apply(
    settings: &mut Settings,
    setting: &Setting,
    given: &RawSetting,
) -> Result<(), SettingsError> {
    match &setting.kind {
        SettingKind::Address | SettingKind::View => {}
        SettingKind::ShardCount => settings.shard_count = Some(shard_count(given, settings)?),
        SettingKind::Listen => settings.listen = listen(given, settings)?,
        SettingKind::Origins => settings.allowed_origins = parse_origins(given)?,
        SettingKind::Log => settings.log = parse_log(given)?,
        SettingKind::Directory => settings.storage.data_dir = Some(directory(given)?),
        SettingKind::ClusterName => settings.storage.cluster_name = Some(cluster_name(given)?),
        SettingKind::Sync => settings.storage.sync = sync_mode(given)?,
        SettingKind::Number(number) => {
            number.set(settings, given.number(number.unit, &number.range)?);
        }
    }
    Ok(())
}

/// Commas, blanks and line ends divide alike. One comma too many is a slip; nothing but commas says that all names are missing.
fn parse_view(given: &RawSetting) -> Result<Vec<Address>, SettingsError> {
    let parts = given.text.split(|c: char| c == ',' || c.is_whitespace());
    let mut entries = parts.filter(|part| !part.is_empty()).peekable();
    if entries.peek().is_none() {
        return given.address(&given.text).map(|address| vec![address]);
    }
    entries.map(|entry| given.address(entry)).collect()
}

/// In the spelling of browsers, which is what they are compared with.
fn parse_origins(given: &RawSetting) -> Result<Vec<String>, SettingsError> {
    const EXPECTED: &str =
        "SCHEME://HOST or SCHEME://HOST:PORT of a web page, such as https://example.org, or *";
    let parts = given.text.split([',', ' ']).map(str::trim);
    let origin = |part: &str| {
        let origin = part.trim_end_matches('/').to_ascii_lowercase();
        let (scheme, host) = origin.split_once("://").unwrap_or_default();
        // Browsers leave out the port that the scheme has anyway.
        let usual = match scheme {
            "http" => ":80",
            "https" => ":443",
            _ => "",
        };
        let origin = origin.strip_suffix(usual).unwrap_or(&origin).to_owned();
        let is_origin = !host.is_empty() && !host.contains(['/', '*', '?', '#', '@', ' ']);
        (is_origin || origin == ANY_ORIGIN)
            .then_some(origin)
            .ok_or_else(|| given.invalid(part, "is not an origin", EXPECTED))
    };
    parts.filter(|part| !part.is_empty()).map(origin).collect()
}

/// Peers and clients come by the address's own protocol; IPv6 sockets take both.
fn listen(given: &RawSetting, settings: &Settings) -> Result<IpAddr, SettingsError> {
    let listen = given.ip()?;
    let mut addresses = settings.view.iter();
    if listen.is_ipv4() && addresses.any(|address| is_ipv6(*address)) {
        let expected = "an IPv6 address, such as :: for all, since SOCKET_ADDRESS or VIEW has one";
        return Err(given.invalid(&given.text, "is an IPv4 address", expected));
    }
    Ok(listen)
}

/// An empty one would have a replica lose what its operator wants to be kept: a shell variable that is not set.
fn directory(given: &RawSetting) -> Result<PathBuf, SettingsError> {
    let text = &given.text;
    if text.is_empty() || text.chars().any(char::is_control) {
        return Err(given.invalid(text, "is no path", "that of a directory"));
    }
    Ok(PathBuf::from(text))
}

fn cluster_name(given: &RawSetting) -> Result<String, SettingsError> {
    let text = &given.text;
    if text.is_empty() || text.chars().any(char::is_control) {
        return Err(given.invalid(text, "is no name", "one line of text, such as staging"));
    }
    Ok(text.to_lowercase())
}

fn sync_mode(given: &RawSetting) -> Result<SyncMode, SettingsError> {
    let mut named = SyncMode::NAMED.into_iter();
    let named = named.find(|(name, _)| given.text.eq_ignore_ascii_case(name));
    let mode = named.map(|(_, mode)| mode);
    mode.ok_or_else(|| {
        given.invalid(
            &given.text,
            "says nothing about syncing",
            "always, interval or never",
        )
    })
}

/// Every shard needs its nodes, and those of VIEW are all that there are.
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
            let most = error.nodes / REPLICAS_MIN;
            let expected = if most == 0 {
                "no SHARD_COUNT, or a longer VIEW".to_owned()
            } else {
                format!("at most {most}, or a longer VIEW")
            };
            let nodes = error.nodes;
            let problem = format!("shards need two nodes each, and VIEW has {nodes} nodes");
            Err(given.invalid(text, problem, expected))
        }
    }
}

/// Stricter than `env_logger`, which takes a misspelt level for the name of a module, passes over a directive with
/// two `=`, and takes what follows a `/` for a pattern: all of these log nothing.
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

/// Digits alone: no sign, no blank, no unit. What does not fit into 64 bits saturates.
fn whole_number(text: &str) -> Option<u64> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    digits.then(|| text.parse().unwrap_or(u64::MAX))
}

/// What must hold between the numbers of two settings.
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

#[rustfmt::skip] // One row each, as a table.
static RULES: &[Rule] = &[
    rule("heartbeat-ms", "link-break-ms", |beat, silence| beat.saturating_mul(2) <= silence, "two heartbeats within --link-break-ms, or one late answer breaks a link"),
    rule("settle-ms", "settle-at-most-ms", at_most, "--settle-ms of at most --settle-at-most-ms"),
    rule("batch-max-writes", "outbox-max-writes", at_most, "an outbox that holds a batch"),
    rule("batch-max-bytes", "outbox-max-bytes", at_most, "an outbox that holds a batch"),
    rule("batch-max-writes", "buffer-max-writes", at_most, "a buffer that holds a batch"),
    rule("batch-max-bytes", "buffer-max-bytes", at_most, "a buffer that holds a batch"),
    rule("outbox-max-bytes", "body-max-bytes", |outbox, body| body <= outbox, "an outbox that holds the largest write"),
    rule("buffer-max-bytes", "body-max-bytes", |buffer, body| body <= buffer, "a buffer that holds the largest write"),
    rule("body-max-bytes", "bodies-max-bytes", at_most, "a budget that holds the largest body"),
    rule("body-max-bytes", "store-max-bytes", at_most, "a store that holds the largest write"),
    rule("probe-period-ms", "probe-rtt-ms", |period, rtt| rtt < period, "--probe-rtt-ms below --probe-period-ms, or there is no time to ask others"),
    rule("probe-period-ms", "suspicion-ms", at_most, "--suspicion-ms of at least one --probe-period-ms"),
    rule("wait-max-ms", "wait-default-ms", |most, default| default <= most, "--wait-default-ms of at most --wait-max-ms"),
];

fn check_rules(settings: &Settings, given: &[RawSetting]) -> Result<(), SettingsError> {
    for rule in RULES {
        let (left, right) = (
            number_setting(rule.left).get(settings),
            number_setting(rule.right).get(settings),
        );
        if !(rule.holds)(left, right) {
            return Err(conflict(
                (rule.left, left),
                (rule.right, right),
                rule.expected,
                given,
            ));
        }
    }
    let (members, most) = (settings.view.len(), settings.membership.members_max);
    if members > most {
        let problem =
            format!("names {members} replicas with this one, more than --members-max = {most}");
        let text = find(given, "view").or_else(|| find(given, "members-max"));
        let text = text.expect("a view above the limit was given, or the limit was");
        return Err(text.invalid(
            &text.text,
            problem,
            "a larger --members-max or a shorter VIEW",
        ));
    }
    Ok(())
}

/// The setting with this flag, which is a number.
pub(super) fn number_setting(flag: &str) -> &'static NumberSetting {
    let kind = SETTINGS.iter().find(|s| s.flag == flag).map(|s| &s.kind);
    match kind {
        Some(SettingKind::Number(number)) => number,
        _ => unreachable!("--{flag} is no number"),
    }
}

/// Blames what was given; the defaults fit together.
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
