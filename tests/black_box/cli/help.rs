//! `--help` and `--version`.

use causet::config::{SETTINGS, SettingKind};

use crate::support::{causet, run};

#[test]
fn help_shows_flag_variable_default_and_unit_of_every_setting() {
    let help = run(causet(&["replica", "--help"]));
    assert_eq!((help.code, help.stderr.as_str()), (Some(0), ""));
    for setting in SETTINGS {
        let unit = match &setting.kind {
            SettingKind::Number(number) => format!(" {}", number.unit.name()),
            _ => String::new(),
        };
        let variable = setting.variable;
        let default = setting.default_text();
        let expected = format!("[env: {variable}] [default: {default}{unit}]");
        let share = setting.share_of_memory().unwrap_or_default();
        assert!(
            help.stdout.contains(&format!("--{} <", setting.flag)),
            "--{}",
            setting.flag
        );
        assert!(
            help.stdout.contains(&expected) && help.stdout.contains(share),
            "{expected} is missing in\n{}",
            help.stdout
        );
    }
}

#[test]
fn the_short_help_has_only_the_common_settings_and_the_commands_come_in_groups() {
    let short = run(causet(&["replica", "-h"])).stdout;
    for flag in ["--config", "--view", "--redis-db", "--credentials"] {
        assert!(short.contains(&format!("{flag} <")), "{short}");
    }
    assert!(!short.contains("--heartbeat-ms"), "{short}");
    let commands = run(causet(&["--help"])).stdout;
    assert!(
        commands.contains("\nSet up:\n  init ") && commands.contains("Redis"),
        "{commands}"
    );
}

#[test]
fn help_never_shows_the_values_of_the_environment() {
    let mut command = causet(&["replica", "--help"]);
    command
        .env("VIEW", "10.1.2.3:4567")
        .env("CAUSET_LOG", "trace,marker=off");
    let help = run(command).stdout;
    assert!(!help.contains("4567") && !help.contains("marker"), "{help}");
}

#[test]
fn help_lists_the_commands_and_the_defaults_of_cluster() {
    for arguments in [["--help"], ["-h"]] {
        let help = run(causet(&arguments));
        assert_eq!(help.code, Some(0));
        for command in [
            "replica", "cluster", "health", "forget", "verify", "bench", "watch",
        ] {
            assert!(
                help.stdout.contains(&format!("\n  {command} ")),
                "{}",
                help.stdout
            );
        }
    }
    let cluster = run(causet(&["cluster", "--help"])).stdout;
    let cluster = cluster.split_whitespace().collect::<Vec<_>>().join(" ");
    for expected in [
        "--nodes",
        "[env: CAUSET_NODES",
        "else 3]",
        "--base-port",
        "[env: CAUSET_BASE_PORT",
        "[default: 8090]",
    ] {
        assert!(
            cluster.contains(expected),
            "{expected} is missing in\n{cluster}"
        );
    }
}

#[test]
fn the_version_is_that_of_the_package() {
    let version = run(causet(&["--version"]));
    assert_eq!(version.code, Some(0));
    assert_eq!(
        version.stdout,
        format!("causet {}\n", env!("CARGO_PKG_VERSION"))
    );
}

#[test]
fn the_settings_page_matches_the_help_for_every_setting() {
    let page = include_str!("../../../docs/reference/settings.md").replace('`', "");
    for setting in SETTINGS {
        let flag = setting.flag;
        let variable = setting.variable;
        let row = format!("| --{flag} | {variable} | {}", setting.default_text());
        let description = format!(" | {} |", setting.help.replace('`', ""));
        let share = setting.share_of_memory().unwrap_or_default();
        let is_its_row = |line: &str| {
            line.starts_with(&row) && line.contains(share) && line.ends_with(&description)
        };
        assert!(page.lines().any(is_its_row), "{row} … {description}");
    }
}
