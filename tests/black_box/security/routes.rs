//! The rule for access to each route.

use std::collections::BTreeSet;
use std::path::Path;

use causet::http::Route;
use causet::security::file::FileSource;
use causet::security::peer_key::Purpose;
use causet::security::secret::SecretList;
use causet::transport::Call;

use crate::support::{Cluster, Connection, Credentials, Endpoint, Replica, Request, Response};

const METHODS: [&str; 9] = [
    "GET", "HEAD", "PUT", "DELETE", "POST", "PATCH", "OPTIONS", "TRACE", "BREW",
];

const UNKNOWN_PATHS: [&str; 7] = [
    "/",
    "/kvs/",
    "/kvs/app/k",
    "/%76iew",
    "/health/",
    "/health/../view",
    "/internal/v1/%66orward",
];

/// The name of each token, and its grants.
const TOKENS: [(&str, &[&str]); 5] = [
    ("reader", &["--read", "app"]),
    ("writer", &["--write", "app"]),
    ("neighbour", &["--read", "other", "--write", "other"]),
    ("monitor", &["--monitor"]),
    ("admin", &["--admin"]),
];

/// The callers that may use a route.
#[derive(Debug, Clone, Copy)]
enum Allowed {
    Everyone,
    /// Every caller that does not use plain HTTP.
    OverTls,
    Peers,
    /// The callers with these names, and the token with all grants.
    Callers(&'static [&'static str]),
}

/// Returns a route's methods, a request target for it, and its callers. A new route must be added
/// here, or this file does not compile.
fn contract(route: Route) -> (&'static str, &'static str, Allowed) {
    const GET: &str = "GET HEAD";
    const READ: Allowed = Allowed::Callers(&["reader"]);
    const MONITOR: Allowed = Allowed::Callers(&["monitor", "admin"]);
    const ADMIN: Allowed = Allowed::Callers(&["admin"]);
    match route {
        Route::Health => (GET, "/health", Allowed::Everyone),
        Route::Ready => (GET, "/ready", Allowed::Everyone),
        Route::Console => (GET, "/?from=browser", Allowed::OverTls),
        Route::ConsoleFile => (GET, "/console/causet.js", Allowed::OverTls),
        Route::OpenApi => (GET, "/openapi.json", Allowed::OverTls),
        Route::Status => (GET, "/status", MONITOR),
        Route::Redis => (GET, "/redis", MONITOR),
        Route::Peer(Call::Write) => ("POST", "/internal/v1/write", Allowed::Peers),
        Route::Peer(Call::Join) => ("POST", "/internal/v1/join", Allowed::Peers),
        Route::Peer(Call::Forward) => ("POST", "/internal/v1/forward", Allowed::Peers),
        Route::Peer(Call::Report) => ("POST", "/internal/v1/report", Allowed::Peers),
        Route::Peer(Call::Feeds) => ("POST", "/internal/v1/feeds", Allowed::Peers),
        Route::Peer(Call::Inspect) => ("POST", "/internal/v1/inspect", Allowed::Peers),
        Route::Peer(Call::Dismiss) => ("POST", "/internal/v1/dismiss", Allowed::Peers),
        // The cursor is malformed, so that a permitted request ends.
        Route::Watch => ("GET", "/watch?prefix=app&cursor=-", READ),
        Route::ReadKey => (GET, "/kvs/app1", READ),
        Route::Usage => (GET, "/usage?prefix=app", READ),
        Route::ListKeys => (GET, "/kvs?prefix=app", READ),
        Route::WriteKey => ("PUT DELETE", "/kvs/app1", Allowed::Callers(&["writer"])),
        Route::PatchKey => ("PATCH", "/kvs/app1", Allowed::Callers(&["writer"])),
        Route::ReadLevel => (
            GET,
            "/level",
            Allowed::Callers(&["monitor", "admin", "writer", "neighbour"]),
        ),
        Route::DismissLosses => ("DELETE", "/losses", ADMIN),
        Route::TakeOver => ("PUT", "/redis/take-over", ADMIN),
        Route::Promote => ("PUT", "/redis/promote", ADMIN),
        Route::Resume => ("PUT", "/redis/resume", ADMIN),
        Route::BatchGet => (
            "POST",
            "/batch/get",
            Allowed::Callers(&["reader", "neighbour"]),
        ),
        Route::BatchWrite => (
            "POST",
            "/batch/write",
            Allowed::Callers(&["writer", "neighbour"]),
        ),
        Route::Digest => (GET, "/internal/v1/digest", MONITOR),
        Route::Metrics => (GET, "/metrics", MONITOR),
        Route::ReadView => (GET, "/view", MONITOR),
        Route::ShardIds => (GET, "/shard/ids", MONITOR),
        Route::OwnShard => (GET, "/shard/node-shard-id", MONITOR),
        Route::ShardStatus => (GET, "/shard/status", MONITOR),
        Route::ShardMembers => (GET, "/shard/members/s0", MONITOR),
        Route::KeyCount => (GET, "/shard/key-count/s0", MONITOR),
        Route::AddToView => ("PUT", "/view", ADMIN),
        Route::RemoveFromView => ("DELETE", "/view", ADMIN),
        Route::Reshard => ("PUT", "/shard/reshard", ADMIN),
        Route::AddMember => ("PUT", "/shard/add-member/s0", ADMIN),
        Route::Export => (GET, "/internal/v1/export", ADMIN),
        Route::Survey => (GET, "/internal/v1/survey", ADMIN),
    }
}

/// Returns the callers of the route that serves a request, or `None` if no route does.
fn allowed_for(method: &str, target: &str) -> Option<Allowed> {
    let mut routes = Route::ALL.into_iter().map(contract);
    let route = routes.find(|it| it.1 == target && it.0.split(' ').any(|it| it == method));
    route.map(|(_, _, allowed)| allowed)
}

/// Returns the status and the error with which `caller` must be refused, if it must be.
fn refusal(caller: &str, allowed: Option<Allowed>) -> Option<(u16, &'static str)> {
    match (allowed, caller) {
        (Some(Allowed::Everyone), _) | (Some(Allowed::Peers), "peer") => None,
        (Some(Allowed::Peers), _) => Some((403, "Route is for peers only")),
        (Some(Allowed::Callers(names)), _) if names.contains(&caller) => None,
        (_, "plain" | "plain with a token") => Some((403, "HTTPS is required")),
        (Some(Allowed::OverTls), _) => None,
        (_, "anonymous" | "unknown" | "peer") => Some((401, "Token is missing or unknown")),
        (None, _) | (_, "all") => None,
        (Some(Allowed::Callers(_)), _) => Some((403, "Token does not grant this request")),
    }
}

/// Returns the status of a request without a body that passes the check of access.
fn status_if_permitted(method: &str, target: &str) -> u16 {
    match (allowed_for(method, target), method) {
        (None, _) if UNKNOWN_PATHS.contains(&target) => 404,
        // The paths `/` and `/kvs` exist only for the console and for lists.
        (None, _)
            if [Route::Console, Route::ListKeys]
                .map(|it| contract(it).1)
                .contains(&target) =>
        {
            404
        }
        (None, _) => 405,
        (Some(_), "GET" | "HEAD" | "DELETE") if target == "/kvs/app1" => 404,
        (Some(_), "GET" | "HEAD") if !target.starts_with("/watch") => 200,
        (Some(_), "DELETE") if target == "/losses" => 200,
        (Some(_), "PUT") if ["/redis/promote", "/redis/resume"].contains(&target) => 409,
        (Some(_), _) => 400,
    }
}

fn exchange(connection: &mut Connection, method: &str, target: &str) -> Response {
    let mut request = Request::new(method, target);
    if target == contract(Route::Console).1 {
        request = request.header("Accept", "text/html");
    }
    if method == "HEAD" {
        connection.send_request(&request).unwrap();
        return connection.read_head().unwrap();
    }
    connection.request(&request).unwrap()
}

/// Sends every method to every path, on one connection. The requests have no body, so even the
/// allowed ones leave the cluster as it is.
fn walk(caller: &str, endpoint: &Endpoint) {
    let mut connection = endpoint.connect();
    let targets: BTreeSet<&str> = Route::ALL.map(|route| contract(route).1).into();
    for target in targets.into_iter().chain(UNKNOWN_PATHS) {
        for method in METHODS {
            let allowed = allowed_for(method, target);
            let response = exchange(&mut connection, method, target);
            let context = format!("{caller}: {method} {target}: {response:?}");
            let Some((status, error)) = refusal(caller, allowed) else {
                let status = status_if_permitted(method, target);
                assert_eq!(response.status, status, "{context}");
                continue;
            };
            assert_eq!(response.status, status, "{context}");
            let challenge = (status == 401).then_some("Bearer");
            assert_eq!(response.header("www-authenticate"), challenge, "{context}");
            if method != "HEAD" {
                assert_eq!(response.json()["error"], error, "{context}");
                assert!(response.json()["detail"].is_string(), "{context}");
            }
        }
    }
}

fn as_peer(replica: &Replica, secret: &str) -> Endpoint {
    let file = FileSource::new("secret", Path::new("")).with_text(secret);
    let secrets = SecretList::parse(&file, false).unwrap();
    let config = secrets.presented().unwrap().client_config(Purpose::Calls);
    Endpoint::from(replica.client_address()).with_tls((*config).clone())
}

fn walk_as_every_caller(nodes: usize, settings: &[(&str, &str)]) {
    let credentials = Credentials::new();
    let tokens = TOKENS.map(|(name, grants)| (name, credentials.add_token(name, grants)));
    let cluster = Cluster::with_settings(nodes, &[&credentials.settings(), settings].concat());
    let all = || cluster[0].endpoint();
    let unknown = format!("causet_{}", "0".repeat(64));
    let mut callers = vec![
        ("all", all()),
        ("anonymous", all().without_token()),
        ("unknown", all().with_token(&unknown)),
        ("plain", all().without_tls().without_token()),
        ("plain with a token", all().without_tls()),
        ("peer", as_peer(&cluster[0], &credentials.secret)),
    ];
    callers.extend(tokens.map(|(name, token)| (name, all().with_token(&token))));
    for (caller, endpoint) in callers {
        walk(caller, &endpoint);
    }
}

/// Guards against a forgotten route that is open, and against a client that reaches the routes for
/// peers.
#[test]
fn every_route_serves_only_its_callers() {
    walk_as_every_caller(1, &[]);
}

/// Guards against the same mistakes in a cluster with shards.
#[test]
fn every_route_serves_only_its_callers_in_a_sharded_cluster() {
    walk_as_every_caller(4, &[("shard-count", "2")]);
}
