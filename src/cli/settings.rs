//! Flags of all settings, made from the one table that lists them.
//!
//! Clap collects texts only, as the operating system hands them over: what they mean, and what to say
//! where they mean nothing, is decided in `config`, where it is tested without a process.

use std::ffi::OsStr;

use clap::builder::TypedValueParser;
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};

use super::variables::Variables;
use crate::config::{RawSetting, SETTINGS, Setting, SettingKind, SettingSource};

/// Takes any text for the flag of this name.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Text(pub(crate) &'static str);

impl TypedValueParser for Text {
    type Value = RawSetting;

    fn parse_ref(
        &self,
        _: &Command,
        _: Option<&Arg>,
        text: &OsStr,
    ) -> Result<RawSetting, clap::Error> {
        let from = SettingSource::Flag(self.0);
        Ok(RawSetting::new(self.0, from, &text.to_string_lossy()))
    }
}

/// The flags that were given for the settings of a replica.
#[derive(Debug)]
pub(crate) struct SettingsArgs(Vec<RawSetting>);

impl SettingsArgs {
    /// These flags, and the variables of those that were not given.
    pub(crate) fn or(&self, variables: &Variables) -> Vec<RawSetting> {
        let is_new = |text: &RawSetting| self.0.iter().all(|flag| flag.flag != text.flag);
        let mut given = self.0.clone();
        given.extend(variables.settings().filter(is_new));
        given
    }
}

impl Args for SettingsArgs {
    fn augment_args(command: Command) -> Command {
        command.args(SETTINGS.iter().map(argument))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SettingsArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = SETTINGS
            .iter()
            .filter_map(|setting| matches.get_one(setting.flag));
        Ok(Self(given.cloned().collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

fn argument(setting: &'static Setting) -> Arg {
    Arg::new(setting.flag)
        .long(setting.flag)
        .value_name(value_name(&setting.kind))
        // A value may begin with a dash: `-5` is then refused by name and not taken for a flag.
        .allow_hyphen_values(true)
        .value_parser(Text(setting.flag))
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
    let (about, variable, default) = (setting.help, setting.variable, setting.default_text());
    format!("{about}\n[env: {variable}] [default: {default}{unit}]{share}")
}

fn value_name(kind: &SettingKind) -> &'static str {
    match kind {
        SettingKind::Address => "HOST:PORT",
        SettingKind::View => "HOST:PORT,…",
        SettingKind::Listen => "IP",
        SettingKind::Origins => "ORIGIN,…",
        SettingKind::Log => "FILTER",
        SettingKind::Directory => "DIR",
        SettingKind::ClusterName => "NAME",
        SettingKind::Sync => "always|interval|never",
        SettingKind::ShardCount => "SHARDS",
        SettingKind::Number(_) => "NUMBER",
    }
}
