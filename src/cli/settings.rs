//! Generates the flags of `causet replica` from the table of settings.
//!
//! Clap only collects the raw strings. The `config` module parses and validates them, so tests can
//! check the validation without starting a process.

use std::ffi::OsStr;

use clap::builder::TypedValueParser;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

use super::variables::Variables;
use crate::config::{RawSetting, SETTINGS, Setting, SettingKind, SettingSource, Unit};

/// The settings that `causet replica -h` lists.
const COMMON_SETTINGS: [&str; 12] = [
    "socket-address",
    "view",
    "shard-count",
    "zone",
    "redis-port",
    "redis-site",
    "redis-db",
    "log",
    "data-dir",
    "cluster-name",
    "credentials",
    "store-max-bytes",
];

/// A clap value parser that accepts any string. It returns the string together with the flag's
/// name.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RawParser(pub(crate) &'static str);

impl TypedValueParser for RawParser {
    type Value = RawSetting;

    fn parse_ref(
        &self,
        _: &Command,
        _: Option<&Arg>,
        text: &OsStr,
    ) -> Result<RawSetting, clap::Error> {
        let source = SettingSource::Flag(self.0);
        Ok(RawSetting::new(self.0, source, &text.to_string_lossy()))
    }
}

/// The replica settings that were given as flags.
#[derive(Debug)]
pub(crate) struct SettingsArgs(Vec<RawSetting>);

impl SettingsArgs {
    /// Returns the unparsed settings from the flags and from the environment. If a setting is given
    /// in both, only the flag's value is returned.
    pub(crate) fn with_variables(&self, variables: &Variables) -> Vec<RawSetting> {
        let is_not_a_flag = |text: &RawSetting| self.0.iter().all(|flag| flag.flag != text.flag);
        let mut raw = self.0.clone();
        raw.extend(variables.settings().filter(is_not_a_flag));
        raw
    }
}

impl Args for SettingsArgs {
    fn augment_args(command: Command) -> Command {
        let is_rare = |setting: &Setting| !COMMON_SETTINGS.contains(&setting.flag);
        command.args((SETTINGS.iter()).map(|it| argument(it).hide_short_help(is_rare(it))))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SettingsArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(given(SETTINGS.iter(), matches)))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// The replica flags that `causet cluster` accepts and passes on to each replica. Together with the
/// flags of `causet cluster` itself, these flags cover every flag that `causet import --dry-run`
/// may recommend.
#[derive(Debug, Clone)]
pub(crate) struct PassedArgs(pub(crate) Vec<RawSetting>);

impl PassedArgs {
    fn settings() -> impl Iterator<Item = &'static Setting> {
        SETTINGS.iter().filter(|it| {
            it.flag.ends_with("-bytes")
                || matches!(
                    it.flag,
                    "sync" | "connections-max" | "redis-slow-ms" | "redis-db"
                )
        })
    }
}

impl Args for PassedArgs {
    fn augment_args(command: Command) -> Command {
        let heading = "Passed on to each replica";
        command.args(Self::settings().map(|it| argument(it).help_heading(heading)))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for PassedArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(given(Self::settings(), matches)))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Returns the unparsed value of each of `settings` whose flag was given on the command line.
fn given(
    settings: impl Iterator<Item = &'static Setting>,
    matches: &ArgMatches,
) -> Vec<RawSetting> {
    let raw = settings.filter_map(|setting| RawSetting::joined(matches.get_many(setting.flag)?));
    raw.collect()
}

fn argument(setting: &'static Setting) -> Arg {
    let action = match setting.kind {
        SettingKind::Prefixes
        | SettingKind::RedisSessions
        | SettingKind::RedisGlobal
        | SettingKind::RedisHome
        | SettingKind::RedisRoles => ArgAction::Append,
        _ => ArgAction::Set,
    };
    Arg::new(setting.flag)
        .long(setting.flag)
        .action(action)
        .value_name(value_name(&setting.kind))
        // This makes `-5` an invalid value of this setting, instead of an unknown flag.
        .allow_hyphen_values(true)
        .value_parser(RawParser(setting.flag))
        .help(help(setting))
}

fn help(setting: &Setting) -> String {
    let unit = match &setting.kind {
        SettingKind::Number(number) => format!(" {}", number.unit.name()),
        _ => String::new(),
    };
    let share = setting
        .share_of_memory()
        .map(|share| format!("\n[default {share}]"));
    let share = share.unwrap_or_default();
    let help = setting.help;
    let variable = setting.variable;
    let default = setting.default_text();
    format!("{help}\n[env: {variable}] [default: {default}{unit}]{share}")
}

fn value_name(kind: &SettingKind) -> &'static str {
    match kind {
        SettingKind::Address => "HOST:PORT",
        SettingKind::View => "HOST:PORT,…",
        SettingKind::Listen => "IP",
        SettingKind::Origins => "ORIGIN,…",
        SettingKind::Prefixes | SettingKind::RedisSessions | SettingKind::RedisGlobal => "PREFIX",
        SettingKind::RedisHome => "SITE=PREFIX",
        SettingKind::RedisRoles => "NUMBER=ROLE",
        SettingKind::RedisAnnounce => "HOST[:PORT]",
        SettingKind::RedisPort | SettingKind::RedisSentinelPort => "PORT",
        SettingKind::RedisGlobalWord => "WORD",
        SettingKind::Log => "FILTER",
        SettingKind::LogFormat => "text|json",
        SettingKind::Directory | SettingKind::Credentials => "DIR",
        SettingKind::File(_) => "FILE",
        SettingKind::PlainHttp => "refuse|allow",
        SettingKind::Zone
        | SettingKind::RedisSite
        | SettingKind::RedisGlobalSite
        | SettingKind::ClusterName => "NAME",
        SettingKind::Sync => "always|interval|background|never",
        SettingKind::ShardCount => "SHARDS",
        SettingKind::Number(number) if number.unit == Unit::Bytes => "SIZE",
        SettingKind::Number(_) => "NUMBER",
    }
}
