//! `causet replica --config` and `--check`.

use std::fs;

use crate::support::files::{path_in, temp_dir};
use crate::support::{
    Endpoint, Finished, Process, Replica, ReplicaBuilder, causet, http, ports, run,
};

const FILE: &str = r#"cluster-name = "prod"
data-dir = "data"
redis-port = 6379

[regions]
east = ["east-1.invalid", "east-2.invalid:9000"]
west = ["west-1.invalid", "192.0.2.7"]

[redis-db]
1 = "cache"
2 = "queue:east"
"#;

const EAST_1: (&str, &str) = ("SOCKET_ADDRESS", "east-1.invalid:8090");

/// Runs `--check` with a file in the directory `conf`.
fn check(file: impl AsRef<[u8]>, flags: &[&str], variables: &[(&str, &str)]) -> Finished {
    let dir = temp_dir();
    fs::create_dir(dir.path().join("conf")).unwrap();
    fs::write(dir.path().join("conf/causet.toml"), file).unwrap();
    let mut command = causet(&["replica", "--check", "--config", "conf/causet.toml"]);
    command.args(flags).envs(variables.iter().copied());
    command.current_dir(dir.path());
    let finished = run(command);
    assert!(!dir.path().join("conf/data").exists(), "a node has started");
    finished
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part} is missing in\n{text}");
    }
}

#[test]
fn the_regions_give_the_view_the_zone_and_with_a_redis_port_the_site() {
    let west = [("SOCKET_ADDRESS", "192.0.2.7:8090")];
    let expected = [
        r#"view = "east-1.invalid:8090,east-2.invalid:9000,west-1.invalid:8090,192.0.2.7:8090""#,
        r#"zone = "west"  # line 5"#,
        r#"redis-site = "west""#,
        r#"redis-db = "1=cache,2=queue:east""#,
        r#"data-dir = "conf/data"  # line 2"#,
    ];
    assert_has(&check(FILE, &[], &west).expect_code(0).stdout, &expected);
    let without_port = check(FILE.replace("redis-port = 6379", ""), &[], &west).expect_code(0);
    assert!(!without_port.stdout.contains("redis-site ="));
    assert_has(&without_port.stdout, &["no effect without --redis-port"]);
}

#[test]
fn the_first_region_serves_the_global_keys_unless_another_listed_one_is_named() {
    for (flags, expected) in [
        (&[][..], r#"redis-global-site = "east"  # line 5"#),
        (
            &["--redis-global-site="],
            r#"redis-global-site = "east"  # line 5"#,
        ),
        (
            &["--redis-global-site=west"],
            r#"redis-global-site = "west"  # --redis-global-site"#,
        ),
    ] {
        let output = check(FILE, flags, &[EAST_1]).expect_code(0).stdout;
        assert_has(&output, &[expected]);
        assert!(!output.contains("overrides"), "{output}");
    }
    let output = check(FILE, &["--redis-global-site=north"], &[EAST_1]).expect_code(2);
    assert_has(
        &output.stderr,
        &[
            r#"--redis-global-site: "north" is not in [regions]"#,
            "east and west",
        ],
    );
}

#[test]
fn a_flag_overrides_a_variable_which_overrides_the_file() {
    let variables = [EAST_1, ("CAUSET_CLUSTER_NAME", "b"), ("CAUSET_ZONE", "b")];
    let expected = [
        r#"cluster-name = "a"  # --cluster-name"#,
        r#"zone = "b"  # CAUSET_ZONE"#,
        "--cluster-name overrides cluster-name in line 1",
    ];
    let output = check(FILE, &["--cluster-name", "a"], &variables);
    assert_has(&output.expect_code(0).stdout, &expected);
}

#[test]
fn a_region_that_contradicts_the_table_is_refused_and_an_unusual_setting_causes_a_warning() {
    for name in ["CAUSET_REDIS_SITE", "CAUSET_ZONE"] {
        let expected = format!(r#"{name} is "west", but [regions] puts this node into east"#);
        let output = check(FILE, &[], &[EAST_1, (name, "west")]);
        assert_has(&output.expect_code(2).stderr, &[&expected]);
    }
    let west = [("SOCKET_ADDRESS", "192.0.2.7:8090")];
    for (right, wrong, expected) in [
        ("invalid:9000", "invalid:6379", "with the Redis port"),
        ("\"cache\"", "\"queue:east\"", "and west has none"),
        (
            "data-dir = \"data\"",
            "data-dir = \"none\"\nlisten = \"127.0.0.1\"",
            "listens only at",
        ),
    ] {
        assert!(!check(FILE, &[], &west).stdout.contains(expected));
        let output = check(FILE.replace(right, wrong), &[], &west);
        assert_has(&output.expect_code(0).stdout, &[expected]);
    }
}

#[test]
fn the_file_works_as_people_save_it() {
    let expected = check(FILE, &[], &[EAST_1]).expect_code(0).stdout;
    let utf16 = format!("\u{feff}{FILE}");
    let variants: [Vec<u8>; 7] = [
        format!("\u{feff}{FILE}").into(),
        utf16.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        FILE.replace('\n', "\r\n").into(),
        FILE.replace("6379", "\"6379\" # for Redis").into(),
        FILE.replace('"', "'").into(),
        FILE.replace(
            r#"["west-1.invalid", "192.0.2.7"]"#,
            r#""west-1.invalid, 192.0.2.7""#,
        )
        .into(),
        FILE.to_uppercase().replace("\"DATA\"", "\"data\"").into(),
    ];
    for variant in variants {
        let output = check(&variant, &[], &[EAST_1]).expect_code(0).stdout;
        assert_eq!(output.to_lowercase(), expected.to_lowercase());
    }
}

#[test]
fn a_mistake_in_the_file_is_an_error_with_its_line() {
    for (right, wrong, expected) in [
        (
            "data-dir",
            "datadir",
            "line 2: \"datadir\" is not a setting; did you mean data-dir?",
        ),
        ("data-dir", "CAUSET_DATA_DIR", "did you mean data-dir?"),
        ("data-dir", "token-file", "did you mean tokens-file?"),
        ("data-dir", "maxmemory", "did you mean store-max-bytes?"),
        (
            "data-dir",
            "Cluster-Name",
            "line 2: cluster-name is set twice",
        ),
        (
            "data-dir",
            "zone",
            "line 2: [regions] gives each node its zone",
        ),
        (
            "[regions]",
            "[region]",
            "line 5: \"region\" is not a setting; did you mean [regions]?",
        ),
        ("\"data\"", "/data", "line 2: this is not valid TOML"),
        ("\"data\"", "“data”", "use straight quotes"),
        (
            "\"data\"",
            "\"\"",
            "data-dir in line 2 of the configuration file",
        ),
        (
            "6379",
            "63790000",
            "redis-port in line 3 of the configuration file",
        ),
        (
            "2 = \"queue:east\"",
            "sync = \"always\"",
            "line 11: sync is a setting, but",
        ),
        ("queue:east", "queue", "line 11: \"2=queue\" names no site"),
        (
            "1 =",
            "16 =",
            "line 10: \"16=cache\" does not begin with the number",
        ),
        (
            "west-1",
            "east-1",
            "line 7: the node east-1.invalid:8090 is listed twice",
        ),
        (
            "west-1",
            "https://west-1",
            "line 7: \"https://west-1.invalid\" is not a node",
        ),
        (
            "west =",
            "East =",
            "line 7: the region east is listed twice",
        ),
        (
            "east-1",
            "east-3",
            "SOCKET_ADDRESS is east-1.invalid:8090, but [regions] lists only",
        ),
    ] {
        let error = check(FILE.replace(right, wrong), &[], &[EAST_1])
            .expect_code(2)
            .stderr;
        assert_eq!(error.lines().count(), 1, "{error}");
        assert_has(&error, &[expected]);
    }
    let unknown = check(FILE.replace("queue:east", "queue:eats"), &[], &[EAST_1]);
    assert_has(
        &unknown.expect_code(2).stderr,
        &["eats, which [regions] does not list"],
    );
}

#[test]
fn a_node_finds_itself_by_exactly_one_host_name_or_address() {
    let find = |nodes: &str| check(format!("[regions]\na = {nodes:?}"), &[], &[]);
    let found = find("192.0.2.1 127.0.0.2").expect_code(0).stdout;
    assert_has(&found, &[r#"socket-address = "127.0.0.2:8090""#]);
    assert_has(
        &find("192.0.2.1").expect_code(2).stderr,
        &["no node of [regions]"],
    );
    assert_has(
        &find("127.0.0.2 127.0.0.3").expect_code(2).stderr,
        &["several nodes"],
    );
}

#[test]
fn only_a_file_that_is_marked_as_optional_may_be_missing() {
    let dir = temp_dir();
    let check = |mark| {
        let mut command = causet(&["--check", "--socket-address", "127.0.0.1:9"]);
        command.env(
            "CAUSET_CONFIG",
            format!("{mark}{}", path_in(&dir, "absent")),
        );
        run(command)
    };
    check("-").expect_code(0);
    assert_has(
        &check("").expect_code(2).stderr,
        &["CAUSET_CONFIG", "does not exist"],
    );
}

#[test]
fn a_node_runs_from_its_file_and_the_commands_take_the_same_credentials() {
    let dir = temp_dir();
    let address = ports::loopback(ports::take());
    let causet_in_dir = |arguments: &str| {
        let mut command = causet(&arguments.split(' ').collect::<Vec<_>>());
        command.current_dir(dir.path());
        command
    };
    run(causet_in_dir("credentials keys")).expect_code(0);
    let file = format!("credentials = 'keys'\ndata-dir = 'data'\n[regions]\neast = ['{address}']");
    fs::write(dir.path().join("causet.toml"), file).unwrap();
    let node = Process::spawn(causet_in_dir("--config causet.toml"));
    http::await_status(Endpoint::from(address), "/ready", 200);
    node.await_stderr_line("a node does not need keys/ca-key.pem");
    assert!(dir.path().join("data").is_dir());

    let client = |command| format!("{command} --node https://{address} --credentials keys");
    run(causet_in_dir(&client("put lunch noodles"))).expect_code(0);
    assert_has(
        &run(causet_in_dir(&client("view"))).expect_code(0).stdout,
        &[&address.to_string()],
    );
    let plain = run(causet_in_dir(&client("view").replace("https://", "")));
    assert_has(&plain.expect_code(2).stderr, &["write https://"]);
    let absent = run(causet_in_dir(&client("view").replace("keys", "absent")));
    assert_has(&absent.expect_code(2).stderr, &["absent is no directory"]);
    let add = |prefix| format!("token add shop --read {prefix} --credentials keys");
    let refusal = run(causet_in_dir(&add("a/,b/"))).expect_code(2);
    assert_has(&refusal.stderr, &["several prefixes"]);
    run(causet_in_dir(&add("a/"))).expect_code(0);
    assert_has(
        &fs::read_to_string(dir.path().join("keys/tokens")).unwrap(),
        &["shop"],
    );
}

#[test]
fn each_region_of_the_table_gets_every_shard_however_the_addresses_sort() {
    let dir = temp_dir();
    let mut nodes = [(); 4].map(|()| Replica::builder());
    nodes.sort_by_key(ReplicaBuilder::address);
    let [a, b, c, d] = nodes.each_ref().map(ReplicaBuilder::address);
    let path = path_in(&dir, "causet.toml");
    let regions = format!("east = ['{a}', '{c}']\nwest = ['{b}', '{d}']");
    fs::write(&path, format!("shard-count = 2\n[regions]\n{regions}")).unwrap();
    let nodes = nodes.map(|it| it.settings(&[("config", &path)]).spawn());
    let shards = nodes.each_ref().map(|node| {
        node.await_ready();
        node.fetch("/shard/node-shard-id").json()["node-shard-id"].clone()
    });
    assert_eq!(shards, ["s0", "s0", "s1", "s1"]);
}
