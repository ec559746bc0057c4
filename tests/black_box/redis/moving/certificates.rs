//! The certificates that OpenSSL's commands make.

use super::{Move, assert_has};
use crate::support::files::{TempDir, path_in, temp_dir};
use crate::support::process::run;
use crate::support::{ports, tools};

const NEW_KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
const HOST: &str = "-addext subjectAltName=DNS:localhost";

/// Returns a directory in which `openssl` has run with each of these lines.
fn openssl(lines: &[&str]) -> Option<TempDir> {
    let dir = temp_dir();
    for line in lines {
        let mut command = tools::require_program("openssl", &["version"])?;
        command.args(line.split(' ')).current_dir(dir.path());
        run(command).expect_code(0);
    }
    Some(dir)
}

/// Starts a Redis with one key that presents `own.crt`. Returns its port for TLS too.
fn start(dir: &TempDir, flags: &[&str]) -> Option<(Move, String)> {
    let port = ports::take().to_string();
    let [certificate, key] = ["own.crt", "own.key"].map(|it| path_in(dir, it));
    let tls = [
        "--tls-port",
        &port,
        "--tls-cert-file",
        &certificate,
        "--tls-key-file",
        &key,
    ];
    let mut it = Move::start(&[&tls, flags].concat(), &[])?;
    it.old.expect("SET k v", "OK");
    Some((it, port))
}

/// The names of files in `flags` are relative to `dir`.
#[track_caller]
fn import(it: &Move, dir: &TempDir, address: &str, flags: &str, code: i32) -> String {
    let mut command = it
        .node
        .cli_command(&["import", &format!("rediss://{address}")]);
    command
        .args(flags.split_whitespace())
        .current_dir(dir.path());
    run(command).expect_code(code).stderr
}

#[test]
fn a_self_signed_certificate_is_read_and_each_skipped_check_takes_a_flag() {
    let Some(dir) = openssl(&[
        &format!("req -x509 {NEW_KEY} -subj /CN=own {HOST} -keyout own.key -out own.crt"),
        &format!("req -x509 {NEW_KEY} -subj /CN=own {HOST} -keyout other.key -out other.crt"),
        "x509 -in own.crt -addtrust serverAuth -out trusted.crt",
    ]) else {
        return;
    };
    let Some((it, port)) = start(&dir, &["--tls-auth-clients", "no"]) else {
        return;
    };
    let any_name = "--source-ca-file own.crt --source-skip-name-check";
    let other = "--source-ca-file other.crt --source-skip-name-check";
    for (host, flags, code, message) in [
        ("localhost", "", 1, "for a self-signed certificate"),
        ("localhost", "--source-ca-file own.crt", 0, "1 key copied"),
        (
            "localhost",
            "--source-ca-file trusted.crt",
            2,
            "openssl x509",
        ),
        ("localhost", "--source-ca-file own.key", 2, "no valid"),
        (
            "127.0.0.1",
            "--source-ca-file own.crt",
            1,
            "skip-name-check",
        ),
        ("127.0.0.1", any_name, 0, "unchanged"),
        ("127.0.0.1", other, 1, "name the right file"),
        ("127.0.0.1", "--source-insecure", 0, "unchanged"),
    ] {
        let address = format!("{host}:{port}");
        assert_has(&import(&it, &dir, &address, flags, code), &[message]);
    }
    it.assert_equal();
}

/// Before OpenSSL 3.2, these commands make certificates of version 1, as Redis' own script does.
#[test]
fn a_certificate_without_extensions_serves_for_the_server_and_the_client() {
    let Some(dir) = openssl(&[
        "req -x509 -newkey rsa:2048 -nodes -subj /CN=CA -keyout ca.key -out ca.crt",
        &format!("req -x509 {NEW_KEY} -subj /CN=CA -keyout other.key -out other.crt"),
        "req -newkey rsa:2048 -nodes -subj /CN=Generic-cert -keyout own.key -out own.csr",
        "x509 -req -in own.csr -CA ca.crt -CAkey ca.key -set_serial 2 -out own.crt",
    ]) else {
        return;
    };
    let authority = path_in(&dir, "ca.crt");
    let Some((mut it, port)) = start(&dir, &["--tls-ca-cert-file", &authority]) else {
        return;
    };
    let address = format!("127.0.0.1:{port}");
    let own = "--source-cert-file own.crt --source-key-file own.key";
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        it.old
            .expect(&format!("CONFIG SET tls-protocols {protocol}"), "OK");
        for (flags, code, message) in [
            ("--source-ca-file own.crt", 1, "--source-skip-name-check"),
            (
                "--source-ca-file other.crt --source-skip-name-check",
                1,
                "the right file",
            ),
            (
                "--source-ca-file own.crt --source-skip-name-check",
                0,
                "copied",
            ),
            ("--source-insecure", 0, "copied"),
        ] {
            let flags = format!("{own} {flags}");
            assert_has(&import(&it, &dir, &address, &flags, code), &[message]);
        }
    }
    it.assert_equal();
}
