//! A node with a configuration file on a machine that is not as it should be.

use std::fs;
use std::net::UdpSocket;
use std::process::Command;

use rcgen::{CertificateParams, date_time_ymd};

use crate::support::files::{TempDir, path_in, temp_dir};
use crate::support::listener::Listener;
use crate::support::name_server::{Mode, NameServer};
use crate::support::{Credentials, Process, causet, ports, run, tools};

fn replica(dir: &TempDir, file: &str, flags: &[&str]) -> Command {
    let path = path_in(dir, "causet.toml");
    fs::write(&path, file).unwrap();
    let mut command = causet(&["replica", "--config", &path]);
    command.args(flags);
    command
}

#[test]
fn a_clone_that_has_kept_its_name_does_not_start() {
    let Some(names) = NameServer::new(Mode::Healthy) else {
        return;
    };
    // Connecting a UDP socket sends nothing.
    let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
    let own = socket.connect("192.0.2.1:9").and(socket.local_addr());
    let Some(own) = tools::require("an address besides loopback", own.ok()) else {
        return;
    };
    let host_name = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .to_lowercase();
    let dir = temp_dir();
    let file = format!("[regions]\neast = ['{host_name}', 'east-2']");
    let check = || run(names.attach_command(replica(&dir, &file, &["--check"])));
    names.set_addresses(&host_name, &["127.0.1.1"]);
    names.set_addresses("east-2", &[]);
    check().expect_code(0);
    names.set_addresses("east-2", &[&own.ip().to_string()]);
    for own_entry in ["127.0.1.1".to_owned(), own.ip().to_string()] {
        names.set_addresses(&host_name, &[&own_entry]);
        let error = check().expect_code(2).stderr;
        assert!(error.contains("the address of east-2:8090"), "{error}");
    }
    names.set_addresses("east-2", &[]);
    names.set_mode(Mode::Failing);
    let error = check().expect_code(2).stderr;
    assert!(error.contains("may be a clone"), "{error}");
}

#[test]
fn a_node_waits_for_the_name_server_but_not_for_an_unknown_name() {
    let Some(names) = NameServer::new(Mode::Healthy) else {
        return;
    };
    let dir = temp_dir();
    let file = format!("[regions]\neast = ['east-1:{}']", ports::take());
    let start = || names.attach_command(replica(&dir, &file, &["--listen", "127.0.0.1"]));
    run(start()).expect_code(2);
    names.set_mode(Mode::Failing);
    let node = Process::spawn(start());
    node.await_stderr_line("no name server answers for east-1");
    names.set_addresses("east-1", &["127.0.0.1"]);
    names.set_mode(Mode::Healthy);
    node.await_stderr_line("listens on");
}

#[test]
fn the_ports_of_a_kubernetes_service_leave_those_of_the_file() {
    let dir = temp_dir();
    let file = "data-dir = 'none'\nredis-port = 6379\nredis-sentinel-port = 26379";
    let mut check = replica(
        &dir,
        file,
        &["--check", "--socket-address", "127.0.0.1:8090"],
    );
    for name in ["CAUSET_REDIS_PORT", "CAUSET_REDIS_SENTINEL_PORT"] {
        check.env(name, "tcp://10.96.0.7:6379");
    }
    let settings = run(check).expect_code(0).stdout;
    for line in [
        r#"redis-port = "6379"  # line 2"#,
        r#"-port = "26379"  # line 3"#,
    ] {
        assert!(settings.contains(line), "{settings}");
    }
}

#[test]
fn the_check_names_what_would_stop_the_start_or_the_clients_and_changes_nothing() {
    let credentials = Credentials::new();
    let mut params = CertificateParams::new(["other".to_owned()]).unwrap();
    params.not_after = date_time_ymd(2001, 1, 1);
    credentials.set_certificate(&credentials.authority.issue_with(params));
    let dir = temp_dir();
    fs::create_dir(dir.path().join("data")).unwrap();
    fs::write(dir.path().join("data/causet-format"), "6\n0123\nstaging\n").unwrap();
    let tokens = path_in(&dir, "tokens");
    fs::write(&tokens, "").unwrap();
    let address = ports::loopback(ports::take());
    let _other = Listener::try_at(address).unwrap();
    let check = |listen| {
        let file =
            format!("data-dir = 'data'\ncluster-name = 'prod'\nsocket-address = '{address}'");
        let mut command = replica(&dir, &file, &["--check", "--listen", listen]);
        command.args(["--tokens-file", &tokens]);
        for (flag, value) in credentials.tls_settings() {
            command.args([&format!("--{flag}"), value]);
        }
        run(command).expect_code(0).stdout
    };
    let report = check("127.0.0.1") + &check("203.0.113.254");
    for finding in [
        "this certificate expired at 2001-01-01",
        "not valid for 127.0.0.1",
        "staging",
        "is in use",
        "has no token",
        "cannot listen on 203.0.113.254",
    ] {
        assert!(report.contains(finding), "{finding}: {report}");
    }
    assert_eq!(fs::read_dir(dir.path().join("data")).unwrap().count(), 1);
}
