//! Validates `--redis-db`, which gives Redis databases roles such as `cache`. A role is shorthand
//! for a key prefix setting: for example, `1=cache` adds `redis/1/` to the evictable prefixes.

use std::collections::BTreeMap;

use super::{RawSetting, trim_value};
use crate::config::error::quoted;
use crate::config::{Settings, SettingsError};
use crate::core::accounting::databases::{DATABASES, REDIS_KEY_ROOT};
use crate::core::accounting::prefixes::KeyPrefixes;
use crate::core::id::Zone;

const EXPECTED: &str = "NUMBER=ROLE with the role cache, sessions, global or queue:SITE, \
                        comma-separated, such as 1=cache,2=queue:east";

#[derive(Debug, Clone, PartialEq, Eq)]
enum Role {
    Cache,
    Sessions,
    Global,
    Queue(Zone),
}

pub(super) fn apply(given: &RawSetting, settings: &mut Settings) -> Result<(), SettingsError> {
    let mut queues = Vec::new();
    for (database, (role, text)) in parse(given)? {
        let prefix = format!("{REDIS_KEY_ROOT}{database}/");
        if let Some(conflict) = conflict(&role, &prefix, settings) {
            return Err(given.invalid(text, conflict, "only one of the two settings"));
        }
        match role {
            Role::Cache => add(&mut settings.evict, &prefix),
            Role::Sessions => {
                add(&mut settings.evict, &prefix);
                add(&mut settings.redis_sessions, &prefix);
            }
            Role::Global => add(&mut settings.redis_global, &prefix),
            Role::Queue(site) => queues.push((site, prefix)),
        }
    }
    settings.redis_home = settings.redis_home.with_queues(queues);
    Ok(())
}

/// Checks one entry of the table `[redis-db]`, in the form `NUMBER=ROLE`.
pub(crate) fn check_role(pair: &str) -> Result<(), String> {
    let expected = r#"a line such as 1 = "cache", or with sessions, global or queue:REGION"#;
    let describe = |defect| format!("{} {defect}; expected {expected}", quoted(pair));
    parse_pair(pair).map(drop).map_err(describe)
}

fn add(prefixes: &mut KeyPrefixes, prefix: &str) {
    *prefixes = KeyPrefixes::new(prefixes.iter().chain([prefix]));
}

/// Returns an error phrase if another flag gives the keys under `prefix` a treatment that
/// contradicts `role`.
fn conflict(role: &Role, prefix: &str, settings: &Settings) -> Option<&'static str> {
    let overlaps = |other: &str| other.starts_with(prefix) || prefix.starts_with(other);
    let mut assigned = settings.redis_home.pairs().filter(|it| overlaps(it.1));
    match role {
        Role::Global if assigned.next().is_some() => {
            Some("overlaps a prefix of --redis-home, and a key has only one home")
        }
        Role::Queue(site) if assigned.any(|it| it.0 != site) => {
            Some("overlaps a prefix that --redis-home assigns to another site")
        }
        Role::Queue(_) if settings.redis_global.iter().any(overlaps) => {
            Some("overlaps a prefix of --redis-global, and a key has only one home")
        }
        Role::Queue(_) if settings.evict.iter().any(overlaps) => {
            Some("overlaps a prefix of --evict or --redis-sessions, which would drop jobs")
        }
        _ => None,
    }
}

/// Parses `--redis-db`. Maps each database number to its role and to the `NUMBER=ROLE` text that
/// set the role.
fn parse(given: &RawSetting) -> Result<BTreeMap<u8, (Role, &str)>, SettingsError> {
    let mut roles = BTreeMap::new();
    let parts = given.text.split(',').map(trim_value);
    for part in parts.filter(|it| !it.is_empty()) {
        let invalid = |defect| given.invalid(part, defect, EXPECTED);
        let (database, role) = parse_pair(part).map_err(invalid)?;
        if roles.entry(database).or_insert((role.clone(), part)).0 != role {
            return Err(invalid("gives its database a second role"));
        }
    }
    Ok(roles)
}

fn parse_pair(text: &str) -> Result<(u8, Role), &'static str> {
    let (number, role) = text.split_once('=').ok_or("has no '='")?;
    let database = trim_value(number).parse().ok().filter(|it| *it < DATABASES);
    let database = database.ok_or("does not begin with the number of a database, from 0 to 15")?;
    if role.contains('=') {
        return Err("has several pairs without a comma");
    }
    let (name, site) = role.split_once(':').unwrap_or((role, ""));
    let role = match (&*trim_value(name).to_ascii_lowercase(), trim_value(site)) {
        ("cache", "") => Role::Cache,
        ("sessions", "") => Role::Sessions,
        ("global", "") => Role::Global,
        ("queue", "") => return Err("names no site for the queue"),
        ("queue", site) => Role::Queue(site.parse().or(Err("does not end with a site name"))?),
        ("cache" | "sessions" | "global", _) => return Err("names a site, which only a queue has"),
        _ => return Err("has an unknown role"),
    };
    Ok((database, role))
}
