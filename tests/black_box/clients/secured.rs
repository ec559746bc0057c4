//! The libraries against real nodes that have a secret, a certificate and tokens.

use serde_json::{Value, json};

use super::cases::drivers;
use crate::support::client_cases::Mode;
use crate::support::credentials::Credentials;
use crate::support::{Cluster, Replica};

fn script(credentials: &Credentials, node: &str, calls: &Value) -> Value {
    json!({
        "nodes": [node],
        "deadline": 60,
        "access_token": null,
        "files": {"token": credentials.token_file(), "ca": credentials.ca_file},
        "tokens": [],
        "calls": calls,
    })
}

#[test]
fn the_libraries_work_with_secured_nodes_and_name_a_wrong_scheme() {
    let credentials = Credentials::new();
    let cluster = Cluster::with_settings(2, &credentials.settings());
    let plain = Replica::start();
    let port = cluster[0].address().port();
    let large = "x".repeat(1 << 20);
    let calls = json!([
        ["put_if_absent", "a", large],
        ["get", "a"],
        ["list", "a"],
        ["delete", "a"]
    ]);
    let scripts = [
        (format!("https://localhost:{port}"), calls),
        (
            format!("http://localhost:{port}"),
            json!([["put", "b", large]]),
        ),
        (
            format!("https://{}", plain.address()),
            json!([["put", "b", 1]]),
        ),
    ];
    let scripts = scripts.map(|(node, calls)| script(&credentials, &node, &calls));
    for driver in drivers() {
        let outcomes = (driver.run)(Mode::Patient, &scripts);
        let errors: Vec<_> = outcomes[0]
            .iter()
            .filter_map(|it| it.get("error"))
            .collect();
        assert!(errors.is_empty(), "{errors:?}");
        let results = outcomes[0].iter().map(|outcome| &outcome["result"]);
        assert!(results.eq(&[
            json!(null),
            json!(large),
            json!([["a", large]]),
            json!(true)
        ]));
        for (outcome, kind, text) in [
            (&outcomes[1][0], "denied", "403 HTTPS is required"),
            (&outcomes[2][0], "tls", "use http://"),
        ] {
            assert!(outcome["error"].to_string().contains(text), "{outcome}");
            assert!(
                outcome["kind"] == kind && outcome["write"] == "no",
                "{outcome}"
            );
        }
    }
}
