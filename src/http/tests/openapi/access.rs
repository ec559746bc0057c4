//! Compares each operation's `security` with the decisions of [`authorize`].

use actix_web::http::header::AUTHORIZATION;
use actix_web::test::TestRequest;
use serde_json::{Value, json};

use super::{operation, public_routes};
use crate::http::access::authorize;
use crate::http::route::Route;
use crate::security::Security;
use crate::security::file::FileSource;
use crate::security::reload::Reloaded;
use crate::security::tokens::{self, Grant, Tokens};

/// True if a plain HTTP request with this token may use `route`.
fn is_served(route: Route, token: Option<&str>, security: &Security) -> bool {
    let mut request = TestRequest::default();
    if let Some(token) = token {
        request = request.insert_header((AUTHORIZATION, format!("Bearer {token}")));
    }
    authorize(Some(route), &request.to_http_request(), security).is_ok()
}

/// True if the description of `operation` admits a client with the `grants` of these names.
fn admits(operation: &Value, grants: &[&str]) -> bool {
    let choices = operation["security"].as_array().unwrap();
    let has = |grant: &&str| choices.contains(&json!({ "token": [grant] }));
    choices.is_empty() || choices.contains(&json!({})) || grants.iter().any(has)
}

#[test]
fn every_operation_names_the_grant_that_it_needs() {
    let directory = tempfile::tempdir().unwrap();
    let file = FileSource::new("--tokens-file", &directory.path().join("tokens"));
    let add = |name, grant| Some(tokens::add(&file, name, [grant].into_iter().collect()).unwrap());
    let clients: [(Option<String>, &[&str]); 5] = [
        (None, &[]),
        (add("reader", Grant::ReadAll), &["read"]),
        (add("writer", Grant::WriteAll), &["write"]),
        (add("monitor", Grant::Monitor), &["monitor"]),
        (add("admin", Grant::Admin), &["admin", "monitor"]),
    ];
    let tokens = Tokens::parse(&file.read().unwrap()).unwrap();
    let security = Security {
        tokens: Some(Reloaded::fixed(tokens)),
        ..Security::default()
    };
    for (route, method) in public_routes() {
        for (token, grants) in &clients {
            assert_eq!(
                admits(operation(route, method), grants),
                is_served(route, token.as_deref(), &security),
                "{method} {route:?} with {grants:?}"
            );
        }
    }
}

#[test]
fn the_operations_that_need_https_describe_its_refusal() {
    let security = Security {
        requires_tls: true,
        ..Security::default()
    };
    for (route, method) in public_routes().filter(|(_, method)| *method != "HEAD") {
        let has_refusal = operation(route, method)["responses"].get("403").is_some();
        assert_eq!(has_refusal, !is_served(route, None, &security), "{route:?}");
    }
}
