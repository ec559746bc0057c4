//! A capture of the traffic between secured nodes, and from a client, holds no key, value or token.
//!
//! One scenario runs twice. Without security, each step's capture must hold that step's texts. This
//! proves that the step causes the traffic that it names, and that the search would find a leak.

use crate::support::proxy::Proxy;
use crate::support::requests::{get, put};
use crate::support::{Cluster, Credentials, Metadata, Replica, Request, TIMEOUT};

const INNER: [u8; 4] = [127, 0, 0, 3];
const FOR_PEERS: [u8; 4] = [127, 0, 0, 2];
const FOR_CLIENTS: [u8; 4] = [127, 0, 0, 4];

/// Every key and value of the scenario starts with this text.
const PRIVATE: &str = "private-";

/// The traffic of one step: the bytes of each direction of each connection.
struct Capture {
    step: &'static str,
    /// The texts that the step has sent over this path.
    texts: Vec<String>,
    streams: Vec<String>,
}

impl Capture {
    fn take(step: &'static str, proxy: &Proxy, texts: &[&str]) -> Self {
        let text = String::from_utf8_lossy_owned;
        Self {
            step,
            texts: texts.iter().map(|&it| it.to_owned()).collect(),
            streams: proxy.take_recording().into_iter().map(text).collect(),
        }
    }

    fn holds(&self, text: &str) -> bool {
        self.streams.iter().any(|stream| stream.contains(text))
    }
}

/// Four nodes in two shards, behind one recording proxy for peers and one for clients. Requests
/// through the methods of `Replica` bypass both.
struct Scenario {
    cluster: Cluster,
    peers: Proxy,
    clients: Proxy,
}

impl Scenario {
    fn start(settings: &[(&str, &str)]) -> Self {
        let builders = [(); 4].map(|()| {
            let builder = Replica::builder().at(FOR_PEERS, Some(INNER));
            builder.settings(&[("shard-count", "2")]).settings(settings)
        });
        let [peers, clients] = [FOR_PEERS, FOR_CLIENTS].map(|outer| {
            let ports = builders.iter().map(|it| it.address().port());
            let proxy = Proxy::between(outer.into(), INNER.into(), ports);
            proxy.record();
            proxy
        });
        let cluster = Cluster::spawn(builders.into());
        cluster.await_ready();
        cluster.await_links(TIMEOUT);
        Self {
            cluster,
            peers,
            clients,
        }
    }

    fn run(mut self, token: &str) -> Vec<Capture> {
        vec![
            Capture::take("start", &self.peers, &[]),
            self.replicated_write("push", "private-pushed", "private-small"),
            self.replicated_write("large write", "private-large", &PRIVATE.repeat(40_000)),
            self.forwarded_reads(),
            self.list(),
            self.bootstrap(),
            self.client_requests(token),
            Capture::take("forwarded writes", &self.peers, &["private-from-a-client"]),
        ]
    }

    /// Returns the indices of the nodes that own `key`, or of the other nodes.
    fn nodes(&self, key: &str, are_owners: bool) -> Vec<usize> {
        let response = self.cluster[0].get(key, &Metadata::none());
        let shard = response.json()["shard-id"].take();
        assert!(shard.is_string(), "{response:?}");
        let owns =
            |node: &Replica| node.fetch("/shard/node-shard-id").json()["node-shard-id"] == shard;
        let nodes = (0..4).filter(|&node| owns(&self.cluster[node]) == are_owners);
        nodes.collect()
    }

    fn replicated_write(&self, step: &'static str, key: &str, value: &str) -> Capture {
        let owners = self.nodes(key, true);
        let written = self.cluster[owners[0]].create(key, &format!("{value:?}"));
        let read = self.cluster[owners[1]].get_waiting(key, &written);
        read.expect_status(200);
        Capture::take(step, &self.peers, &[key, value])
    }

    fn forwarded_reads(&self) -> Capture {
        for node in self.cluster.iter() {
            node.get("private-pushed", &Metadata::none())
                .expect_status(200);
        }
        let texts = ["private-pushed", "private-small"];
        Capture::take("forwarded reads", &self.peers, &texts)
    }

    fn list(&self) -> Capture {
        for node in self.cluster.iter() {
            node.fetch("/kvs?prefix=private-p&values=true")
                .expect_status(200);
        }
        Capture::take("list", &self.peers, &["private-pushed", "private-small"])
    }

    fn bootstrap(&mut self) -> Capture {
        let node = self.nodes("private-pushed", true)[0];
        self.cluster[node].kill();
        self.cluster[node].restart();
        self.cluster.await_ready();
        self.cluster.await_links(TIMEOUT);
        self.cluster.await_convergence(TIMEOUT);
        Capture::take(
            "bootstrap",
            &self.peers,
            &["private-pushed", "private-small"],
        )
    }

    fn client_requests(&self, token: &str) -> Capture {
        let key = "private-from-a-client";
        let value = "private-value";
        let mut client = self.cluster[self.nodes(key, false)[0]].endpoint();
        client.address.set_ip(FOR_CLIENTS.into());
        let client = client.with_token(token);
        let written = client.request(&put(key, &format!("{value:?}"), &Metadata::none()));
        let read = get(key, &written.expect_status(201).metadata());
        client.request(&read.waiting()).expect_status(200);
        let export = Request::new("GET", "/internal/v1/export");
        client.request(&export).expect_status(200);
        Capture::take("client", &self.clients, &[key, value, token])
    }
}

#[test]
fn a_capture_of_secured_traffic_holds_no_key_value_or_token() {
    let credentials = Credentials::new();
    let token = credentials.token();
    for capture in Scenario::start(&credentials.settings()).run(token) {
        let step = capture.step;
        let captured: usize = capture.streams.iter().map(String::len).sum();
        let sent: usize = capture.texts.iter().map(String::len).sum();
        assert!(captured > sent, "{step}: only {captured} bytes");
        // Only the probes of `/health` at a node's start are plain HTTP.
        for text in [PRIVATE, token, &credentials.secret, "/internal/"] {
            assert!(!capture.holds(text), "{step}: found {text}");
        }
    }
}

#[test]
fn a_capture_of_the_same_traffic_without_security_holds_them_all() {
    for capture in Scenario::start(&[]).run("a-token-that-the-node-ignores") {
        for text in &capture.texts {
            assert!(capture.holds(text), "{}: no {text:.40}", capture.step);
        }
    }
}
