//! Two sites, and small web servers that use each kind of middleware.
//!
//! Every server has `POST /put?key=K&value=V`, and `GET /get?key=K&pause=MS`, which returns the
//! `value` and whether it may be `stale`. With `cache=DIRECTIVES`, the response has that
//! `Cache-Control`. All sign their cookies with the same secret.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use serde_json::Value;

use crate::support::javascript::node_js;
use crate::support::proxy::Proxy;
use crate::support::python::web_python;
use crate::support::{
    Cluster, Connection, Process, Replica, Request, Response, TIMEOUT, eventually, http, ports,
    secured_mode, timeouts, until,
};

/// Starts one node at each of two sites, at least 80 ms apart.
pub(super) fn two_sites() -> (Cluster, Proxy) {
    secured_mode::without_security();
    timeouts::detect_silence();
    let (cluster, link) = Cluster::with_proxy_and_settings(2, &[("settle-ms", "500")]);
    link.delay(Duration::from_millis(40));
    (cluster, link)
}

pub(super) fn django_at_each_site(cluster: &Cluster) -> Option<[Server; 2]> {
    let start = |site: usize| Server::start(&[Middleware::Django], &cluster[site], Policy::Brief);
    Some([start(0)?.pop()?, start(1)?.pop()?])
}

/// Waits until each site has all that the other has written so far.
pub(super) fn await_exchange(sites: &[Server; 2]) {
    let mut witness = Visitor::default();
    for server in sites {
        witness.call(server, "POST", "/put?key=last&value=1");
    }
    for server in sites {
        until(TIMEOUT, "the site has the writes of the other", || {
            witness.clone().call(server, "GET", "/get?key=last")["stale"] == false
        });
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Middleware {
    Asgi,
    Django,
    Express,
    Fetch,
    Wsgi,
}

impl Middleware {
    pub(super) const ALL: [Self; 5] = [
        Self::Asgi,
        Self::Django,
        Self::Express,
        Self::Fetch,
        Self::Wsgi,
    ];
}

/// The reaction of a server to a missing write.
#[derive(Debug, Clone, Copy)]
pub(super) enum Policy {
    Default,
    /// Skips it at once. Only Django has this policy.
    Brief,
    /// Waits for up to a minute, and then fails.
    Strict,
}

#[derive(Debug)]
pub(super) struct Server {
    pub(super) address: SocketAddr,
    _process: Process,
}

impl Server {
    /// Starts a server for each kind, in parallel. Returns `None` if the test must be skipped.
    pub(super) fn start(kinds: &[Middleware], node: &Replica, policy: Policy) -> Option<Vec<Self>> {
        let spawn = |&kind| Self::spawn(kind, &[node], policy, &[]);
        let servers: Vec<Self> = kinds.iter().map(spawn).collect::<Option<_>>()?;
        for server in &servers {
            server.await_listening();
        }
        Some(servers)
    }

    /// Starts Django under gunicorn, with two workers that each serve one request at a time.
    pub(super) fn gunicorn(nodes: &[&Replica]) -> Option<Self> {
        Self::spawn(Middleware::Django, nodes, Policy::Default, &["--gunicorn"])
            .inspect(Self::await_listening)
    }

    fn await_listening(&self) {
        eventually(4 * TIMEOUT, "the web server listens", || {
            Connection::open(self.address)
        });
    }

    fn spawn(kind: Middleware, nodes: &[&Replica], policy: Policy, flags: &[&str]) -> Option<Self> {
        let (mut command, program) = match kind {
            Middleware::Asgi => (web_python()?, "tests/server_asgi.py"),
            Middleware::Django => (web_python()?, "tests/server_django.py"),
            Middleware::Wsgi => (web_python()?, "tests/server_wsgi.py"),
            Middleware::Express | Middleware::Fetch => (node_js()?, "tests/web-server.js"),
        };
        let address = ports::loopback(ports::take());
        command.arg(program).env("PORT", address.port().to_string());
        let nodes = nodes.iter().map(|it| it.client_address().to_string());
        command
            .args(flags)
            .env("NODE", nodes.collect::<Vec<_>>().join(","));
        command.env("KIND", format!("{kind:?}"));
        command.env("POLICY", format!("{policy:?}"));
        Some(Self {
            address,
            _process: Process::spawn(command),
        })
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

/// A user without a browser, who keeps cookies.
#[derive(Debug, Clone, Default)]
pub(super) struct Visitor {
    pub(super) cookies: BTreeMap<String, String>,
}

impl Visitor {
    pub(super) fn request(&self, method: &str, target: &str) -> Request {
        let pairs = self.cookies.iter();
        let pairs: Vec<String> = pairs.map(|(name, it)| format!("{name}={it}")).collect();
        Request::new(method, target).header("Cookie", &pairs.join("; "))
    }

    /// Asserts that the request succeeds, and returns the response's JSON.
    #[track_caller]
    pub(super) fn call(&mut self, server: &Server, method: &str, target: &str) -> Value {
        self.send(server, method, target).expect_status(200).json()
    }

    pub(super) fn send(&mut self, server: &Server, method: &str, target: &str) -> Response {
        let response = http::request(server.address, &self.request(method, target)).unwrap();
        self.keep_cookies(&response);
        response
    }

    fn keep_cookies(&mut self, response: &Response) {
        for cookie in response.headers("set-cookie") {
            let (pair, attributes) = cookie.split_once(';').unwrap();
            let (name, value) = pair.split_once('=').unwrap();
            if attributes.contains("Max-Age=0") {
                self.cookies.remove(name);
            } else {
                self.cookies.insert(name.to_owned(), value.to_owned());
            }
        }
    }
}
