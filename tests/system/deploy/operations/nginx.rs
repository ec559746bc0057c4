//! The nginx recipe, run by a real nginx with its example addresses replaced.

use std::fs;
use std::io::{BufReader, Write};
use std::net::{SocketAddr, TcpStream};

use serde_json::{Value, json};

use super::substitute;
use crate::rigs::nginx::Nginx;
use crate::support::events::Watcher;
use crate::support::files::{path_in, temp_dir};
use crate::support::listener::Listener;
use crate::support::scripted_http::Incoming;
use crate::support::{
    Cluster, Connection, Credentials, Metadata, Replica, Request, Response, ports, requests,
    secured_mode,
};

const SERVER: &str = include_str!("../../../../deploy/nginx/conf.d/causet.conf");
const SNIPPET: &str = include_str!("../../../../deploy/nginx/snippets/causet-proxy.conf");
const PREFIXES: [&str; 2] = ["", "/causet"];

/// Starts the recipe. Its first request goes to the first node.
fn start(nodes: [SocketAddr; 3]) -> Option<Nginx> {
    start_edited(nodes, SERVER, SNIPPET)
}

fn start_edited(nodes: [SocketAddr; 3], server: &str, snippet: &str) -> Option<Nginx> {
    let prefix = temp_dir();
    let address = ports::loopback(ports::take());
    let mut server = substitute(server, "listen 8080", &format!("listen {address}"));
    for (host, node) in (1..).zip(nodes) {
        server = substitute(&server, &format!("192.0.2.{host}:8090"), &node.to_string());
    }
    fs::create_dir(path_in(&prefix, "snippets")).unwrap();
    fs::write(path_in(&prefix, "snippets/causet-proxy.conf"), snippet).unwrap();
    Nginx::serving(address.into(), &server, prefix)
}

fn in_front_of_one_node(settings: &[(&str, &str)]) -> Option<(Replica, Nginx)> {
    secured_mode::without_security();
    let node = Replica::builder().settings(settings).start();
    let nginx = start([node.address(); 3])?;
    Some((node, nginx))
}

/// A stand-in for a node, whose test decides what happens to each request.
struct FakeNode(Listener);

impl FakeNode {
    fn new() -> Self {
        Self(Listener::on_any_port())
    }

    fn address(&self) -> SocketAddr {
        self.0.address()
    }

    /// Sends `request` to nginx and waits until it arrives here. Returns both connections.
    fn receive(&self, nginx: &Nginx, request: &Request) -> (Connection, TcpStream) {
        let mut client = nginx.endpoint.connect();
        client.send_request(request).unwrap();
        let upstream = self.0.accept();
        Incoming::read(&mut BufReader::new(&upstream)).unwrap();
        (client, upstream)
    }
}

#[test]
fn keys_reach_the_node_unchanged() {
    let Some((node, nginx)) = in_front_of_one_node(&[("key-max-chars", "1024")]) else {
        return;
    };
    let longest = "%F0%9F%94%91".repeat(1_024);
    let keys = "a%2Fb %2F%2F 100%25 %252F a%23b a%3Fb a+b%20c . .. a%2F..%2Fb ..%2Finternal%2Fx";
    for prefix in PREFIXES {
        for key in keys.split(' ').chain([longest.as_str()]) {
            let target = format!("{prefix}/kvs/{key}");
            let put = Request::new("PUT", &target).json(&json!({"value": 1}));
            nginx.endpoint.request(&put).expect_status(201);
            node.delete(key, &Metadata::none()).expect_status(200);
        }
        let list = format!("{prefix}/kvs?prefix={longest}&after={longest}");
        nginx.endpoint.fetch(&list).expect_result(200, "listed");
    }
    // The guide names the keys that nginx refuses before it reads any configuration.
    for target in ["/kvs/..%2F..%2Fa", "/kvs/a%00"] {
        nginx.endpoint.fetch(target).expect_status(400);
    }
}

#[test]
fn the_largest_value_and_the_bodies_of_get_and_delete_pass() {
    let Some((_node, nginx)) = in_front_of_one_node(&[]) else {
        return;
    };
    let send = |request: Request| nginx.endpoint.request(&request);
    let value = "v".repeat((8 << 20) - r#"{"value":""}"#.len());
    let put = |value| Request::new("PUT", "/kvs/k").body(format!(r#"{{"value":"{value}"}}"#));
    send(put(value.clone())).expect_status(201);
    assert_eq!(nginx.endpoint.fetch("/causet/kvs/k").json()["value"], value);
    send(put(value + "v")).expect_error(413, "Value is too large");

    for request in [requests::get, requests::delete] {
        let response = send(request("k", &Metadata::raw("7")));
        response.expect_error(400, "causal-metadata is malformed");
    }
}

#[test]
fn metadata_of_8_kib_passes_in_both_headers() {
    let fake = FakeNode::new();
    let Some(nginx) = start([fake.address(); 3]) else {
        return;
    };
    let metadata = "m".repeat(8 << 10);
    let get = Request::new("GET", "/kvs/k").header("Causal-Metadata", &metadata);
    let (mut client, mut upstream) = fake.receive(&nginx, &get);
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: 0\r\nCausal-Metadata: {metadata}");
    write!(upstream, "{head}\r\n\r\n").unwrap();
    let response = client.read_response().unwrap().expect_status(200);
    assert_eq!(response.header("causal-metadata"), Some(metadata.as_str()));
}

#[test]
fn a_watch_delivers_single_events() {
    let Some((node, nginx)) = in_front_of_one_node(&[]) else {
        return;
    };
    for (prefix, key) in PREFIXES.into_iter().zip(["a", "b"]) {
        let watch = Request::new("GET", &format!("{prefix}/watch?prefix={key}"));
        let mut watcher = Watcher::open(&nginx.endpoint, &watch).unwrap();
        watcher.until_synced();
        node.create(key, "1");
        watcher.expect(&format!("put {key}"));
    }
    node.await_gauge("causet_watchers", 0);
}

#[test]
fn a_watch_delivers_single_events_through_a_further_proxy() {
    let Some((node, inner)) = in_front_of_one_node(&[]) else {
        return;
    };
    let outer = Nginx::in_front_of(&inner.endpoint).unwrap();
    let mut watcher = Watcher::synced(&outer.endpoint, "prefix=k");
    node.create("k", "1");
    watcher.expect("put k");
}

#[test]
fn the_console_is_served_and_the_routes_between_nodes_are_not() {
    let Some((node, nginx)) = in_front_of_one_node(&[]) else {
        return;
    };
    let redirect = nginx.endpoint.fetch("/causet?a=b").expect_status(308);
    assert_eq!(redirect.header("location"), Some("/causet/?a=b"));
    node.fetch("/internal/v1/digest").expect_status(200);
    for prefix in PREFIXES {
        let page = Request::new("GET", &format!("{prefix}/")).header("Accept", "text/html");
        nginx.endpoint.request(&page).expect_status(200);
        for start in "internal %69nternal /internal ./internal kvs/../internal".split(' ') {
            let target = format!("{prefix}/{start}/v1/digest");
            let response = nginx.endpoint.fetch(&target);
            response.expect_error(404, "No such route");
        }
    }
}

#[test]
fn without_the_root_the_prefix_still_works() {
    secured_mode::without_security();
    let node = Replica::start();
    let server = substitute(SERVER, "default                      $request_uri;", "");
    let Some(nginx) = start_edited([node.address(); 3], &server, SNIPPET) else {
        return;
    };
    nginx.endpoint.fetch("/view").expect_status(404);
    let response = nginx.endpoint.fetch("/causet/kvs/..%2F..");
    response.expect_error(404, "Key does not exist");
}

#[test]
fn every_method_fails_over_from_killed_nodes() {
    secured_mode::without_security();
    let mut cluster = Cluster::start(3);
    let nodes = [0, 1, 2].map(|node| cluster[node].address());
    // A new nginx tries the killed nodes first.
    let send = |request: &Request| Some(start(nodes)?.endpoint.request(request));
    let none = Metadata::none();
    let value = json!("v".repeat(100_000));
    for (killed, key) in ["a", "b"].into_iter().enumerate() {
        cluster[killed].kill();
        let Some(created) = send(&requests::put(key, &value.to_string(), &none)) else {
            return;
        };
        let metadata = created.expect_status(201).metadata();
        let patient = |request: Request| send(&request.waiting()).unwrap();
        let found: Value = patient(requests::get(key, &metadata)).json();
        assert_eq!(found["value"], value);
        patient(requests::delete(key, &metadata)).expect_status(200);
    }
    cluster[2].kill();
    let refused = send(&requests::put("c", "1", &none)).unwrap();
    let refused = refused.expect_error(503, "No node is reachable; try again later");
    assert_eq!(refused.header("retry-after"), Some("1"));
}

#[test]
fn only_a_read_is_repeated_after_a_node_has_received_it() {
    secured_mode::without_security();
    let fake = FakeNode::new();
    let node = Replica::start();
    let fresh = Metadata::none();
    node.create("k", "1");
    let lose = |request: &Request| -> Option<Response> {
        let nginx = start([fake.address(), node.address(), node.address()])?;
        let (mut client, upstream) = fake.receive(&nginx, request);
        drop(upstream);
        Some(client.read_response().unwrap())
    };
    for write in [
        requests::put("k", "2", &fresh),
        requests::delete("k", &fresh),
    ] {
        let Some(response) = lose(&write) else {
            return;
        };
        assert_eq!(response.expect_status(502).header("retry-after"), None);
    }
    let read = lose(&requests::get("k", &fresh)).unwrap();
    assert_eq!(read.expect_status(200).json()["value"], 1);
}

#[test]
fn a_reshard_outlasts_the_timeout_of_other_requests() {
    let fake = FakeNode::new();
    let server = substitute(SERVER, "proxy_read_timeout 30s", "proxy_read_timeout 200ms");
    let Some(nginx) = start_edited([fake.address(); 3], &server, SNIPPET) else {
        return;
    };
    let receive = |target| fake.receive(&nginx, &Request::new("PUT", target));
    let slow = ["/shard/reshard", "/causet/shard/add-member/s0"].map(receive);
    let (mut client, _unanswered) = receive("/kvs/k");
    client.read_response().unwrap().expect_status(502);
    for (mut client, mut upstream) in slow {
        let response = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
        upstream.write_all(response).unwrap();
        client.read_response().unwrap().expect_status(200);
    }
}

#[test]
fn the_lines_for_https_reach_a_secured_node() {
    secured_mode::without_security();
    let credentials = Credentials::new();
    let node = Replica::builder().settings(&credentials.settings()).start();
    let snippet = substitute(SNIPPET, "proxy_pass http://causet$causet_uri;", "");
    let snippet = substitute(&snippet, "#proxy_", "proxy_");
    let snippet = substitute(&snippet, "/etc/nginx/causet-ca.pem", &credentials.ca_file);
    let snippet = substitute(&snippet, "causet.example.com", "localhost");
    let nodes = [
        ports::loopback(ports::take()),
        node.address(),
        node.address(),
    ];
    let Some(nginx) = start_edited(nodes, SERVER, &snippet) else {
        return;
    };
    let put = requests::put("k", "1", &Metadata::none());
    let client = nginx.endpoint.clone().with_token(credentials.token());
    client.request(&put).expect_status(201);
    nginx.endpoint.request(&put).expect_status(401);
}
