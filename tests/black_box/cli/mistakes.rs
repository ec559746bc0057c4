//! A mistake that could lose or expose data ends the start. Any other causes a warning.

use std::fs;

use super::await_output;
use crate::support::files::{path_in, temp_dir};
use crate::support::process::run;
use crate::support::{Cluster, Credentials, Replica, TIMEOUT, causet, eventually, ports};

#[test]
fn a_dangerous_mistake_ends_the_start_and_the_check_and_names_its_setting() {
    let dir = temp_dir();
    fs::write(dir.path().join("empty.toml"), "# settings\n").unwrap();
    fs::create_dir(dir.path().join("none")).unwrap();
    for (name, value, cause) in [
        ("CAUSET_DATADIR", "/data", "did you mean CAUSET_DATA_DIR?"),
        ("CAUSET_CREDENTIAL", "a", "did you mean CAUSET_CREDENTIALS?"),
        ("CAUSET_VIEW", "a:1", "did you mean VIEW?"),
        ("CAUSET_TOKEN_FILE", "tokens", "is for clients"),
        ("CAUSET_SYNC", "always", "without --data-dir"),
        ("CAUSET_PLAIN_HTTP", "refuse", "without --tls-cert-file"),
        ("CAUSET_DATA_DIR", "data # ssd", "a line of its own"),
        ("CAUSET_DATA_DIR", "~/data", "expands neither"),
        ("CAUSET_DATA_DIR", "none", "write ./none"),
        ("CAUSET_CONFIG", "empty.toml", "has no settings"),
        ("CAUSET_EVICT", "redis/1", "10 to 15"),
        ("CAUSET_REDIS_GLOBAL", "redis/0:lock:", "matches no key"),
        ("CAUSET_REDIS_PORT", "1", "--data-dir none"),
    ] {
        for arguments in [&["replica", "--check"][..], &["replica"]] {
            let mut command = causet(arguments);
            command.env("SOCKET_ADDRESS", ports::unused_address());
            command.env(name, value).current_dir(dir.path());
            let error = run(command).expect_code(2).stderr;
            assert!(error.contains(name) && error.contains(cause), "{error}");
        }
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
}

#[test]
fn a_redis_port_without_tokens_says_that_it_serves_only_loopback_unless_told_otherwise() {
    for (listen, is_limited) in [(&[][..], true), (&["--listen", "all"], false)] {
        let node = "replica --check --socket-address 192.0.2.1:1 --redis-port 2 --data-dir none";
        let arguments: Vec<_> = node.split(' ').chain(listen.iter().copied()).collect();
        let output = run(causet(&arguments)).expect_code(0).stdout;
        let has_warning = output.contains("serves only this machine");
        assert_eq!(has_warning, is_limited, "{output}");
    }
}

#[test]
fn an_unknown_variable_is_named_in_the_log_and_in_the_status_of_every_node() {
    let variables = [
        ("CAUSET_XYZZY", "1"),
        ("DATA_DIR", "/data"),
        ("CAUSET_SERVICE_HOST", "10.0.0.1"),
        ("CAUSET_PORT_8090_TCP_ADDR", "10.0.0.1"),
    ];
    let cluster = Cluster::spawn(vec![
        Replica::builder(),
        Replica::builder().variables(&variables),
    ]);
    cluster.await_connected();
    let node = cluster[1].name();
    let warning = format!("warning: at {node}, the variable CAUSET_XYZZY is not a setting");
    let status = await_output(&cluster[0], &["status"], 0, &warning).stdout;
    for text in [status, cluster[1].log()] {
        assert!(text.contains("did you mean CAUSET_DATA_DIR?"), "{text}");
        assert!(
            !text.contains("SERVICE_HOST") && !text.contains("TCP"),
            "{text}"
        );
    }
}

#[test]
fn the_status_names_a_node_that_lacks_the_tokens_or_the_directory_of_its_peers() {
    let dir = temp_dir();
    let [credentials, other] = [(); 2].map(|()| Credentials::new());
    let node = || Replica::builder().settings(&credentials.secret_settings());
    let cluster = Cluster::spawn(vec![
        node().settings(&[("data-dir", &path_in(&dir, "0"))]),
        node().settings(&[
            ("data-dir", &path_in(&dir, "1")),
            ("tokens-file", credentials.tokens_file()),
        ]),
        node().settings(&[("tokens-file", other.tokens_file())]),
    ]);
    let expected = [
        format!("(CAUSET_TOKENS_FILE) is missing at {},", cluster[0].name()),
        format!("(CAUSET_DATA_DIR) is missing at {},", cluster[2].name()),
        "the nodes have different tokens files".to_owned(),
    ];
    cluster[0].await_ready();
    eventually(TIMEOUT, "the status has each warning", || {
        let warnings = cluster[0].fetch("/status").json()["warnings"].to_string();
        let has_all = expected.iter().all(|it| warnings.contains(it));
        has_all.ok_or(warnings)
    });
}
