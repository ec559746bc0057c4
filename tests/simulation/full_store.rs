//! A full store takes the writes that need no more room, and new deadlines.

use actix_web::test::TestRequest;
use serde_json::{Value, json};

use crate::cluster::{Cluster, run};

async fn status(cluster: &Cluster, at: usize, key: &str, body: &Value) -> u16 {
    let request = if body.get("value").is_some() {
        TestRequest::put()
    } else {
        TestRequest::patch()
    };
    cluster
        .send(at, request.uri(&format!("/kvs/{key}")).set_json(body))
        .await
        .0
}

#[test]
fn a_write_is_refused_only_if_its_key_would_grow() {
    run(async {
        let mut cluster = Cluster::unstarted(2, 1);
        for at in 0..2 {
            cluster.settings[at].limits.store_max_bytes = 50_000;
            cluster.start_next();
        }
        tokio::time::sleep(std::time::Duration::from_secs(5)).await;
        let text = |bytes| json!({"value": "x".repeat(bytes), "ttl": 60});
        let repeated = [
            ("login", json!({"expire": 60})),
            (
                "login",
                json!({"fields": {"seen": 1}, "if-exists": true, "expire": 60}),
            ),
            ("counter", json!({"increment": 1})),
            ("counter", json!({"increment": 1, "id": "a"})),
            ("set", json!({"add": ["a", "c"]})),
            ("page", text(100)),
            ("set", json!({"remove": ["a"]})),
        ];
        let login = ("login", json!({"value": {"user": 1}, "ttl": 60}));
        let filler = ("filler", text(60_000));
        for (key, body) in [&login].into_iter().chain(&repeated).chain([&filler]) {
            assert!(status(&cluster, 0, key, body).await < 300, "{key}");
        }
        for (key, body) in &repeated {
            assert_eq!(status(&cluster, 0, key, body).await, 200, "{body}");
        }
        for (key, body) in [
            ("new", text(0)),
            ("page", text(200)),
            ("login", json!({"fields": {"seen": "much later"}})),
            ("login", json!({"fields": {"cart": 1}})),
            ("counter", json!({"increment": 1, "id": "b"})),
            ("set", json!({"add": ["a", "b"]})),
        ] {
            assert_eq!(status(&cluster, 0, key, &body).await, 507, "{key}: {body}");
        }
        assert_eq!(
            status(&cluster, 0, "page", &json!({"expire": 60})).await,
            200
        );
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        assert_eq!(status(&cluster, 1, "login", &repeated[0].1).await, 200);
        assert_eq!(status(&cluster, 1, "filler", &text(1)).await, 200);
        assert_eq!(status(&cluster, 1, "new", &text(0)).await, 201);
    });
}
