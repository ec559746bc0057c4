//! Finds mistakes in settings that are valid one by one.
//!
//! A mistake that could lose or expose data ends the start. Any other causes a warning. No message
//! quotes the value of an unknown variable, because the status shows the warnings to every token
//! with the grant `monitor`.

use std::path::Path;

use super::args::GivenSettings;
use super::{own_node, placement, prefixes};
use crate::cli::variables::{ALONE_VARIABLE, CLIENT_VARIABLES, CONFIG_VARIABLE, Variables};
use crate::config::{
    PlainHttp, RawSetting, SETTINGS, SettingSource, Settings, SyncMode, closest_name,
};
use crate::security::file::FileSource;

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

/// Other words for settings whose absence loses or exposes data: each variable, and the flag meant.
const SYNONYMS: [(&str, &str); 15] = [
    ("CAUSET_BIND", "listen"),
    ("CAUSET_CREDS", "credentials"),
    ("CAUSET_PASSWORD", "tokens-file"),
    ("CAUSET_REDIS_PASSWORD", "tokens-file"),
    ("CAUSET_REQUIREPASS", "tokens-file"),
    ("CAUSET_SHARDS", "shard-count"),
    ("CAUSET_DATA", "data-dir"),
    ("CAUSET_DATA_PATH", "data-dir"),
    ("CAUSET_DIR", "data-dir"),
    ("CAUSET_STORAGE_DIR", "data-dir"),
    ("CAUSET_SECRET", "cluster-secret-file"),
    ("CAUSET_SECRET_FILE", "cluster-secret-file"),
    ("CAUSET_REGION", "redis-site"),
    ("CAUSET_REDIS_REGION", "redis-site"),
    ("CAUSET_SITE", "redis-site"),
];

/// The mistakes in a node's settings, one line for each.
#[derive(Debug, Default)]
pub(super) struct Mistakes {
    /// The node does not start with any of these.
    pub(super) errors: Vec<String>,
    pub(super) warnings: Vec<String>,
}

impl Mistakes {
    pub(super) fn of(settings: &Settings, given: &GivenSettings, variables: &Variables) -> Self {
        let mut mistakes = Self::in_variables(variables, &given.raw);
        for raw in &given.raw {
            mistakes.check_syntax(raw);
            mistakes.check_effect(raw, settings);
        }
        mistakes.errors.extend(in_directory(given, settings));
        let regions = given.regions.as_ref();
        (mistakes.errors)
            .extend(regions.and_then(|it| own_node::clone_error(it, settings.address)));
        (mistakes.errors).extend(placement::queues_without_region(settings));
        for (is_error, text) in placement::overrides(given) {
            mistakes.add(is_error, text);
        }
        (mistakes.warnings).extend(prefixes::warnings(settings, &given.raw));
        mistakes
    }

    fn add(&mut self, is_error: bool, text: String) {
        if is_error {
            self.errors.push(text);
        } else {
            self.warnings.push(text);
        }
    }

    /// Finds the variables that look like settings, but that a node does not read.
    pub(super) fn in_variables(variables: &Variables, given: &[RawSetting]) -> Self {
        let is_given = |flag| given.iter().any(|it| it.flag == flag);
        let has_tokens = is_given("tokens-file") || is_given("credentials");
        let mut mistakes = Self::default();
        for name in variables.names() {
            if matches!(name, "CAUSET_TOKEN" | "CAUSET_TOKEN_FILE") && !has_tokens {
                mistakes.errors.push(format!(
                    "{name} is for clients, and this node would accept everyone (did you mean \
                     CAUSET_TOKENS_FILE?)"
                ));
            } else if let Some((_, flag)) = SYNONYMS.iter().find(|it| it.0 == name) {
                let setting = SETTINGS.iter().find(|it| it.flag == *flag);
                let meant = setting.map_or(*flag, |it| it.variable);
                let is_covered =
                    is_given(flag) || flag.ends_with("-file") && is_given("credentials");
                mistakes.add(
                    !is_covered,
                    format!("the variable {name} is not a setting (did you mean {meant}?)"),
                );
            } else if !is_expected(name, variables) {
                mistakes.check_unknown_variable(name, variables, given);
            }
        }
        mistakes
    }

    fn check_unknown_variable(&mut self, name: &str, variables: &Variables, given: &[RawSetting]) {
        let capitals = name.trim().to_ascii_uppercase().replace('-', "_");
        let is_ours = capitals.starts_with("CAUSET");
        let meant = if is_ours {
            closest_variable(&capitals)
        } else {
            with_misspelled_prefix(&capitals, given)
        };
        let name: String = name.chars().take(80).collect();
        let text = format!("the variable {name} is not a setting");
        match meant {
            // A name such as DATA_DIR may belong to another program. One beside the real variable,
            // such as CAUSET_DATA_DIR_OLD, is probably deliberate.
            Some(meant) => self.add(
                meant.strip_prefix(PREFIX) != Some(&capitals)
                    && variables.text(meant).is_none()
                    && is_near_miss(&capitals, meant),
                format!("{text} (did you mean {meant}?)"),
            ),
            None if is_ours => self.warnings.push(format!("{text}, and has no effect")),
            None => {}
        }
    }

    /// Finds shell syntax that would be taken literally: a trailing comment, or `~` or `$` in a
    /// path.
    fn check_syntax(&mut self, raw: &RawSetting) {
        let RawSetting { source, text, .. } = raw;
        let mut later_words = text.split(char::is_whitespace).skip(1);
        let is_path = (SETTINGS.iter()).any(|it| it.flag == raw.flag && it.is_path());
        let is_name = |rest: &str| rest.starts_with(|it: char| it.is_alphabetic() || it == '{');
        let needs_shell = |text: &str| {
            text.split('/').any(|it| it == "~") || text.split('$').skip(1).any(is_name)
        };
        let mut is_error = is_path;
        let cause = if later_words.any(|it| it.starts_with(['#', ';']) || it.starts_with("//")) {
            match source {
                SettingSource::Variable(_) => "a comment needs a line of its own",
                _ => "it seems to end in a comment",
            }
        } else if is_path && needs_shell(text) {
            // A directory may really have such a name.
            let mut paths = Path::new(text).ancestors();
            is_error = !paths.any(|it| needs_shell(&it.to_string_lossy()) && it.exists());
            "a node expands neither ~ nor $NAME"
        } else {
            return;
        };
        let mut mistake = format!("the whole value of {source} is {text:?} ({cause})");
        if is_error && Path::new(text).exists() {
            mistake.push_str("; that path exists, so move its contents to the intended one");
        }
        self.add(is_error, mistake);
    }

    /// Finds a setting that needs another. That is an error if it promises safety.
    fn check_effect(&mut self, raw: &RawSetting, settings: &Settings) {
        let Settings {
            security, storage, ..
        } = settings;
        let (needed, is_error) = match raw.flag {
            _ if raw.text.is_empty() => return,
            "plain-http" if security.tls_cert_file.is_none() => {
                ("--tls-cert-file", security.plain_http == PlainHttp::Refuse)
            }
            flag if REDIS_SETTINGS.contains(&flag) && settings.redis_port.is_none() => {
                ("--redis-port", false)
            }
            flag if DISK_SETTINGS.contains(&flag) && storage.data_dir.is_none() => (
                "--data-dir",
                flag == "sync" && storage.sync == SyncMode::Always,
            ),
            _ => return,
        };
        self.add(
            is_error,
            format!("{} has no effect without {needed}", raw.source),
        );
    }
}

/// Returns an error if the node would start without data that its operator expects it to keep.
fn in_directory(given: &GivenSettings, settings: &Settings) -> Option<String> {
    let Some(raw) = given.find("data-dir") else {
        let port = given
            .find("redis-port")
            .filter(|_| settings.redis_port.is_some())?;
        return Some(format!(
            "{} needs --data-dir, because a restart would otherwise lose all keys; give a \
             directory, or `--data-dir none` (CAUSET_DATA_DIR=none) to keep them only in memory",
            port.source
        ));
    };
    let file = (given.file.as_ref().map(FileSource::path))
        .filter(|_| matches!(raw.source, SettingSource::File { .. }));
    let path = file.unwrap_or(Path::new("")).with_file_name(&raw.text);
    (raw.is_no_directory() && path.is_dir()).then(|| {
        format!(
            "{} asks for no directory, but one named {1} exists; write ./{1} to use it",
            raw.source, raw.text
        )
    })
}

/// True for a variable of a node, a client, a test or a container platform.
fn is_expected(name: &str, variables: &Variables) -> bool {
    node_variables()
        .chain(CLIENT_VARIABLES)
        .any(|it| it == name)
        || name.starts_with(TEST_PREFIX)
        || is_service_link(name, variables.text(name).unwrap_or_default())
}

fn node_variables() -> impl Iterator<Item = &'static str> {
    let settings = SETTINGS.iter().map(|it| it.variable);
    settings.chain([CONFIG_VARIABLE, ALONE_VARIABLE])
}

/// True if `name` is too close to the similar variable `meant` to be another program's, unlike
/// `CAUSET_REDIS_URL`. Any similar name counts for a path, because an ignored path does the most
/// harm.
fn is_near_miss(name: &str, meant: &str) -> bool {
    let stem = |name: &str| name.trim_start_matches("CAUSET").replace('_', "");
    let typos_max = (stem(meant).len() / 8).max(1);
    meant == CONFIG_VARIABLE
        || (SETTINGS.iter()).any(|it| it.variable == meant && it.is_path())
        || strsim::osa_distance(&stem(name), &stem(meant)) <= typos_max
        || strsim::osa_distance(name, meant) <= typos_max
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
    has_part(&["_SERVICE_HOST", "_SERVICE_PORT", "_ENV_"])
        || name.contains("_PORT_") && has_part(&["_TCP", "_UDP", "_SCTP"])
        || name.ends_with("_NAME") && value.starts_with('/')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mistakes(block: &str) -> Mistakes {
        let variables = Variables::from_block(block.replace(' ', "\0").as_bytes());
        let given: Vec<_> = variables.settings().collect();
        Mistakes::in_variables(&variables, &given)
    }

    /// Returns the warnings for variables that let the node start.
    fn warnings(block: &str) -> String {
        let Mistakes { errors, warnings } = mistakes(block);
        assert_eq!(errors, [""; 0]);
        warnings.join("\n")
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
            ("CAUSET_CREDENTIAL", "CAUSET_CREDENTIALS"),
            ("CAUSET_VIEW", "VIEW"),
            ("SHARDCOUNT", "SHARD_COUNT"),
            ("CAUSET_CONFIG_FILE", "CAUSET_CONFIG"),
            ("CAUSET_CLUSTER_SECRET", "CAUSET_CLUSTER_SECRET_FILE"),
            ("CAUSET_DATA_PATH", "CAUSET_DATA_DIR"),
            ("CAUSET_DIR", "CAUSET_DATA_DIR"),
            ("CAUSET_SECRET_FILE", "CAUSET_CLUSTER_SECRET_FILE"),
            ("CAUSET_REGION", "CAUSET_REDIS_SITE"),
        ] {
            let line = mistakes(&format!("{wrong}=hidden")).errors.join("\n");
            assert!(line.contains(wrong), "{wrong}: {line}");
            assert!(line.ends_with(&format!("mean {right}?)")), "{line}");
            assert!(!line.contains("hidden"), "{line}");
        }
        assert!(warnings("CAUSET_XYZZY=1").ends_with("no effect"));
        for name in ["REDIS_URL", "REDIS_HOST", "LOG_DIR"] {
            assert!(warnings(&format!("CAUSET_{name}=1")).contains(name));
        }
        for block in ["DATA_DIR=a", "CAUSET_DATA_DIR=a CAUSET_DATA_DIR_OLD=b"] {
            assert!(warnings(block).ends_with("mean CAUSET_DATA_DIR?)"));
        }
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
        assert!(format!("{:?}", mistakes("CAUSET_PORT=8090")).contains("CAUSET_PORT"));
    }
}
