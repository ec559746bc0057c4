//! Gathers a replica's settings from its flags, its variables and its configuration file.

use std::io::ErrorKind;
use std::path::Path;

use super::error::GatherError;
use super::own_node;
use crate::cli::settings::{RawParser, SettingsArgs};
use crate::cli::variables::{ALONE_VARIABLE, CONFIG_VARIABLE, Variables};
use crate::config::{ConfigFile, RawSetting, Regions, SettingSource, Settings, SettingsError};
use crate::core::id::Address;
use crate::prose::short_list;
use crate::security::file::{FileError, FileSource, TextFile};

/// Marks an address as coming from `--alone-at`, so that error messages name that flag.
const ALONE: SettingSource = SettingSource::Flag("alone-at");

const GLOBAL_SITE: &str = "redis-global-site";

#[derive(Debug, clap::Args)]
#[command(
    after_help = "These are the common settings; `causet replica --help` lists all.",
    after_long_help = "A SIZE may have a unit, in any case: kb, mb, gb and tb, or Ki, MiB and the like, are powers of 1024; k, m, g and t are powers of 1000."
)]
pub(crate) struct ReplicaArgs {
    #[arg(
        long,
        value_name = "FILE",
        value_parser = RawParser("config"),
        allow_hyphen_values = true,
        help = "TOML file with settings under the names of their flags; flags and variables override it. As -FILE, it may be missing\n[env: CAUSET_CONFIG]"
    )]
    config: Option<RawSetting>,
    /// Print the resulting settings and warnings, and start nothing
    #[arg(long)]
    pub(super) check: bool,
    #[command(flatten)]
    pub(super) settings: SettingsArgs,
    #[arg(
        long,
        value_name = "IP:PORT",
        hide_short_help = true,
        help = "Address to use if neither SOCKET_ADDRESS nor VIEW is set; the replica then runs alone [env: CAUSET_ALONE_AT]"
    )]
    alone_at: Option<Address>,
    /// Stop when standard input ends, so that the replica never outlives its parent process.
    #[arg(long, hide = true)]
    pub(super) stop_on_stdin_eof: bool,
}

/// The settings that the operator has given, before their validation.
#[derive(Debug, Clone, Default)]
pub(crate) struct GivenSettings {
    /// The unparsed value of each given setting, from the source with the highest precedence.
    pub(super) raw: Vec<RawSetting>,
    /// The values from the configuration file that are overridden by a different value in a flag or
    /// an environment variable.
    pub(super) overridden: Vec<RawSetting>,
    /// The configuration file, if one was read.
    pub(super) file: Option<FileSource>,
    pub(super) regions: Option<Regions>,
}

impl ReplicaArgs {
    /// Collects the settings from the flags, the environment variables and the configuration file,
    /// in that order of precedence. A relative path to the configuration file is resolved against
    /// `working_directory`. An error is a usage error.
    pub(crate) fn gather(
        &self,
        variables: &Variables,
        working_directory: &Path,
    ) -> Result<GivenSettings, GatherError> {
        variables.check_removed().map_err(GatherError::mistake)?;
        let mut given = GivenSettings {
            raw: self.settings.with_variables(variables),
            ..GivenSettings::default()
        };
        if let Some(config) = variables.flag_or(self.config.as_ref(), "config", CONFIG_VARIABLE)
            && let Some(source) =
                locate(&config, working_directory).map_err(GatherError::Mistake)?
        {
            given.add_file(&source)?;
        }
        if given
            .find("socket-address")
            .or(given.find("view"))
            .is_none()
        {
            let flag = self.alone_at.map(|address| address.to_string());
            let flag = flag.map(|address| RawSetting::new("socket-address", ALONE, &address));
            let alone = variables.flag_or(flag.as_ref(), "socket-address", ALONE_VARIABLE);
            given.raw.extend(alone);
        }
        Ok(given)
    }
}

/// Returns the configuration file that `config` names, or `None` if the file is optional and does
/// not exist. As in systemd units, a leading `-` marks the file as optional.
fn locate(config: &RawSetting, working_directory: &Path) -> Result<Option<FileSource>, String> {
    let optional = config.text.strip_prefix('-');
    let name = optional.unwrap_or(&config.text);
    if name.is_empty() || name.starts_with('-') {
        let error = config.invalid(&config.text, "is not a path", "the path of a TOML file");
        return Err(error.to_string());
    }
    let path = working_directory.join(name);
    let is_missing = (path.symlink_metadata()).is_err_and(|it| it.kind() == ErrorKind::NotFound);
    let setting = match config.source {
        SettingSource::Variable(name) => name,
        _ => "--config",
    };
    Ok((optional.is_none() || !is_missing).then(|| FileSource::new(setting, &path)))
}

/// Parses a configuration file, whose relative paths begin in its directory.
pub(in crate::cli) fn parse_file(text: &TextFile) -> Result<ConfigFile, FileError> {
    let directory = text.source().path().parent().unwrap_or(Path::new(""));
    ConfigFile::parse(text.text(), directory).map_err(|it| text.error_at(it.line, it.cause))
}

impl GivenSettings {
    pub(super) fn find(&self, flag: &str) -> Option<&RawSetting> {
        self.raw.iter().find(|it| it.flag == flag)
    }

    /// Returns the validated settings.
    pub(crate) fn validated(&self, variables: &Variables) -> Result<Settings, SettingsError> {
        let mut settings = Settings::validated(&self.raw)?;
        for (region, nodes) in self.regions.iter().flat_map(Regions::iter) {
            let members = nodes.iter().map(|it| (*it, region.clone()));
            settings.member_regions.extend(members);
        }
        // Other programs also read `RUST_LOG`, so its value is not validated.
        if let (Some(filter), None) = (variables.text("RUST_LOG"), self.find("log")) {
            filter.clone_into(&mut settings.log);
        }
        Ok(settings)
    }

    /// Returns the settings that this running node would have with the new text of its file. The
    /// node keeps its place, so it also follows a file from which it has been removed.
    pub(super) fn with_new_file(&self, text: &TextFile) -> Result<Self, FileError> {
        let file = parse_file(text)?;
        let mut new = Self::default();
        let is_of_file = |it: &RawSetting| match it.source {
            SettingSource::File { name, .. } => name == it.flag || it.flag == GLOBAL_SITE,
            _ => false,
        };
        new.raw
            .extend(self.raw.iter().filter(|it| !is_of_file(it)).cloned());
        new.add(file.settings);
        if let Some(regions) = &file.regions {
            let chosen = new.choose_global_site(regions);
            chosen.map_err(|it| text.source().error(it.to_string()))?;
        }
        new.regions = file.regions;
        Ok(new)
    }

    fn add_file(&mut self, source: &FileSource) -> Result<(), GatherError> {
        let file = source.read().and_then(|it| parse_file(&it));
        let file = file.map_err(GatherError::mistake)?;
        self.add(file.settings);
        if let Some(regions) = &file.regions {
            self.add(self.placement(regions).map_err(|error| match error {
                GatherError::Mistake(cause) => GatherError::mistake(source.error(cause)),
                GatherError::NameServer(_) => error,
            })?);
            self.choose_global_site(regions)
                .map_err(GatherError::mistake)?;
        }
        self.file = Some(source.clone());
        self.regions = file.regions;
        Ok(())
    }

    /// Finds this node in the `[regions]` table, and returns the settings that follow from the
    /// table, such as the node's address, view and zone.
    fn placement(&self, regions: &Regions) -> Result<Vec<RawSetting>, GatherError> {
        let own = match self.find("socket-address") {
            Some(given) => given.address(&given.text).map_err(GatherError::mistake)?,
            None => own_node::find(regions)?,
        };
        regions
            .settings_of(own, self.has_redis_port())
            .ok_or_else(|| {
                let nodes = short_list(regions.nodes());
                GatherError::Mistake(format!(
                    "SOCKET_ADDRESS is {own}, but [regions] lists only {nodes}"
                ))
            })
    }

    /// Checks that `[regions]` lists the region of the global keys. If the operator has named none,
    /// chooses the table's first region.
    fn choose_global_site(&mut self, regions: &Regions) -> Result<(), SettingsError> {
        self.raw
            .retain(|it| it.flag != GLOBAL_SITE || !it.text.is_empty());
        if let Some(given) = self.find(GLOBAL_SITE) {
            return regions.check_listed(given);
        }
        if self.has_redis_port() {
            self.raw.extend(regions.default_global_site());
        }
        Ok(())
    }

    fn has_redis_port(&self) -> bool {
        self.find("redis-port").is_some_and(|it| it.port().is_ok())
    }

    /// Adds each of `settings` that has no value yet. If a setting already has a different value,
    /// that value stays, and the entry from `settings` is recorded in `overridden`.
    fn add(&mut self, settings: Vec<RawSetting>) {
        for setting in settings {
            match self.find(setting.flag) {
                None => self.raw.push(setting),
                Some(other) if other.text != setting.text => self.overridden.push(setting),
                Some(_) => {}
            }
        }
    }
}
