//! An invalid setting makes the process exit at once, with a one-line error (contract §1).

use crate::support::{causet, run, timeouts};

type Variables = &'static [(&'static str, &'static str)];

fn error_line(arguments: &[&str], variables: Variables) -> String {
    let mut command = causet(arguments);
    command.envs(variables.iter().copied());
    let output = run(command);
    let context = format!("{arguments:?} {variables:?}: {output:?}");
    assert_eq!(
        (output.code, output.stdout.as_str()),
        (Some(2), ""),
        "{context}"
    );
    assert_eq!(output.stderr.lines().count(), 1, "{context}");
    output.stderr
}

#[test]
#[expect(clippy::too_many_lines, reason = "a table of cases")]
fn an_invalid_setting_is_reported_with_its_name_its_value_and_what_is_expected() {
    const GOOD: (&str, &str) = ("SOCKET_ADDRESS", "127.0.0.1:9");
    timeouts::use_defaults();
    let table: &[(&[&str], Variables, &str)] = &[
        (
            &["replica"],
            &[],
            "causet: SOCKET_ADDRESS is not set; expected ",
        ),
        (
            &[],
            &[("VIEW", "10.10.0.2:8090")],
            "causet: SOCKET_ADDRESS is not set, but VIEW is; expected ",
        ),
        (
            &[],
            &[("SHARD_COUNT", "1")],
            "causet: SOCKET_ADDRESS is not set; expected ",
        ),
        (
            &[],
            &[("SOCKET_ADDRESS", "alice")],
            "causet: SOCKET_ADDRESS: \"alice\" is not an address; expected IP:PORT",
        ),
        (
            &["--socket-address", ""],
            &[],
            "causet: --socket-address: \"\" is not an address; expected IP:PORT",
        ),
        (
            &[],
            &[("SOCKET_ADDRESS", ""), ("VIEW", "10.10.0.2:8090")],
            "causet: SOCKET_ADDRESS is not set, but VIEW is; expected ",
        ),
        // Empty variables do not select the `replica` command.
        (
            &["--nodes", "0"],
            &[("SOCKET_ADDRESS", ""), ("VIEW", ""), ("SHARD_COUNT", "")],
            "causet: --nodes: \"0\" is out of bounds",
        ),
        (
            &["cluster", "--data-dir", "/proc/self"],
            &[],
            "causet: --data-dir: \"/proc/self\" contains \"",
        ),
        (
            &["replica", "--data-dir", ""],
            &[GOOD],
            "causet: --data-dir: \"\" is not a path",
        ),
        (
            &["cluster", "--shards", "3"],
            &[
                ("CAUSET_NODES", ""),
                ("CAUSET_BASE_PORT", ""),
                ("CAUSET_LOG", ""),
            ],
            "causet: --shards: \"3\" shards need two replicas each, and there are 3",
        ),
        (
            &[],
            &[GOOD, ("VIEW", "127.0.0.1:9,bob")],
            "causet: VIEW: \"bob\" is not an address; expected IP:PORT",
        ),
        (
            &[],
            &[GOOD, ("SHARD_COUNT", "0")],
            "causet: SHARD_COUNT: \"0\" is not a number of shards; expected ",
        ),
        (
            &[],
            &[GOOD, ("SHARD_COUNT", "2")],
            "causet: SHARD_COUNT: \"2\" shards need two nodes each",
        ),
        (
            &["cluster", "--shards", "2"],
            &[],
            "causet: --shards: \"2\" shards need two replicas each, and there are 3; expected --nodes 4 or more",
        ),
        (
            &["cluster", "--nodes", "4"],
            &[("SHARD_COUNT", "7")],
            "causet: SHARD_COUNT: \"7\" is out of bounds; expected shards from 1 to 6",
        ),
        (
            &[],
            &[GOOD, ("CAUSET_SETTLE_MS", "2.5s")],
            "causet: CAUSET_SETTLE_MS: \"2.5s\" is not a whole number; expected milliseconds",
        ),
        (
            &["--settle-ms=-1"],
            &[GOOD],
            "causet: --settle-ms: \"-1\" is not a whole number; expected milliseconds",
        ),
        (
            &["replica", "--settle-ms", "-1"],
            &[GOOD],
            "causet: --settle-ms: \"-1\" is not a whole number",
        ),
        (
            &["--settle-ms", "x"],
            &[GOOD, ("CAUSET_SETTLE_MS", "1")],
            "causet: --settle-ms: \"x\" is not",
        ),
        (
            &[],
            &[GOOD, ("CAUSET_HEARTBEAT_MS", "300")],
            "causet: CAUSET_HEARTBEAT_MS: \"300\" conflicts with --link-break-ms = 500; expected ",
        ),
        (
            &[],
            &[GOOD, ("CAUSET_ZONE", "eu west")],
            "causet: CAUSET_ZONE: \"eu west\" is not a zone name; expected ",
        ),
        (
            &[],
            &[GOOD, ("CAUSET_LOG", "loud")],
            "causet: CAUSET_LOG: \"loud\" is not a log filter; expected ",
        ),
        (
            &["--socket-address", "a\nb"],
            &[],
            "causet: --socket-address: \"a\\nb\" is not an address",
        ),
        (
            &["cluster", "--nodes", "0"],
            &[],
            "causet: --nodes: \"0\" is out of bounds; expected replicas from 1 to 12",
        ),
        (
            &["--nodes", "13"],
            &[],
            "causet: --nodes: \"13\" is out of bounds; expected replicas from 1 to 12",
        ),
        (
            &["cluster"],
            &[("CAUSET_NODES", "three")],
            "causet: CAUSET_NODES: \"three\" is not a whole number",
        ),
        (
            &[],
            &[("CAUSET_BASE_PORT", "65535")],
            "causet: CAUSET_BASE_PORT: \"65535\" is out of bounds",
        ),
        (
            &["cluster"],
            &[("CAUSET_SETTLE_MS", "x")],
            "causet: CAUSET_SETTLE_MS: \"x\" is not a whole number",
        ),
        (
            &["cluster", "--log", "loud"],
            &[],
            "causet: --log: \"loud\" is not a log filter",
        ),
        (
            &["replica", "--sockets"],
            &[],
            "causet: unexpected argument '--sockets' found; a similar argument exists: '--socket-address' (see causet replica --help)",
        ),
        (
            &["replicate"],
            &[],
            "causet: unrecognized subcommand 'replicate'; some similar subcommands exist: 'delete', 'update', 'replica' (see causet --help)",
        ),
        (
            &["replica", "--view"],
            &[],
            "causet: a value is required for '--view ",
        ),
    ];
    for (arguments, variables, expected) in table {
        let line = error_line(arguments, variables);
        assert!(
            line.starts_with(expected),
            "{line}should start with\n{expected}"
        );
    }
}

#[test]
fn a_value_with_invalid_utf8_is_reported_by_name() {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;
    let mut command = causet(&[]);
    command.env("SOCKET_ADDRESS", OsStr::from_bytes(b"\xff\xfe:1"));
    let output = run(command);
    assert_eq!(output.code, Some(2));
    assert!(
        output
            .stderr
            .starts_with("causet: SOCKET_ADDRESS: \"\u{fffd}\u{fffd}:1\" is not an address"),
        "{output:?}"
    );
}
