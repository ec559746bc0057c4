//! Web servers behind a proxy that caches their pages.

use super::servers::{Middleware, Policy, Server, Visitor};
use crate::rigs::nginx::Nginx;
use crate::support::files::temp_dir;
use crate::support::{Cluster, Request, http, ports, secured_mode};

const PUBLIC: &str = "cache=public,max-age=600";

/// Returns nginx with `proxy_cache` for the path `/N/…`, in front of the server with this index.
fn caching_proxy(cluster: &Cluster, servers: &[Server]) -> Option<Nginx> {
    let mut endpoint = cluster[0].endpoint();
    endpoint.address = ports::loopback(ports::take());
    let locations = servers
        .iter()
        .enumerate()
        .map(|(index, server)| format!("location /{index}/ {{ proxy_pass {}/; }}", server.url()));
    let directives = format!(
        "proxy_cache_path pages keys_zone=pages:1m;
        server {{
            listen {};
            proxy_cache pages;
            add_header X-Cache $upstream_cache_status;
            {}
        }}",
        endpoint.address,
        locations.collect::<String>()
    );
    Nginx::serving(endpoint, &directives, temp_dir())
}

#[test]
fn a_page_for_a_shared_cache_has_no_cookie_and_one_that_has_written_becomes_private() {
    secured_mode::without_security();
    let mut cluster = Cluster::start(2);
    // No write becomes stable now, so every read is worth a cookie.
    cluster[1].kill();
    cluster[0].create("news", "1");
    let Some(servers) = Server::start(&Middleware::ALL, &cluster[0], Policy::Default) else {
        return;
    };
    let Some(proxy) = caching_proxy(&cluster, &servers) else {
        return;
    };
    let pages = (0..servers.len()).map(|index| format!("/{index}/get?key=news&{PUBLIC}"));
    for page in pages.chain(["/1/cached?key=news".to_owned()]) {
        let responses = (0..20).map(|_| proxy.endpoint.fetch(&page).expect_status(200));
        let responses: Vec<_> = responses.collect();
        assert!(
            responses.iter().all(|it| it.header("set-cookie").is_none()),
            "{page}"
        );
        let hits = responses
            .iter()
            .filter(|it| it.header("x-cache") == Some("HIT"));
        assert_eq!(hits.count(), 19, "{page}");
    }
    for server in &servers {
        let mut reader = Visitor::default();
        reader.call(server, "GET", "/get?key=news");
        assert_eq!(reader.cookies.len(), 1);
        let write = Request::new("POST", &format!("/put?key=a&value=1&{PUBLIC}"));
        let response = http::request(server.address, &write).unwrap();
        assert_eq!(
            response.header("cache-control"),
            Some("private, max-age=600")
        );
        assert!(response.header("set-cookie").is_some());
    }
}
