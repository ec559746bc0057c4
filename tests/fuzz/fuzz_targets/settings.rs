//! Checks that any input gives either valid settings or a one-line error that names the setting.
//! Also checks that a generation, shard range or shard ID prints as the text that it was parsed
//! from.
//!
//! Each input line is an ID or `flag=text`. Only the first line for a flag counts.

#![no_main]

use std::fmt::{Debug, Display};
use std::str::FromStr;

use causet::config::{RawSetting, SETTINGS, SettingKind, SettingSource, Settings, SettingsError};
use causet::core::id::writer::{Generation, ShardRange};
use causet::core::id::{Address, ShardId};
use libfuzzer_sys::fuzz_target;

/// The memory available to the node, in bytes. It is small enough that the node lowers the default
/// of every byte limit.
const MEMORY: u64 = 256 << 20;

fn check_single_spelling<T: FromStr + Display>(text: &str) {
    if let Ok(name) = text.parse::<T>() {
        assert_eq!(name.to_string(), text);
    }
}

fn check_names(text: &str) {
    check_single_spelling::<Generation>(text);
    check_single_spelling::<ShardRange>(text);
    check_single_spelling::<ShardId>(text);
    if let Ok(address) = text.parse::<Address>() {
        check_address(address);
    }
}

fn check_address(address: Address) {
    assert_eq!(address.to_string().parse(), Ok(address));
    assert_ne!(address.port(), 0);
    let Some(ip) = address.socket().map(|socket| socket.ip()) else {
        return;
    };
    assert!(!ip.is_unspecified() && !ip.is_multicast());
}

fn given(line: &str) -> Option<RawSetting> {
    let (flag, text) = line.split_once('=')?;
    let (variable, flag) = match flag.strip_prefix('$') {
        Some(flag) => (true, flag),
        None => (false, flag),
    };
    let setting = SETTINGS.iter().find(|setting| setting.flag == flag)?;
    let from = if variable {
        SettingSource::Variable(setting.variable)
    } else {
        SettingSource::Flag(setting.flag)
    };
    Some(RawSetting::new(setting.flag, from, text))
}

fn check_settings(settings: &Settings) {
    let view = &settings.view;
    assert!(view.contains(&settings.address));
    assert!(
        view.is_sorted_by(|a, b| a < b),
        "the view is sorted and has no duplicates"
    );
    view.iter().copied().for_each(check_address);
    assert!(view.len() <= settings.membership.members_max);
    for setting in SETTINGS {
        if let SettingKind::Number(number) = &setting.kind {
            assert!(number.range.contains(&number.get(settings)));
        }
    }
    // The logger must accept every filter that the settings accept.
    let filter = env_filter::Builder::new()
        .try_parse(&settings.log)
        .map(drop);
    assert!(filter.is_ok(), "{:?}", settings.log);
}

fn check_error<E: Debug + Display>(error: &E, given: &[RawSetting]) {
    let text = error.to_string();
    assert!(!text.chars().any(char::is_control), "one line: {text:?}");
    assert!(text.len() < 1_500, "short: {text}");
    let named = given
        .iter()
        .any(|given| text.contains(&given.source.to_string()));
    assert!(
        named || text.contains("SOCKET_ADDRESS"),
        "the error names no setting: {text}"
    );
}

fuzz_target!(|text: &str| {
    let mut all: Vec<RawSetting> = Vec::new();
    for line in text.lines() {
        check_names(line);
        all.extend(given(line).filter(|new| all.iter().all(|old| old.flag != new.flag)));
    }
    let result: Result<Settings, SettingsError> = Settings::validated(&all);
    match result {
        Ok(mut settings) => {
            check_settings(&settings);
            settings.fit_to_memory(MEMORY, &all);
            check_settings(&settings);
        }
        Err(error) => check_error(&error, &all),
    }
});
