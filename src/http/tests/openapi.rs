//! Holds `openapi.json` against the code, so that the two cannot drift apart.
//!
//! The document is edited by hand. These tests compare it with the route table, the request
//! metrics, the rules for access and the errors. `tests/system/openapi/` compares it with the
//! responses of a running cluster.

mod access;
mod errors;

use std::collections::BTreeSet;
use std::sync::LazyLock;

use actix_web::http::Method;
use serde_json::Value;

use crate::http::route::Route;
use crate::http::series::RESPONSES;

static DOCUMENT: LazyLock<Value> =
    LazyLock::new(|| serde_json::from_str(include_str!("../openapi.json")).unwrap());

/// Returns the routes that the document must describe, once for each of their methods.
fn public_routes() -> impl Iterator<Item = (Route, &'static Method)> {
    let is_public = |it: &Route| *it == Route::Digest || !it.pattern().starts_with("/internal/");
    let routes = Route::ALL.into_iter().filter(is_public);
    routes.flat_map(|route| route.methods().iter().map(move |method| (route, method)))
}

/// Returns the description of a route's method, or `null` if there is none.
fn operation(route: Route, method: &Method) -> &'static Value {
    &DOCUMENT["paths"][route.pattern()][method.as_str().to_lowercase()]
}

/// Follows `value` if it is a reference.
fn resolve(value: &'static Value) -> &'static Value {
    let Some(reference) = value["$ref"].as_str() else {
        return value;
    };
    let target = DOCUMENT.pointer(reference.trim_start_matches('#'));
    target.unwrap_or_else(|| panic!("{reference} does not exist"))
}

/// Returns the fields of an object. Any other value has none.
fn fields(value: &'static Value) -> impl Iterator<Item = (&'static str, &'static Value)> {
    let fields = value.as_object().into_iter().flatten();
    fields.map(|(name, value)| (name.as_str(), value))
}

fn names(value: &'static Value) -> BTreeSet<&'static str> {
    fields(value).map(|(name, _)| name).collect()
}

/// Returns the targets of all references within `value`.
fn references(value: &Value) -> Vec<&str> {
    match value {
        Value::Object(fields) => {
            let inner = fields.values().flat_map(references);
            inner.chain(value["$ref"].as_str()).collect()
        }
        Value::Array(items) => items.iter().flat_map(references).collect(),
        _ => Vec::new(),
    }
}

#[test]
fn the_version_is_that_of_the_package() {
    assert_eq!(DOCUMENT["info"]["version"], env!("CARGO_PKG_VERSION"));
}

#[test]
fn the_operations_are_exactly_the_public_routes() {
    let served = public_routes().map(|(route, method)| format!("{method} {}", route.pattern()));
    let described = fields(&DOCUMENT["paths"]).flat_map(|(path, item)| {
        let methods = names(item).into_iter().filter(|it| *it != "parameters");
        methods.map(move |method| format!("{} {path}", method.to_uppercase()))
    });
    assert_eq!(
        described.collect::<BTreeSet<_>>(),
        served.collect::<BTreeSet<_>>()
    );
}

#[test]
fn every_operation_has_an_id_of_its_own() {
    let mut ids = BTreeSet::new();
    for (route, method) in public_routes() {
        let id = operation(route, method)["operationId"].as_str();
        assert!(id.is_some_and(|id| ids.insert(id)), "{method} {route:?}");
    }
}

#[test]
fn head_has_the_parameters_of_get() {
    for (route, head) in public_routes().filter(|(_, method)| *method == Method::HEAD) {
        let parameters = |method| &operation(route, method)["parameters"];
        assert_eq!(parameters(head), parameters(&Method::GET), "{route:?}");
    }
}

#[test]
fn the_statuses_are_those_of_the_request_metrics() {
    for (route, method) in public_routes().filter(|(_, method)| *method != Method::HEAD) {
        let operation = operation(route, method);
        let rows = RESPONSES.iter();
        let rows = rows.filter(|row| row.0 == route.label() && row.1 == method.as_str());
        let mut expected: BTreeSet<&str> = rows.flat_map(|row| row.2.split(' ')).collect();
        // A node that is loading its data responds with 503, and has no metrics yet.
        if route != Route::Health {
            expected.insert("503");
        }
        // Unless the request accepts HTML, the metrics count it for an unknown path.
        if route == Route::Console {
            expected.extend(["401", "404"]);
        }
        // The metrics leave these out for the small bodies of operators.
        if operation.get("requestBody").is_some() {
            expected.extend(["408", "413", "415"]);
        }
        let described = names(&operation["responses"]);
        assert_eq!(described, expected, "{method} {}", route.pattern());
    }
}

#[test]
fn the_components_are_exactly_those_that_are_referenced() {
    let kinds = fields(&DOCUMENT["components"]).filter(|(kind, _)| *kind != "securitySchemes");
    let defined = kinds.flat_map(|(kind, components)| {
        fields(components).map(move |(name, _)| format!("#/components/{kind}/{name}"))
    });
    let referenced = references(&DOCUMENT).into_iter();
    let referenced = referenced.chain([errors::METHOD_NOT_ALLOWED]);
    assert_eq!(
        defined.collect::<BTreeSet<_>>(),
        referenced.map(str::to_owned).collect::<BTreeSet<_>>()
    );
}
