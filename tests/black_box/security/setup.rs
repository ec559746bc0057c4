//! The commands that create credentials, and the warning for a node without them.

use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use crate::support::files::{path_in, read_files, temp_dir};
use crate::support::ports::{self, loopback};
use crate::support::python::python;
use crate::support::{Endpoint, Process, Replica, Signal, causet, run, tools, walkthrough};

/// Requests `argv[2]` with the checks that are the default since Python 3.13.
const STRICT_CLIENT: &str = "
import ssl, sys, urllib.request
context = ssl.create_default_context(cafile=sys.argv[1])
context.verify_flags |= ssl.VERIFY_X509_STRICT
direct = urllib.request.ProxyHandler({})
urllib.request.build_opener(direct, urllib.request.HTTPSHandler(context=context)).open(sys.argv[2])
";

#[test]
fn each_secret_is_new_and_is_the_only_output() {
    let [first, second] = [(); 2].map(|()| run(causet(&["secret"])).expect_code(0));
    assert_eq!((first.stdout.len(), first.stderr.as_str()), (65, ""));
    assert!(hex::decode(first.stdout.trim_end()).is_ok());
    assert_ne!(first.stdout, second.stdout);
}

#[test]
fn credentials_are_private_and_change_only_by_a_renewal() {
    let parent = temp_dir();
    let path = path_in(&parent, "new/credentials");
    let create = |flags: &[&str]| run(causet(&[&["credentials", &path], flags].concat()));
    let printed = create(&["--host", "alice,10.0.0.1"]).expect_code(0).stdout;
    let directory = Path::new(&path);
    let before = read_files(directory);
    let mode = |name: &str| {
        fs::metadata(directory.join(name))
            .unwrap()
            .permissions()
            .mode()
    };
    assert_eq!(mode(".") & 0o077, 0);
    for name in ["cluster-secret", "key.pem", "ca-key.pem", "admin-token"] {
        assert_eq!(mode(name) & 0o777, 0o600, "{name}");
        let text = String::from_utf8_lossy(&before[name]);
        assert!(text.lines().all(|line| !printed.contains(line)), "{name}");
    }

    create(&["--host", "Alice"]).expect_code(0);
    let refused = create(&["--host", "bob"]).expect_code(1).stderr;
    assert!(
        refused.contains("not valid for bob; add --renew"),
        "{refused}"
    );
    create(&["--host", "bob:8090"]).expect_code(2);
    assert_eq!(read_files(directory), before);

    let printed = create(&["--host", "bob", "--renew"]).expect_code(0).stdout;
    assert!(printed.contains("10.0.0.1, 127.0.0.1, ::1, alice, bob, localhost"));
    let after = read_files(directory);
    let changed = before.keys().filter(|name| before[*name] != after[*name]);
    assert_eq!(changed.collect::<Vec<_>>(), ["cert.pem", "key.pem"]);

    // An operator may keep these two elsewhere.
    fs::remove_file(directory.join("ca-key.pem")).unwrap();
    fs::remove_file(directory.join("admin-token")).unwrap();
    let reduced = read_files(directory);
    create(&[]).expect_code(0);
    let refused = create(&["--renew"]).expect_code(1).stderr;
    assert!(
        refused.contains("ca-key.pem: the file does not exist"),
        "{refused}"
    );
    assert_eq!(read_files(directory), reduced);
}

/// A running `causet cluster --secure`.
struct SecureCluster {
    process: Process,
    /// The directory of its credentials.
    directory: PathBuf,
}

impl SecureCluster {
    fn start(mut command: Command, directory: impl FnOnce() -> PathBuf) -> Self {
        command.arg("--secure");
        let process = Process::spawn(command);
        process.await_stdout_line("Ctrl-C ends");
        let directory = directory().join("credentials");
        Self { process, directory }
    }

    fn read(&self, name: &str) -> String {
        let text = fs::read_to_string(self.directory.join(name)).unwrap();
        text.trim_end().to_owned()
    }

    fn script(&self) -> String {
        walkthrough::script(&self.process.stdout())
    }

    /// Returns everything that the command has printed.
    fn stop(self) -> String {
        self.process.signal(Signal::INT);
        let finished = self.process.finish().expect_code(0);
        finished.stdout + &finished.stderr
    }
}

fn cluster(nodes: u16) -> (Command, u16) {
    let port = ports::take_range(nodes).start;
    let mut command = causet(&["cluster", "--nodes", &nodes.to_string()]);
    command.args(["--base-port", &port.to_string()]);
    (command, port)
}

/// Runs `script` in a shell that finds the tested program as `causet`.
fn paste(script: &str) -> String {
    let programs = temp_dir();
    let mut shell = Command::new("sh");
    symlink(causet(&[]).get_program(), programs.path().join("causet")).unwrap();
    let path = format!(
        "{}:{}",
        programs.path().display(),
        env::var("PATH").unwrap()
    );
    shell
        .args(["-eu", "-c", script])
        .env_clear()
        .env("PATH", path);
    run(shell).expect_code(0).stdout
}

#[test]
fn the_lines_that_a_secure_cluster_prints_work_as_pasted() {
    let (Some(_), Some(mut python)) = (tools::require_program("curl", &["--version"]), python())
    else {
        return;
    };
    let parent = temp_dir();
    let temporary = parent.path().join("a user's $files");
    fs::create_dir(&temporary).unwrap();
    let entries = || {
        fs::read_dir(&temporary)
            .unwrap()
            .map(|it| it.unwrap().path())
    };
    let (mut command, port) = cluster(2);
    walkthrough::stretch_timeouts(&mut command);
    command.env("TMPDIR", &temporary).env("CAUSET_LOG", "trace");
    command.env("CAUSET_TLS_CERT_FILE", "of-another-cluster");
    let cluster = SecureCluster::start(command, || entries().next().unwrap());

    let output = paste(&cluster.script());
    let mut rest = output.as_str();
    let second = loopback(port + 1).to_string();
    for expected in [&second, "where?", "not satisfied", "where?", "noodles"] {
        rest = rest.split_once(expected).expect(&output).1;
    }

    let plain = Endpoint::from(loopback(port));
    plain.fetch("/view").expect_status(403);
    let endpoint = plain.trusting(&cluster.read("ca.pem"));
    endpoint.fetch("/view").expect_status(401);
    python
        .args(["-c", STRICT_CLIENT])
        .arg(cluster.directory.join("ca.pem"));
    python.arg(endpoint.url() + "/ready");
    run(python).expect_code(0);
    run(causet(&["health", "--port", &port.to_string()])).expect_code(0);

    let credentials = ["admin-token", "cluster-secret", "key.pem"].map(|it| cluster.read(it));
    let printed = cluster.stop();
    let mut lines = credentials.iter().flat_map(|it| it.lines());
    assert!(lines.all(|line| !printed.contains(line)));
    assert!(printed.contains("CAUSET_TLS_CERT_FILE is ignored"));
    assert_eq!(entries().count(), 0);
}

#[test]
fn a_secure_cluster_keeps_its_credentials_in_its_data_directory() {
    let parent = temp_dir();
    let (_, port) = cluster(1);
    let command = || {
        let mut command = causet(&["cluster", "--nodes", "1", "--data-dir", "my data"]);
        command.args(["--base-port", &port.to_string()]);
        command.current_dir(&parent);
        command
    };
    let start = || SecureCluster::start(command(), || parent.path().join("my data"));
    let first = start();
    let script = first.script();
    let files = read_files(&first.directory);
    first.stop();
    let second = start();
    assert_eq!(read_files(&second.directory), files);
    let (setup, _) = script.split_once("\nseen()").unwrap();
    assert!(paste(setup).contains(&loopback(port).to_string()));
    let tokens = second.directory.join("tokens");
    second.stop();

    let mut revoke = causet(&["token", "remove", "admin", "--tokens-file"]);
    revoke.arg(tokens);
    run(revoke).expect_code(0);
    let mut third = command();
    third.arg("--secure");
    let refused = run(third).expect_code(1);
    assert!(
        refused.last_stderr_line().contains("admin-token"),
        "{refused:?}"
    );
}

#[test]
fn a_cluster_refuses_variables_that_would_lock_it_out() {
    for variable in ["CAUSET_TOKENS_FILE", "CAUSET_TLS_KEY_FILE"] {
        let (mut command, _) = cluster(2);
        command.env(variable, "file");
        let message = run(command).expect_code(2).stderr;
        assert!(
            message.contains(variable) && message.contains("add --secure"),
            "{message}"
        );
    }
}

#[test]
fn a_node_beyond_loopback_warns_once_of_what_is_open() {
    let builder = Replica::builder().at([127, 0, 0, 1], None);
    let mut replica = builder.settings(&[("plain-http", "allow")]).start();
    replica.stop();
    let log = replica.log();
    assert_eq!(log.matches("without full protection").count(), 1, "{log}");
    assert!(log.contains("--plain-http has no effect without"), "{log}");
}

#[test]
fn a_renewal_keeps_the_owner_and_mode_of_the_files() {
    let parent = temp_dir();
    let path = path_in(&parent, "credentials");
    run(causet(&["credentials", &path])).expect_code(0);
    let files = ["key.pem", "cert.pem"].map(|name| Path::new(&path).join(name));
    for file in &files {
        fs::set_permissions(file, fs::Permissions::from_mode(0o640)).unwrap();
        // Only root may give a file away. For other users, the mode is the whole test.
        let _ = chown(file, None, Some(999));
    }
    let access = || {
        let metadata = files.each_ref().map(|file| file.metadata().unwrap());
        metadata.map(|it| (it.uid(), it.gid(), it.mode()))
    };
    let before = access();
    run(causet(&["credentials", &path, "--renew"])).expect_code(0);
    assert_eq!(access(), before);
}
