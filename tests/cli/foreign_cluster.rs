//! A new cluster reuses the address of a retired node: the two stay apart, and both say why.

use std::cell::RefCell;
use std::rc::Rc;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Child;

use crate::support::{Ended, causet, free_ports, loopback, run, status, text, until};

/// A node without a data directory, and its log so far.
struct Node {
    port: u16,
    process: Child,
    log: Rc<RefCell<String>>,
}

impl Node {
    fn start(cluster: &str, port: u16, view: &[u16]) -> Self {
        let view: Vec<String> = view.iter().map(|it| loopback(*it).to_string()).collect();
        let mut command = causet(&["replica", "--cluster-name", cluster]);
        command.env("SOCKET_ADDRESS", loopback(port).to_string());
        let mut process = command.env("VIEW", view.join(",")).spawn().unwrap();
        let mut lines = BufReader::new(process.stderr.take().unwrap()).lines();
        let log = Rc::<RefCell<String>>::default();
        let collected = log.clone();
        actix_rt::spawn(async move {
            while let Ok(Some(line)) = lines.next_line().await {
                collected.borrow_mut().push_str(&(line + "\n"));
            }
        });
        Self { port, process, log }
    }

    async fn ask(&self, arguments: &[&str]) -> Ended {
        let mut command = causet(arguments);
        command.env("CAUSET_NODE", format!("http://{}", loopback(self.port)));
        run(command).await
    }

    async fn until_status_says(&self, code: i32, words: &str) -> Ended {
        let mut last = None;
        until(words, async || {
            let ended = last.insert(self.ask(&["status"]).await);
            ended.code == Some(code) && ended.stdout.contains(words)
        })
        .await;
        last.unwrap()
    }

    async fn create(&self, key: &str, value: &str) {
        let is_ready = async || status(self.port, "/ready").await == Some(200);
        until("the node serves", is_ready).await;
        let url = format!("http://{}/kvs/{key}", loopback(self.port));
        let body = format!(r#"{{"value":"{value}"}}"#);
        let response = awc::Client::default().put(url).send_body(body).await;
        assert_eq!(response.unwrap().status(), 201);
    }
}

#[actix_rt::test]
async fn a_cluster_at_a_reused_address_is_refused_and_both_sides_say_why() {
    let ports: Vec<u16> = free_ports(2).collect();
    let prod = Node::start("prod", ports[0], &ports);
    let mut retired = Node::start("prod", ports[1], &ports);
    prod.create("shared", "of prod").await;
    prod.create("secret", "of prod").await;
    prod.until_status_says(0, "well: 2 of 2").await;
    retired.process.kill().await.unwrap();

    let staging = Node::start("staging", ports[1], &ports[1..]);
    staging.create("shared", "of staging").await;
    let (old, reused) = (loopback(ports[0]), loopback(ports[1]));
    let why = format!(r#"{old} belongs to cluster "prod", but {reused} to cluster "staging""#);
    for node in [&prod, &staging] {
        until(&why, async || node.log.borrow().contains(&why)).await;
    }

    let says = format!(r#"{old} are refused: another cluster, "prod", is there"#);
    staging.until_status_says(1, &says).await;
    // The node that responds at the reused address does not count as prod's member.
    let down = format!("1 of 2 replicas is down: {reused}");
    let ended = prod.until_status_says(1, &down).await;
    let says = format!(r#"{reused} are refused: another cluster, "staging", is there"#);
    assert!(ended.stdout.contains(&says), "{ended:?}");

    for (node, value) in [(&prod, "of prod"), (&staging, "of staging")] {
        let response = text(node.port, "/kvs/shared").await.unwrap();
        assert!(response.contains(value), "{response}");
        let log = node.log.borrow();
        assert_eq!(log.matches(&why).count(), 1, "{log}");
        assert!(!log.contains("has no effect"), "{log}");
    }
    assert_eq!(status(staging.port, "/kvs/secret").await, Some(404));
}
