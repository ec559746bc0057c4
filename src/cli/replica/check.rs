//! The output of `causet replica --check`.

use std::path::Path;

use rustix::fs::Access;

use super::args::GivenSettings;
use super::review::Review;
use crate::config::{SETTINGS, Setting, SettingKind, SettingSource, Settings};
use crate::node::Preflight;
use crate::prose::pluralize;
use crate::security::Security;
use crate::security::reload::Reloaded;
use crate::terminal::escape;
use crate::time::{SystemClock, WallClock};

/// Returns the output of `--check`: each setting that differs from its default, with the source of
/// its value, followed by the warnings.
pub(super) fn report(
    settings: &Settings,
    given: &GivenSettings,
    review: &Review,
    security: &Security,
) -> String {
    let rows = SETTINGS.iter().filter_map(|it| {
        let (value, source) = value_of(it, settings, given)?;
        Some(format!("{} = {value:?}  # {source}", it.flag))
    });
    let mut lines: Vec<_> = rows.collect();
    lines.push(String::new());
    lines.extend(review.notes.iter().map(|it| format!("note: {it}")));
    let preflight = Preflight::of(settings);
    lines.extend(preflight.busy_ports.iter().map(|port| {
        format!("note: port {port} is in use, which stops the start unless this node has it")
    }));
    let mut warnings = review.warnings.clone();
    warnings.extend(preflight.obstacles);
    warnings.extend(certificate_warnings(settings, security));
    let tokens = security.tokens.as_ref().map(Reloaded::current);
    if tokens.is_some_and(|it| it.sorted().is_empty()) {
        warnings.push("the tokens file has no token, so every client is refused".to_owned());
    }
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

/// Returns the reasons why clients would refuse the node's certificate.
fn certificate_warnings(settings: &Settings, security: &Security) -> Vec<String> {
    let Some(certificate) = security.certificate.as_ref().map(Reloaded::current) else {
        return Vec::new();
    };
    let mut warnings = certificate.warnings(SystemClock.now_ms() / 1000);
    let host = settings.address.host();
    if !certificate.covers(&host) {
        warnings.push(format!(
            "the certificate is not valid for {host}, so clients that use this name will refuse it"
        ));
    }
    warnings
}

/// Returns a warning if the current user can neither write to the data directory nor create it.
fn unwritable(directory: &Path) -> Option<String> {
    let path = Path::new(".").join(directory);
    let existing = path.ancestors().find(|it| it.exists())?;
    let is_usable = existing.is_dir() && rustix::fs::access(existing, Access::WRITE_OK).is_ok();
    let user = rustix::process::getuid().as_raw();
    (!is_usable).then(|| format!("user {user} cannot write to {}", directory.display()))
}
