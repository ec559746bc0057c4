//! A node that is still loading its data directory (contract §5).
//!
//! A FIFO takes the place of the directory's first file, so loading lasts as long as a test needs.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::support::files::{TempDir, path_in, temp_dir};
use crate::support::ports::{self, loopback};
use crate::support::requests::get;
use crate::support::waiting::now;
use crate::support::{
    Cluster, Metadata, Process, Replica, ReplicaBuilder, Request, Signal, TIMEOUT, always, causet,
    http, run,
};

const STARTING: &str = "Replica is starting";

/// Blocks the loading of a data directory.
struct Obstacle {
    file: PathBuf,
    original: PathBuf,
}

impl Obstacle {
    fn place(dir: &TempDir, data_dir: &str) -> Self {
        let file = Path::new(data_dir).join("causet-format");
        let original = dir.path().join("original");
        fs::rename(&file, &original).unwrap();
        let mut mkfifo = Command::new("mkfifo");
        mkfifo.arg(&file);
        run(mkfifo).expect_code(0);
        Self { file, original }
    }

    /// Lets the node that waits at the FIFO read the file.
    fn release(self) {
        let mut fifo = fs::File::options().write(true).open(&self.file).unwrap();
        let text = fs::read(&self.original).unwrap();
        self.remove();
        fifo.write_all(&text).unwrap();
    }

    fn remove(self) {
        fs::rename(self.original, self.file).unwrap();
    }
}

/// Restarts `replica`, and waits until it is alive but cannot finish loading.
fn restart_blocked(replica: &mut Replica, dir: &TempDir) -> Obstacle {
    replica.stop();
    let obstacle = Obstacle::place(dir, &path_in(dir, "data"));
    replica.restart();
    http::await_status(replica.client_address(), "/health", 200);
    obstacle
}

fn with_directory(dir: &TempDir) -> ReplicaBuilder {
    Replica::builder().settings(&[("data-dir", &path_in(dir, "data"))])
}

#[test]
fn a_loading_node_is_healthy_but_not_ready_and_later_serves_on_the_same_connection() {
    let dir = temp_dir();
    let mut replica = with_directory(&dir).start();
    let metadata = replica.create("k", "1");
    let obstacle = restart_blocked(&mut replica, &dir);

    replica.fetch("/ready").expect_error(503, STARTING);
    let mut connection = replica.connect();
    for response in [
        connection.request(&get("k", &metadata)).unwrap(),
        replica.put("k", "2", &metadata),
        replica.delete("k", &metadata),
        replica.fetch("/kvs"),
    ] {
        let response = response.expect_error(503, STARTING);
        // Clients take a detail to mean that their write may have been applied.
        assert_eq!(response.member("detail"), None);
        assert_eq!(response.header("retry-after"), Some("1"));
    }
    let health = connection.request(&Request::new("GET", "/health"));
    health.unwrap().expect_status(200);

    obstacle.release();
    replica.await_ready();
    let found = connection.request(&get("k", &metadata)).unwrap();
    assert_eq!(found.expect_status(200).member("value").unwrap(), "1");
}

#[test]
fn sigterm_stops_a_loading_node_cleanly_and_its_data_opens_again() {
    let dir = temp_dir();
    let mut replica = with_directory(&dir).start();
    let metadata = replica.create("k", "1");
    let obstacle = restart_blocked(&mut replica, &dir);
    replica.stop();
    obstacle.remove();
    replica.restart();
    replica.await_ready();
    replica.get("k", &metadata).expect_status(200);
}

#[test]
fn peers_treat_a_loading_node_as_down_and_it_catches_up_afterwards() {
    let dir = temp_dir();
    let mut cluster = Cluster::spawn(vec![with_directory(&dir), Replica::builder()]);
    cluster.await_connected();
    let obstacle = restart_blocked(&mut cluster[0], &dir);

    let metadata = cluster[1].create("meanwhile", "1");
    cluster.await_views(TIMEOUT, &[1], &[1]);
    let status = cluster[1].cli(&["status"]).expect_code(1);
    assert!(status.stdout.contains(&cluster[0].name()), "{status:?}");

    obstacle.release();
    cluster.await_ready();
    cluster[0]
        .get_waiting("meanwhile", &metadata)
        .expect_status(200);
    cluster[1]
        .get("meanwhile", &Metadata::none())
        .expect_status(200);
    let log = cluster[1].log();
    assert!(!log.contains("ERROR") && !log.contains("WARN"), "{log}");
}

#[test]
fn a_local_cluster_waits_for_its_loading_nodes() {
    let dir = temp_dir();
    let ports = ports::take_range(1);
    let parent = path_in(&dir, "data");
    let port = ports.start.to_string();
    let arguments = [
        "cluster",
        "--nodes",
        "1",
        "--base-port",
        &port,
        "--data-dir",
        &parent,
    ];
    let first = Process::spawn(causet(&arguments));
    first.await_stdout_line("Ctrl-C ends");
    first.signal(Signal::TERM);
    first.finish().expect_code(0);

    let obstacle = Obstacle::place(&dir, &format!("{parent}/replica-1"));
    let mut second = Process::spawn(causet(&arguments));
    http::await_status(loopback(ports.start), "/health", 200);
    // Replicas that have loaded their data get 10 s to become ready.
    always(now(), Duration::from_secs(11), || {
        assert_eq!(second.exit_status(), None);
    });
    obstacle.release();
    second.await_stdout_line("Ctrl-C ends");
}
