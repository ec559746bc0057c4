//! The output of `causet replica --check`.

use std::path::Path;

use rustix::fs::Access;

use super::args::GivenSettings;
use super::review::Review;
use crate::config::{SETTINGS, Setting, SettingKind, SettingSource, Settings};
use crate::prose::pluralize;
use crate::terminal::escape;

/// Returns the output of `--check`: each setting that differs from its default, with the source of
/// its value, followed by the warnings.
pub(super) fn report(settings: &Settings, given: &GivenSettings, review: &Review) -> String {
    let rows = SETTINGS.iter().filter_map(|it| {
        let (value, source) = value_of(it, settings, given)?;
        Some(format!("{} = {value:?}  # {source}", it.flag))
    });
    let mut lines: Vec<_> = rows.collect();
    lines.push(String::new());
    lines.extend(review.notes.iter().map(|it| format!("note: {it}")));
    let mut warnings = review.warnings.clone();
    warnings.extend(settings.storage.data_dir.as_deref().and_then(unwritable));
    lines.extend(warnings.iter().map(|it| format!("warning: {it}")));
    lines.push(format!(
        "The settings are valid, with {}. All others have their defaults.",
        pluralize(warnings.len() as u64, "warning")
    ));
    lines.iter().map(|it| escape::line(it) + "\n").collect()
}

/// Returns the value of a setting and the source of that value. Returns `None` if the setting was
/// neither given nor derived from other settings.
fn value_of(
    setting: &Setting,
    settings: &Settings,
    given: &GivenSettings,
) -> Option<(String, String)> {
    let result = match &setting.kind {
        SettingKind::File(field) => {
            let path = field(&mut settings.security.clone()).clone();
            path.map(|it| it.display().to_string())
        }
        SettingKind::RedisSite => settings.redis_site.as_ref().map(ToString::to_string),
        SettingKind::Number(number) if setting.flag != "wait-default-ms" => {
            Some(number.get(settings).to_string()).filter(|it| *it != setting.default_text())
        }
        _ => None,
    };
    let Some(raw) = given.find(setting.flag) else {
        return result.map(|it| (it, "derived".to_owned()));
    };
    let source = match raw.source {
        SettingSource::File { line, .. } => format!("line {line}"),
        other => other.to_string(),
    };
    Some((result.unwrap_or_else(|| raw.text.clone()), source))
}

/// Returns a warning if the current user can neither write to the data directory nor create it.
fn unwritable(directory: &Path) -> Option<String> {
    let existing = directory.ancestors().find(|it| it.exists())?;
    let is_usable = existing.is_dir() && rustix::fs::access(existing, Access::WRITE_OK).is_ok();
    let user = rustix::process::getuid().as_raw();
    (!is_usable).then(|| format!("user {user} cannot write to {}", directory.display()))
}
