//! Finds likely mistakes in settings that pass validation.
//!
//! These mistakes only cause warnings, because earlier releases accepted them. No warning quotes
//! the value of an unknown variable, because the status shows the warnings to every token with the
//! grant `monitor`.

use super::args::GivenSettings;
use super::{placement, prefixes};
use crate::cli::variables::{ALONE_VARIABLE, CLIENT_VARIABLES, CONFIG_VARIABLE, Variables};
use crate::config::{RawSetting, SETTINGS, SettingSource, Settings, closest_name};

const PREFIX: &str = "CAUSET_";
/// Unknown variables with this prefix cause no warning, because the project's own tests pass such
/// variables to the nodes under test.
const TEST_PREFIX: &str = "CAUSET_TEST_";

/// Settings that only have an effect with a data directory.
const DISK_SETTINGS: [&str; 2] = ["sync", "sync-interval-ms"];

/// Settings that only have an effect with a Redis port.
const REDIS_SETTINGS: [&str; 7] = [
    "redis-site",
    "redis-db",
    "redis-global",
    "redis-global-word",
    "redis-global-site",
    "redis-home",
    "redis-announce",
];

/// Returns one line for each mistake.
pub(super) fn all(
    settings: &Settings,
    given: &GivenSettings,
    variables: &Variables,
) -> Vec<String> {
    let mut mistakes = in_variables(variables, &given.raw);
    mistakes.extend(given.raw.iter().filter_map(in_value));
    mistakes.extend(without_effect(settings, &given.raw));
    mistakes.extend(placement::overrides(given));
    mistakes.extend(prefixes::warnings(settings, &given.raw));
    mistakes
}

/// Describes the variables that look like settings, but that a node does not read.
pub(super) fn in_variables(variables: &Variables, given: &[RawSetting]) -> Vec<String> {
    let is_given = |flag| given.iter().any(|it| it.flag == flag);
    let has_tokens = is_given("tokens-file") || is_given("credentials");
    let describe = |name: &str| {
        if matches!(name, "CAUSET_TOKEN" | "CAUSET_TOKEN_FILE") && !has_tokens {
            return Some(format!(
                "{name} is for clients, and this node accepts everyone (did you mean \
                 CAUSET_TOKENS_FILE?)"
            ));
        }
        let is_known = node_variables()
            .chain(CLIENT_VARIABLES)
            .any(|it| it == name);
        if is_known || name.starts_with(TEST_PREFIX) || is_service_link(name, variables.text(name)?)
        {
            return None;
        }
        let capitals = name.trim().to_ascii_uppercase().replace('-', "_");
        let meant = if capitals.starts_with("CAUSET") {
            closest_variable(&capitals)
        } else {
            Some(with_misspelled_prefix(&capitals, given)?)
        };
        let name: String = name.chars().take(80).collect();
        let advice = meant.map(|it| format!(" (did you mean {it}?)"));
        Some(format!(
            "the variable {name} is not a setting, and has no effect{}",
            advice.unwrap_or_default()
        ))
    };
    variables.names().filter_map(describe).collect()
}

fn node_variables() -> impl Iterator<Item = &'static str> {
    let settings = SETTINGS.iter().map(|it| it.variable);
    settings.chain([CONFIG_VARIABLE, ALONE_VARIABLE])
}

/// Returns the node's environment variable whose name is most similar to `name`, if any is close.
/// The comparison ignores the `CAUSET_` prefix, which would make all names look similar.
fn closest_variable(name: &str) -> Option<&'static str> {
    let stem = |name: &'static str| name.trim_start_matches(PREFIX);
    let name = name.trim_start_matches("CAUSET").trim_start_matches('_');
    let closest = closest_name(name, node_variables().map(stem))?;
    node_variables().find(|it| stem(it) == closest)
}

/// If `name` is a likely misspelling of an unset setting's variable, returns that variable.
///
/// A name that only lacks the `CAUSET_` prefix may belong to another program. Such a name matches
/// only a setting that takes a path, because an ignored path does the most harm.
fn with_misspelled_prefix(name: &str, given: &[RawSetting]) -> Option<&'static str> {
    let mut unset = (SETTINGS.iter()).filter(|it| given.iter().all(|raw| raw.flag != it.flag));
    let meant = unset.find(|it| {
        let typos_max = it.variable.len() / 8;
        let lacks_prefix = it.variable.strip_prefix(PREFIX) == Some(name) && name.contains('_');
        strsim::osa_distance(name, it.variable) <= typos_max.min(2) || lacks_prefix && it.is_path()
    });
    meant.map(|it| it.variable)
}

/// True if the variable looks like a service link: a variable that Kubernetes or Docker injects to
/// describe a service or a linked container.
fn is_service_link(name: &str, value: &str) -> bool {
    let has_part = |parts: &[&str]| parts.iter().any(|it| name.contains(it));
    let is_url = ["tcp://", "udp://", "sctp://"].map(|it| value.starts_with(it));
    has_part(&["_SERVICE_HOST", "_SERVICE_PORT", "_ENV_"])
        || name.contains("_PORT_") && has_part(&["_TCP", "_UDP", "_SCTP"])
        || name.ends_with("_PORT") && is_url.contains(&true)
        || name.ends_with("_NAME") && value.starts_with('/')
}

/// Returns a warning if a setting's value contains shell syntax that was taken literally: a
/// trailing comment, or `~` or `$` in a path.
fn in_value(raw: &RawSetting) -> Option<String> {
    let RawSetting { source, text, .. } = raw;
    let mut later_words = text.split(char::is_whitespace).skip(1);
    let is_path = SETTINGS
        .iter()
        .any(|it| it.flag == raw.flag && it.is_path());
    let cause = if later_words.any(|it| it.starts_with(['#', ';']) || it.starts_with("//")) {
        match source {
            SettingSource::Variable(_) => "a comment needs a line of its own",
            _ => "it seems to end in a comment",
        }
    } else if is_path && (text.split('/').any(|it| it == "~") || text.contains('$')) {
        "a node expands neither ~ nor $NAME"
    } else {
        return None;
    };
    Some(format!("the whole value of {source} is {text:?} ({cause})"))
}

fn without_effect(settings: &Settings, given: &[RawSetting]) -> Vec<String> {
    let has_port = settings.redis_port.is_some();
    let describe = |raw: &RawSetting| {
        let condition = match raw.flag {
            _ if raw.text.is_empty() => return None,
            "plain-http" if settings.security.tls_cert_file.is_none() => "without --tls-cert-file",
            flag if REDIS_SETTINGS.contains(&flag) && !has_port => "without --redis-port",
            flag if DISK_SETTINGS.contains(&flag) && settings.storage.data_dir.is_none() => {
                "without --data-dir"
            }
            _ => return None,
        };
        Some(format!("{} has no effect {condition}", raw.source))
    };
    given.iter().filter_map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings(block: &str) -> String {
        let variables = Variables::from_block(block.replace(' ', "\0").as_bytes());
        let given: Vec<_> = variables.settings().collect();
        in_variables(&variables, &given).join("\n")
    }

    #[test]
    fn a_misspelled_variable_is_named_with_the_right_one_and_without_its_value() {
        for (wrong, right) in [
            ("CAUSET_TOKEN_FILE", "CAUSET_TOKENS_FILE"),
            ("CAUSET_TOKENSFILE", "CAUSET_TOKENS_FILE"),
            ("CAUSET_DATADIR", "CAUSET_DATA_DIR"),
            ("CAUSET_DATA_DIRECTORY", "CAUSET_DATA_DIR"),
            ("causet_data_dir", "CAUSET_DATA_DIR"),
            ("CASUET_DATA_DIR", "CAUSET_DATA_DIR"),
            ("DATA_DIR", "CAUSET_DATA_DIR"),
            ("CAUSET_VIEW", "VIEW"),
            ("SHARDCOUNT", "SHARD_COUNT"),
            ("CAUSET_CONFIG_FILE", "CAUSET_CONFIG"),
            ("CAUSET_CLUSTER_SECRET", "CAUSET_CLUSTER_SECRET_FILE"),
        ] {
            let line = warnings(&format!("{wrong}=hidden"));
            assert!(line.contains(wrong), "{wrong}: {line}");
            assert!(line.ends_with(&format!("mean {right}?)")), "{line}");
            assert!(!line.contains("hidden"), "{line}");
        }
        assert!(warnings("CAUSET_XYZZY=1").ends_with("no effect"));
    }

    #[test]
    fn the_variables_of_clients_of_kubernetes_and_of_other_programs_are_no_mistakes() {
        let block = "CAUSET_NODE=a CAUSET_CA_FILE=a CAUSET_TOKEN_FILE=a CAUSET_TOKENS_FILE=b \
            CAUSET_SERVICE_HOST=10.0.0.1 CAUSET_SERVICE_PORT=1 CAUSET_SERVICE_PORT_HTTP=1 \
            CAUSET_PORT=tcp://10.0.0.1:1 CAUSET_PORT_8090_TCP=tcp://10.0.0.1:1 \
            CAUSET_REDIS_PORT_6379_TCP_ADDR=10.0.0.1 CAUSET_PEERS_PORT_1_UDP_PROTO=udp \
            CAUSET_NAME=/app/causet CAUSET_ENV_VIEW=a CAUSET_EMPTY= \
            PATH=/bin LOG=1 REDIS_PORT=1 ZONE=a CREDENTIALS=a PREVIEW=1";
        assert_eq!(warnings(block), "");
        assert!(warnings("CAUSET_PORT=8090").contains("CAUSET_PORT"));
    }
}
