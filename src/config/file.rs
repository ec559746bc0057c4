//! The configuration file, in TOML (ADR 65).
//!
//! The file is a third source of [`RawSetting`]s beside flags and environment variables, so its
//! values pass the same validation. Each top-level entry corresponds to one flag. Only the tables
//! `[regions]` and `[redis-db]` use a syntax that differs from the flags'.

use std::ops::Range;
use std::path::Path;

use toml::Spanned;
use toml::de::{DeString, DeTable, DeValue};

use super::error::quoted;
use super::regions::Regions;
use super::removed::RemovedSetting;
use super::{RawSetting, SETTINGS, Setting, SettingSource, closest_name, resembles_credential};

const REGIONS: &str = "regions";
const DATABASES: &str = "redis-db";

/// The settings that the `[regions]` table determines for each node. A file with that table must
/// not also give these settings.
const SETTINGS_OF_REGIONS: [&str; 3] = ["view", "zone", "redis-site"];

/// Directives of `redis.conf` whose names resemble no causet setting, each paired with the
/// equivalent setting.
const REDIS_NAMES: [(&str, &str); 8] = [
    ("appendfsync", "sync"),
    ("bind", "listen"),
    ("dir", "data-dir"),
    ("maxclients", "connections-max"),
    ("maxmemory", "store-max-bytes"),
    ("maxmemory-policy", "evict"),
    ("port", "redis-port"),
    ("requirepass", "tokens-file"),
];

type Entry<'a> = (&'a Spanned<DeString<'a>>, &'a Spanned<DeValue<'a>>);

/// The contents of a configuration file.
#[derive(Debug, Default)]
pub struct ConfigFile {
    /// The settings, in the order of their lines. Their values are not validated yet.
    pub settings: Vec<RawSetting>,
    /// The table `[regions]`, if the file has one.
    pub regions: Option<Regions>,
}

/// A mistake in a configuration file. None of the file's settings were applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigFileError {
    /// The line of the mistake, from 1.
    pub line: usize,
    /// The mistake and its remedy, on one line.
    pub cause: String,
}

impl ConfigFile {
    /// Parses the TOML in `text`. Relative paths in the text are resolved against `directory`.
    ///
    /// # Errors
    /// Fails if the text is not TOML, or has no settings, an unknown name or an invalid table.
    pub fn parse(text: &str, directory: &Path) -> Result<Self, ConfigFileError> {
        let parser = Parser { text, directory };
        let document = DeTable::parse(text).map_err(|it| parser.syntax_error(&it))?;
        let mut file = Self::default();
        for entry in in_order(document.get_ref()) {
            parser.add(&mut file, entry)?;
        }
        if file.settings.is_empty() && file.regions.is_none() {
            let cause = "the file has no settings; it may have been cut off".to_owned();
            return Err(ConfigFileError { line: 1, cause });
        }
        let mut settings = file.settings.iter();
        let replaced = settings.find(|it| SETTINGS_OF_REGIONS.contains(&it.flag));
        if let (Some(setting), Some(_)) = (replaced, &file.regions)
            && let SettingSource::File { name, line } = setting.source
        {
            let cause = format!("[regions] gives each node its {name}; remove this line");
            let line = line as usize;
            return Err(ConfigFileError { line, cause });
        }
        Ok(file)
    }
}

fn in_order<'a>(table: &'a DeTable<'a>) -> Vec<Entry<'a>> {
    let mut entries: Vec<_> = table.iter().collect();
    entries.sort_by_key(|(name, _)| name.span().start);
    entries
}

fn setting_named(name: &str) -> Option<&'static Setting> {
    SETTINGS
        .iter()
        .find(|it| it.flag.eq_ignore_ascii_case(name))
}

struct Parser<'a> {
    text: &'a str,
    directory: &'a Path,
}

impl Parser<'_> {
    fn add(&self, file: &mut ConfigFile, (key, value): Entry) -> Result<(), ConfigFileError> {
        let name = key.get_ref().to_ascii_lowercase();
        let is_repeated = file.settings.iter().any(|it| it.flag == name)
            || name == REGIONS && file.regions.is_some();
        if is_repeated {
            return Err(self.error(key.span(), format!("{name} is set twice")));
        }
        if name == REGIONS {
            file.regions = Some(self.regions((key, value))?);
            return Ok(());
        }
        let setting = setting_named(&name).ok_or_else(|| self.unknown_name((key, value)))?;
        let text = match value.get_ref() {
            DeValue::Table(table) if name == DATABASES => self.roles(table)?,
            _ => self.items(value)?.join(","),
        };
        let source = SettingSource::File {
            name: setting.flag,
            line: self.line_of(key),
        };
        let mut raw = RawSetting::new(setting.flag, source, &text);
        // Resolve a relative path against the file's directory. Leave an empty value or a pasted
        // secret unchanged, so that validation can still recognize and reject it.
        let is_path = setting.is_path() && !raw.is_no_directory();
        if is_path && !raw.text.is_empty() && !resembles_credential(&raw.text) {
            raw.text = self.directory.join(&raw.text).to_string_lossy().into();
        }
        file.settings.push(raw);
        Ok(())
    }

    fn regions(&self, (key, value): Entry) -> Result<Regions, ConfigFileError> {
        const EXPECTED: &str = r#"expected [regions], and then lines such as east = ["east-1"]"#;
        let table = value.get_ref().as_table().filter(|it| !it.is_empty());
        let table = table.ok_or_else(|| self.error(key.span(), EXPECTED))?;
        let mut regions = Regions::at_line(self.line_of(key));
        for (name, nodes) in in_order(table) {
            self.check_place(name, REGIONS)?;
            let added = regions.add(name.get_ref(), &self.items(nodes)?.join(","));
            added.map_err(|cause| self.error(name.span(), cause))?;
        }
        Ok(regions)
    }

    /// Returns the table `[redis-db]` in the notation of `--redis-db`.
    fn roles(&self, table: &DeTable) -> Result<String, ConfigFileError> {
        let mut pairs = Vec::new();
        for (number, roles) in in_order(table) {
            self.check_place(number, DATABASES)?;
            for role in self.items(roles)? {
                let pair = format!("{}={role}", number.get_ref());
                if let Err(cause) = super::validate::check_role(&pair) {
                    return Err(self.error(number.span(), cause));
                }
                pairs.push(pair);
            }
        }
        Ok(pairs.join(","))
    }

    /// Fails if `name`, a key inside `table`, is the name of a top-level setting. This happens when
    /// a user appends a setting to the file, because TOML puts that line into the last table.
    fn check_place(&self, name: &Spanned<DeString>, table: &str) -> Result<(), ConfigFileError> {
        let Some(setting) = setting_named(&name.get_ref().replace('_', "-")) else {
            return Ok(());
        };
        let cause = format!(
            "{} is a setting, but this line belongs to [{table}]; move it above the first table",
            setting.flag
        );
        Err(self.error(name.span(), cause))
    }

    /// Returns the text of a value, or of each item of an array.
    fn items(&self, value: &Spanned<DeValue>) -> Result<Vec<String>, ConfigFileError> {
        match value.get_ref() {
            DeValue::Array(items) => items.iter().map(|it| self.scalar(it)).collect(),
            _ => Ok(vec![self.scalar(value)?]),
        }
    }

    fn scalar(&self, value: &Spanned<DeValue>) -> Result<String, ConfigFileError> {
        match value.get_ref() {
            DeValue::String(text) => Ok(text.to_string()),
            DeValue::Integer(number) if number.radix() == 10 => Ok(number.as_str().to_owned()),
            DeValue::Table(_) | DeValue::Array(_) => {
                let cause = "expected a text in quotes, a number, or a list of those";
                Err(self.error(value.span(), cause))
            }
            _ => Ok(self.text[value.span()].to_owned()),
        }
    }

    fn unknown_name(&self, (key, value): Entry) -> ConfigFileError {
        let name = key.get_ref().to_ascii_lowercase().replace('_', "-");
        let name = name.trim_start_matches("--").trim_start_matches("causet-");
        if let Some(removed) = RemovedSetting::named(name) {
            return self.error(key.span(), removed.to_string());
        }
        let is_table = value.get_ref().is_table();
        let flags = SETTINGS.iter().map(|it| it.flag);
        let counterpart = REDIS_NAMES.iter().find(|it| it.0 == name).map(|it| it.1);
        let advice = match counterpart.or_else(|| closest_name(name, flags.chain([REGIONS]))) {
            Some(closest) if is_table => format!("did you mean [{closest}]?"),
            Some(closest) => format!("did you mean {closest}?"),
            None if is_table => "the only tables are [regions] and [redis-db]".to_owned(),
            None => "`causet replica --help` lists all settings".to_owned(),
        };
        let cause = format!("{} is not a setting; {advice}", quoted(key.get_ref()));
        self.error(key.span(), cause)
    }

    /// Converts a TOML syntax error, and adds advice. The message quotes nothing from the file,
    /// because the user may have named a secret file by mistake.
    fn syntax_error(&self, error: &toml::de::Error) -> ConfigFileError {
        let span = error.span().unwrap_or_default();
        let line = self.text.lines().nth(self.line(span.start) - 1);
        let advice = match line.unwrap_or_default() {
            line if line.contains(['“', '”', '„', '‘', '’']) => "; use straight quotes",
            line if line.contains('=') || line.trim_start().starts_with('[') => "",
            _ => r#"; expected lines such as data-dir = "/var/lib/causet""#,
        };
        let message = error.message().replace('\n', ", ");
        self.error(span, format!("this is not valid TOML ({message}){advice}"))
    }

    fn error(&self, span: Range<usize>, cause: impl Into<String>) -> ConfigFileError {
        ConfigFileError {
            line: self.line(span.start),
            cause: cause.into(),
        }
    }

    fn line_of(&self, key: &Spanned<DeString>) -> u32 {
        u32::try_from(self.line(key.span().start)).unwrap_or(u32::MAX)
    }

    fn line(&self, offset: usize) -> usize {
        let before = self.text.bytes().take(offset);
        1 + before.filter(|it| *it == b'\n').count()
    }
}
