//! Passwords, TLS, dumps, and servers that cannot be copied.

use std::fs;
use std::process::Command;

use rcgen::{CertificateParams, ExtendedKeyUsagePurpose};

use super::{Move, assert_equal, assert_has, fill_mixed};
use crate::redis::reference::RedisServer;
use crate::support::credentials::Credentials;
use crate::support::files::{path_in, temp_dir};
use crate::support::process::run;
use crate::support::redis::{self, Client};
use crate::support::{Process, Replica, causet, ports, tools};

#[test]
fn a_password_comes_from_the_url_or_the_environment_and_is_never_shown() {
    let Some(mut it) = Move::start(&[], &[]) else {
        return;
    };
    it.old.run_all([
        "SELECT 1",
        "HSET h f 1",
        "ACL SETUSER reader on >s3cret ~* +@read +info +select",
        "CONFIG SET requirepass s3cret/#@",
    ]);
    for (user, variable, code, message) in [
        ("", "", 1, "REDISCLI_AUTH"),
        (":s3cret@", "", 1, "REDISCLI_AUTH"),
        (":s3cret/#@@", "", 2, "REDISCLI_AUTH"),
        ("reader:s3cret@", "other", 0, "1 key copied"),
        ("reader@", "s3cret", 0, "1 unchanged"),
        (":s3cret%2F%23%40@", "", 0, "1 unchanged"),
        ("", "s3cret/#@", 0, "1 unchanged"),
    ] {
        let mut command = it.node.cli_command(&[
            "import",
            &format!("redis://{user}127.0.0.1:{}", it.server.port),
        ]);
        command.env("REDISCLI_AUTH", variable);
        let messages = run(command).expect_code(code).stderr;
        assert_has(&messages, &[message]);
        assert!(!messages.contains("s3cret"), "{messages}");
    }
}

#[test]
fn a_url_from_an_applications_settings_is_understood_or_explained_without_its_password() {
    let Some(mut it) = Move::start(&[], &[]) else {
        return;
    };
    it.old.run_all([
        "SET other 1",
        "SELECT 2",
        "SET wanted 1",
        "CONFIG SET requirepass s3cret",
    ]);
    for (url, code, message) in [
        ("redis://:s3cret@HOST?dbindex=2", 0, "1 key copied"),
        ("\"redis://:s3cret@HOST/2\"", 0, "quotes around the URL"),
        ("redis://HOST/2?password=s3cret", 0, "1 unchanged"),
        ("redis://:s3cret@HOST/2?prefix=a", 0, "--match"),
        ("redis+sentinel://:s3cret@HOST/main", 2, "their master"),
        ("REDIS_URL=redis://:s3cret@HOST/2", 2, "text precedes"),
        ("HOST,password=s3cret", 2, "redis[s]://"),
    ] {
        let url = url.replace("HOST", &format!("127.0.0.1:{}", it.server.port));
        let messages = it.node.cli(&["import", &url]).expect_code(code).stderr;
        assert_has(&messages, &[message]);
        assert!(!messages.contains("s3cret"), "{messages}");
    }
    it.new.expect("DBSIZE", "0");
    it.new.select(2).expect("KEYS *", "[wanted]");
}

#[test]
fn tls_checks_the_server_and_presents_a_client_certificate() {
    let files = Credentials::new();
    let port = ports::take().to_string();
    let flags = [
        "--tls-port",
        &port,
        "--tls-cert-file",
        &files.cert_file,
        "--tls-key-file",
        &files.key_file,
        "--tls-ca-cert-file",
        &files.ca_file,
    ];
    let Some(mut it) = Move::start(&flags, &[]) else {
        return;
    };
    it.old.expect("SET k v", "OK");
    let mut params = CertificateParams::default();
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    let identity = files.authority.issue_with(params);
    let path = files.path("client.pem");
    fs::write(&path, identity.pem + &identity.key_pem).unwrap();
    let url = format!("rediss://127.0.0.1:{port}");
    let arguments = [
        "import",
        &url,
        "--source-ca-file",
        &files.ca_file,
        "--source-cert-file",
        &path,
        "--source-key-file",
        &path,
    ];
    assert_has(
        &it.node.cli(&arguments[..2]).expect_code(1).stderr,
        &["--source-ca-file"],
    );
    assert_has(
        &it.node.cli(&arguments[..4]).expect_code(1).stderr,
        &["--source-cert-file"],
    );
    it.node.cli(&arguments).expect_code(0);
    it.assert_equal();
}

#[test]
fn valkey_is_copied_and_its_hashes_with_ttls_of_fields_are_named() {
    let Some(server) = RedisServer::start_program("valkey-server", &[]) else {
        return;
    };
    let node = redis::site_node("east", &[]).start();
    let mut old = server.client();
    fill_mixed(&mut old, 500);
    let expiry = old.call("HEXPIRE key:70 5000 FIELDS 1 name");
    if tools::require("Valkey 9", expiry.code().is_none().then_some(())).is_none() {
        return;
    }
    let messages = node.cli(&["import", &server.url()]).expect_code(1).stderr;
    assert_has(
        &messages,
        &["1 key: copied without", r#""key:70""#, "500 keys copied\n"],
    );
    assert_equal(old, Client::of(&node));
}

#[test]
fn one_field_with_a_ttl_in_a_large_hash_is_named_also_with_a_pattern() {
    let Some(server) = RedisServer::start_program("valkey-server", &[]) else {
        return;
    };
    let node = redis::site_node("east", &[]).start();
    let mut old = server.client();
    old.run_all((0..5_000).map(|it| format!("HSET app:hash f{it} 1")));
    let expiry = old.call("HEXPIRE app:hash 5000 FIELDS 1 f7");
    if tools::require("Valkey 9", expiry.code().is_none().then_some(())).is_none() {
        return;
    }
    let import = node.cli(&["import", &server.url(), "--match", "app:*"]);
    let named = ["1 key: copied without", r#""app:hash""#];
    assert_has(&import.expect_code(1).stderr, &named);
}

#[test]
fn the_redis_port_is_refused_as_the_source_and_as_the_node() {
    let Some(it) = Move::start(&[], &[]) else {
        return;
    };
    let port = redis::endpoint(&it.node).address.to_string();
    let as_source = it.node.cli(&["import", &format!("redis://{port}")]);
    assert_has(&as_source.expect_code(1).stderr, &["is a node of causet"]);
    let as_node = run(causet(&["import", &it.server.url(), "--node", &port]));
    assert_has(&as_node.expect_code(1).stderr, &["HTTP port"]);
}

#[test]
fn a_redis_cluster_is_refused() {
    let bus = ports::take().to_string();
    let Some(it) = Move::start(&["--cluster-enabled", "yes", "--cluster-port", &bus], &[]) else {
        return;
    };
    assert_has(&it.import(&[], 1), &["Redis Cluster"]);
    assert_has(&it.import(&["--dry-run"], 1), &["Redis Cluster"]);
}

#[test]
fn an_unfit_node_a_stopped_server_and_the_flags_of_files_are_refused() {
    let Some(mut it) = Move::start(&[], &[]) else {
        return;
    };
    let without_port = Replica::start().cli(&["import", &it.server.url()]);
    assert_has(&without_port.expect_code(1).stderr, &["--redis-port"]);
    assert_has(&it.import(&["--prefix", "a"], 2), &["only to files"]);
    assert_has(&it.import(&["--into", "1"], 2), &["one database"]);
    it.node
        .cli(&["import", "backup.jsonl", "--delete"])
        .expect_code(2);
    for url in [
        "127.0.0.1:1",
        "redis:/:s3cret@127.0.0.1",
        "redis//127.0.0.1",
        "tcp://127.0.0.1:1/0",
    ] {
        let message = it.node.cli(&["import", url]).expect_code(2).stderr;
        assert!(
            message.contains("redis[s]://") && !message.contains("s3cret"),
            "{message}"
        );
    }
    it.node
        .cli(&["import", &format!("{}/16", it.server.url())])
        .expect_code(1);
    it.server.process.kill();
    assert_has(&it.import(&[], 1), &["cannot read from Redis at 127.0.0.1"]);
}

#[test]
fn the_steps_for_a_dump_work() {
    let Some(mut it) = Move::start(&["--appendonly", "yes", "--appendfsync", "always"], &[]) else {
        return;
    };
    it.old.run_all(["SETEX session 5000 ann", "SAVE"]);
    for file in [
        "dump.rdb",
        "appendonlydir/appendonly.aof.1.base.rdb",
        "appendonlydir/appendonly.aof.1.incr.aof",
        "appendonlydir/appendonly.aof.manifest",
        "appendonlydir",
    ] {
        let advice = it
            .node
            .cli(&["import", &path_in(&it.server.dir, file)])
            .stderr;
        let copied = file.split('/').next().unwrap();
        assert_has(advice.split_once("copy it").expect(&advice).1, &[copied]);
        let steps: Vec<_> = advice.split('`').skip(1).step_by(2).collect();
        let dir = temp_dir();
        // Redis stays in the foreground, so that it ends with the test.
        let script = format!("cp -r \"$0\" . && exec {} --daemonize no", steps[0]);
        let mut shell = Command::new("sh");
        shell
            .args(["-c", &script, &path_in(&it.server.dir, copied)])
            .current_dir(dir.path());
        let loaded = Process::spawn(shell);
        loaded.await_stdout_line("eady to accept connections");
        let url = steps[1]
            .strip_prefix("causet import ")
            .unwrap()
            .replace("$PWD", dir.path().to_str().unwrap());
        it.new.expect("FLUSHALL", "OK");
        it.node.cli(&["import", &url, "--overwrite"]).expect_code(0);
        it.assert_equal();
    }
}
