//! Parsing and validation of the settings, and the wording of their errors.

use std::collections::BTreeSet;

use super::*;

mod limits;
mod obsolete;
mod zone;

const ADDRESS: (&str, &str) = ("SOCKET_ADDRESS", "10.10.0.2:8090");

/// Converts pairs of a name and a value to raw settings. Each name is an environment variable, or a
/// flag with its leading `--`.
fn given(texts: &[(&str, &str)]) -> Vec<RawSetting> {
    let given = texts.iter().map(|(name, text)| {
        let by_flag = |setting: &&Setting| name.strip_prefix("--") == Some(setting.flag);
        let named = |setting: &&Setting| by_flag(setting) || setting.variable == *name;
        let setting = SETTINGS.iter().find(named).expect("a name in the table");
        let is_flag = by_flag(&setting);
        let from = if is_flag {
            SettingSource::Flag(setting.flag)
        } else {
            SettingSource::Variable(setting.variable)
        };
        RawSetting::new(setting.flag, from, text)
    });
    given.collect()
}

fn validated(texts: &[(&str, &str)]) -> Result<Settings, SettingsError> {
    Settings::validated(&given(texts))
}

/// Validates the settings in `texts` together with a valid address, and returns the error message.
fn refusal(texts: &[(&str, &str)]) -> String {
    let texts = [&[ADDRESS], texts].concat();
    let error = validated(&texts).expect_err("these values are invalid");
    error.to_string()
}

#[test]
fn with_only_an_address_the_node_is_alone_and_has_all_defaults() {
    let address = ADDRESS.1.parse().unwrap();
    let settings = validated(&[ADDRESS]).unwrap();
    assert_eq!(settings, Settings::new(address, vec![]));
    assert_eq!(settings.view, [address]);
}

#[test]
fn the_view_is_sorted_deduplicated_and_includes_this_node() {
    let view = "10.10.0.10:8090, 10.10.0.9:8090,10.10.0.10:8090";
    let settings = validated(&[ADDRESS, ("VIEW", view)]).unwrap();
    let texts: Vec<String> = settings.view.iter().map(ToString::to_string).collect();
    assert_eq!(
        texts,
        ["10.10.0.2:8090", "10.10.0.9:8090", "10.10.0.10:8090"]
    );
}

#[test]
fn whitespace_quotes_and_url_syntax_around_values_are_ignored() {
    let view = "10.10.0.2:8090,10.10.0.3:8090";
    let plain = validated(&[
        ADDRESS,
        ("VIEW", view),
        ("CAUSET_HEARTBEAT_MS", "100"),
        ("CAUSET_LISTEN", "10.10.0.2"),
        ("CAUSET_LOG", "warn,causet=debug"),
    ]);
    let plain = plain.unwrap();
    for around in ["'", "\"", " ", "\u{feff}", "\r", "\" \r"] {
        let typed = |text: &str| format!("{around}{text}{around}");
        let typed = validated(&[
            ("SOCKET_ADDRESS", &typed(ADDRESS.1)),
            ("VIEW", &typed(view)),
            ("CAUSET_HEARTBEAT_MS", &typed("100")),
            ("CAUSET_LISTEN", &typed("10.10.0.2")),
            ("CAUSET_LOG", &typed("warn,causet=debug")),
        ]);
        assert_eq!(typed.unwrap(), plain, "{around:?}");
    }
    for typed in [
        "10.10.0.2:8090 10.10.0.3:8090",
        "10.10.0.2:8090,\n  10.10.0.3:8090,\n",
        "http://10.10.0.2:8090/, http://10.10.0.3:8090",
        "\"10.10.0.2:8090\",'10.10.0.3:8090'",
    ] {
        let typed = validated(&[ADDRESS, ("VIEW", typed)]).unwrap();
        assert_eq!(typed.view, plain.view);
    }
    let url = validated(&[("SOCKET_ADDRESS", "http://10.10.0.2:8090")]);
    assert_eq!(url.unwrap().address, plain.address);
    let upper_case = validated(&[ADDRESS, ("CAUSET_LOG", "WARN, causet=DEBUG,")]);
    assert_eq!(upper_case.unwrap().log, "WARN,causet=DEBUG");
}

#[test]
fn a_shard_count_assigns_the_nodes_of_the_view_to_shards() {
    let view = (
        "VIEW",
        "10.10.0.2:8090,10.10.0.3:8090,10.10.0.4:8090,10.10.0.5:8090",
    );
    let settings = validated(&[ADDRESS, view, ("SHARD_COUNT", "2")]).unwrap();
    assert_eq!(settings.shard_count, Some(2));
    assert_eq!(settings.shard_map().unwrap().shard_count(), 2);
    let one = validated(&[ADDRESS, view, ("SHARD_COUNT", "1")]).unwrap();
    assert!(one.shard_map().unwrap().is_sharded());
    let none = validated(&[ADDRESS, view]).unwrap();
    assert!(!none.shard_map().unwrap().is_sharded());
}

#[test]
fn an_address_is_required_even_if_a_view_is_given() {
    let alone = validated(&[]).unwrap_err().to_string();
    assert!(
        alone.starts_with("SOCKET_ADDRESS is not set; expected the IP:PORT"),
        "{alone}"
    );
    let with_view = validated(&[("--view", "10.10.0.2:8090")]).unwrap_err();
    let with_view = with_view.to_string();
    assert!(
        with_view.starts_with("SOCKET_ADDRESS is not set, but --view is; expected"),
        "{with_view}"
    );
}

#[test]
fn a_bad_address_is_quoted() {
    for text in [
        "",
        "host",
        "my host:80",
        "10.10.0.300:80",
        "10.10.0.2",
        "10.10.0.2:0",
        "0.0.0.0:8090",
        ":8090",
        "[fe80::1%1]:80",
    ] {
        let error = validated(&[("SOCKET_ADDRESS", text)])
            .unwrap_err()
            .to_string();
        let start = format!("SOCKET_ADDRESS: {text:?} is not an address; expected IP:PORT");
        assert!(error.starts_with(&start), "{error}");
    }
}

#[test]
fn an_address_may_have_a_host_name() {
    let settings = validated(&[
        ("SOCKET_ADDRESS", "Alice:8090"),
        ("VIEW", "alice:8090,http://bob:8090/,10.10.0.2:8090"),
    ]);
    let view = settings.unwrap().view;
    let view: Vec<String> = view.iter().map(ToString::to_string).collect();
    assert_eq!(view, ["10.10.0.2:8090", "alice:8090", "bob:8090"]);
}

#[test]
fn the_error_for_a_view_quotes_the_invalid_entry() {
    let table = [
        ("10.10.0.2:8090,nonsense,10.10.0.4:8090", "nonsense"),
        (
            "10.10.0.2:8090;10.10.0.3:8090",
            "10.10.0.2:8090;10.10.0.3:8090",
        ),
        (",", ","),
        ("", ""),
    ];
    for (view, entry) in table {
        let start = format!("VIEW: {entry:?} is not an address; expected IP:PORT");
        assert!(refusal(&[("VIEW", view)]).starts_with(&start), "{view:?}");
    }
}

#[test]
fn an_invalid_value_is_reported_with_its_source_and_the_expected_form() {
    let table = [
        (
            "CAUSET_HEARTBEAT_MS",
            "250ms",
            "is not a whole number; expected milliseconds from 10 to 86400000",
        ),
        (
            "CAUSET_HEARTBEAT_MS",
            "",
            "is not a whole number; expected milliseconds",
        ),
        (
            "--heartbeat-ms",
            "-5",
            "is not a whole number; expected milliseconds",
        ),
        (
            "--heartbeat-ms",
            "+5",
            "is not a whole number; expected milliseconds",
        ),
        (
            "--heartbeat-ms",
            "1e3",
            "is not a whole number; expected milliseconds",
        ),
        (
            "--heartbeat-ms",
            "0",
            "is out of bounds; expected milliseconds from 10",
        ),
        (
            "--heartbeat-ms",
            "99999999999999999999999",
            "is out of bounds; expected milliseconds from 10",
        ),
        (
            "--body-max-bytes",
            "0",
            "is out of bounds; expected bytes from 1 to 1073741824",
        ),
        (
            "CAUSET_OUTBOX_MAX_WRITES",
            "0",
            "is out of bounds; expected writes from 1",
        ),
        (
            "SHARD_COUNT",
            "0",
            "is not a number of shards; expected a whole number of at least 1",
        ),
        ("SHARD_COUNT", "two", "is not a number of shards; expected"),
        ("SHARD_COUNT", "", "is not a number of shards; expected"),
        (
            "SHARD_COUNT",
            "2",
            "shards need two nodes each, and VIEW has 1 nodes; expected no SHARD_COUNT, or a longer VIEW",
        ),
        (
            "CAUSET_LISTEN",
            "eth0",
            "is not an IP address; expected an IP address of this machine",
        ),
        (
            "CAUSET_LOG",
            "inof",
            "is not a log filter; expected LEVEL or MODULE=LEVEL",
        ),
        ("--log", "causet=loud", "is not a log filter; expected"),
    ];
    for (name, text, expected) in table {
        let error = refusal(&[(name, text)]);
        let start = format!("{name}: {text:?} {expected}");
        assert!(
            error.starts_with(&start),
            "{error}\nshould start with\n{start}"
        );
    }
}

#[test]
fn a_node_with_an_ipv6_address_in_its_view_listens_on_both_ip_versions() {
    let mixed = [ADDRESS, ("VIEW", "10.10.0.3:8090,[fd00::4]:8090")];
    assert_eq!(validated(&mixed).unwrap().listen, None);
    let refused = refusal(&[mixed[1], ("CAUSET_LISTEN", "0.0.0.0")]);
    assert!(
        refused.contains("is an IPv4 address; expected an IPv6"),
        "{refused}"
    );
}

#[test]
fn a_shard_count_too_large_for_the_view_is_refused() {
    let view = "10.10.0.2:8090,10.10.0.3:8090,10.10.0.4:8090,10.10.0.5:8090";
    let error = refusal(&[("VIEW", view), ("SHARD_COUNT", "3")]);
    let expected = "SHARD_COUNT: \"3\" shards need two nodes each, and VIEW has 4 nodes; expected at most 2, or a longer VIEW";
    assert_eq!(error, expected);
}

#[test]
fn a_log_directive_that_the_logger_would_ignore_is_refused() {
    for directive in ["causet=debug=info", "a/b=info"] {
        let refused = refusal(&[("--log", directive)]);
        assert!(refused.contains("is not a log filter"), "{refused}");
    }
}

#[test]
fn the_error_for_a_log_filter_quotes_the_invalid_directive() {
    assert!(validated(&[ADDRESS, ("--log", "warn,causet=DEBUG,actix_web=off")]).is_ok());
    assert!(refusal(&[("--log", "warn,causet")]).starts_with("--log: \"causet\" is not"));
}

#[test]
fn a_conflict_is_reported_with_the_names_of_both_settings() {
    let table: &[(&[(&str, &str)], &str)] = &[
        (
            &[("--heartbeat-ms", "251")],
            "--heartbeat-ms: \"251\" conflicts with --link-break-ms = 500",
        ),
        (
            &[("CAUSET_LINK_BREAK_MS", "499")],
            "CAUSET_LINK_BREAK_MS: \"499\" conflicts with --heartbeat-ms = 250",
        ),
        (
            &[("CAUSET_HEARTBEAT_MS", "100"), ("--link-break-ms", "199")],
            "CAUSET_HEARTBEAT_MS: \"100\" conflicts with --link-break-ms = 199",
        ),
        (
            &[("--settle-ms", "5001")],
            "--settle-ms: \"5001\" conflicts with --settle-at-most-ms = 5000",
        ),
        (
            &[("--batch-max-writes", "10001")],
            "--batch-max-writes: \"10001\" conflicts with --outbox-max-writes = 10000",
        ),
        (
            &[("--outbox-max-bytes", "1000000")],
            "--outbox-max-bytes: \"1000000\" conflicts with --batch-max-bytes",
        ),
        (
            &[("--buffer-max-bytes", "2000000")],
            "--buffer-max-bytes: \"2000000\" conflicts with --body-max-bytes",
        ),
        (
            &[("--body-max-bytes", "67108865")],
            "--body-max-bytes: \"67108865\" conflicts with --outbox-max-bytes",
        ),
        (
            &[("--store-max-bytes", "8388607")],
            "--store-max-bytes: \"8388607\" conflicts with --body-max-bytes",
        ),
        (
            &[("CAUSET_WAIT_DEFAULT_MS", "20001")],
            "CAUSET_WAIT_DEFAULT_MS: \"20001\" conflicts with --wait-max-ms",
        ),
    ];
    for (texts, expected) in table {
        let error = refusal(texts);
        assert!(
            error.starts_with(expected),
            "{error}\nshould start with\n{expected}"
        );
        assert!(error.contains("; expected "), "{error}");
    }
}

#[test]
fn a_view_of_more_members_than_allowed_is_refused() {
    let error = refusal(&[("VIEW", "10.10.0.3:1,10.10.0.4:1"), ("--members-max", "2")]);
    assert!(
        error.starts_with("VIEW: \"10.10.0.3:1,10.10.0.4:1\" names 3 replicas"),
        "{error}"
    );
}

#[test]
fn an_error_is_one_short_line_for_any_value() {
    let unprintable = format!("a\u{7}b\u{1b}[31m{}", "x".repeat(100_000));
    for setting in SETTINGS {
        let error = Settings::validated(&[
            RawSetting {
                flag: "socket-address",
                source: SettingSource::Flag("socket-address"),
                text: ADDRESS.1.to_owned(),
            },
            RawSetting {
                flag: setting.flag,
                source: SettingSource::Variable(setting.variable),
                text: unprintable.clone(),
            },
        ]);
        // The first value of a setting counts, so the address stays valid.
        let Err(error) = error else {
            assert_eq!(setting.flag, "socket-address");
            continue;
        };
        let line = error.to_string();
        // The value of a file setting may be a pasted key, so the error does not quote it.
        let value = match setting.kind {
            SettingKind::File(_) => "the value",
            _ => "\"a\\u{7}b",
        };
        assert!(
            line.starts_with(&format!("{}: {value}", setting.variable)),
            "{line}"
        );
        assert!(
            line.chars().all(|c| !c.is_control()) && line.len() < 400,
            "{line}"
        );
    }
}

#[test]
fn every_field_has_a_row_in_the_table_and_every_row_sets_its_own_field() {
    let defaults = validated(&[ADDRESS]).unwrap();
    let printed = format!("{defaults:#?}");
    let groups = [
        "address",
        "view",
        "replication",
        "membership",
        "limits",
        "storage",
        "security",
    ];
    let without_flag = ["small-cluster-max"];
    let fields = printed
        .lines()
        .filter_map(|line| line.trim().split_once(": "));
    let fields = fields.map(|(name, _)| name.replace('_', "-"));
    let fields: BTreeSet<String> = fields
        .filter(|name| !groups.contains(&name.as_str()) && !without_flag.contains(&name.as_str()))
        .collect();
    let effective = SETTINGS.iter().filter(|setting| !setting.is_obsolete());
    let flags = effective.map(|setting| setting.flag.to_owned());
    let texts = ["socket-address", "view"];
    let flags: BTreeSet<String> = flags
        .filter(|flag| !texts.contains(&flag.as_str()))
        .collect();
    assert_eq!(fields, flags);

    for setting in SETTINGS {
        let SettingKind::Number(number) = &setting.kind else {
            continue;
        };
        let mut settings = defaults.clone();
        let other = number.range.end() - 1;
        number.set(&mut settings, other);
        assert_eq!(number.get(&settings), other, "--{}", setting.flag);
        let field = setting.flag.replace('-', "_");
        assert!(
            format!("{settings:#?}").contains(&format!("{field}: {other},"))
                || format!("{settings:?}").contains(&format!("{field}: Some({other})")),
            "--{} sets another field",
            setting.flag
        );
    }
}

#[test]
fn names_follow_one_rule_and_defaults_are_within_bounds() {
    let defaults = validated(&[ADDRESS]).unwrap();
    for setting in SETTINGS {
        let capitals = setting.flag.replace('-', "_").to_uppercase();
        let is_unprefixed = ["socket-address", "view", "shard-count"].contains(&setting.flag);
        let prefix = if is_unprefixed { "" } else { "CAUSET_" };
        assert_eq!(setting.variable, format!("{prefix}{capitals}"));
        if let SettingKind::Number(number) = &setting.kind {
            assert!(
                number.range.contains(&number.get(&defaults)),
                "--{}",
                setting.flag
            );
        }
    }
}

#[test]
fn origins_are_normalized_to_the_form_that_browsers_send() {
    let origins = |text| validated(&[ADDRESS, ("CAUSET_ALLOWED_ORIGINS", text)]);
    let parsed = origins("https://Example.org:443/ http://[::1]:8080,").unwrap();
    assert_eq!(
        parsed.allowed_origins,
        ["https://example.org", "http://[::1]:8080"]
    );
    assert_eq!(origins("*").unwrap().allowed_origins, ["*"]);
    for bad in [
        "example.org",
        "https://example.org/app",
        "https://*.example.org",
        "https://",
    ] {
        let line = origins(bad).unwrap_err().to_string();
        assert!(
            line.contains(&format!("{bad:?} is not an origin")),
            "{line}"
        );
    }
}
