//! Tests of the client against mock servers on loopback.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;

/// Starts a server that reads one request, writes `response` and closes the connection.
async fn serve_once(response: impl Into<String>) -> Endpoint {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let node = listener.local_addr().unwrap().into();
    let response = response.into();
    actix_rt::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut request = [0; 1_024];
        assert!(stream.read(&mut request).await.unwrap() > 0);
        stream.write_all(response.as_bytes()).await.unwrap();
    });
    node
}

/// Returns a 200 response whose body is sent in chunks of one byte.
fn chunked(body: &str) -> String {
    let chunks: Vec<String> = body.chars().map(|c| format!("1\r\n{c}\r\n")).collect();
    let head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
    format!("{head}{}0\r\n\r\n", chunks.concat())
}

#[actix_rt::test]
async fn the_status_and_the_body_are_read() {
    let node = serve_once("HTTP/1.1 503 Service Unavailable\r\ncontent-length: 2\r\n\r\n{}").await;
    let response = AdminClient::new().get(&node, "/").await.unwrap();
    assert_eq!((response.status, response.body.as_str()), (503, "{}"));
}

#[actix_rt::test]
async fn a_chunked_body_is_decoded() {
    let node = serve_once(chunked(r#"{"view":["10.0.0.1:1"]}"#)).await;
    let view = AdminClient::new().view(&node).await.unwrap();
    assert_eq!(view, ["10.0.0.1:1".parse().unwrap()]);
}

#[actix_rt::test]
async fn a_response_that_is_not_http_is_an_error() {
    for text in [
        "",
        "SSH-2.0-x\r\n\r\n",
        "HTTP/1.1\r\n\r\n",
        "HTTP/1.1 OK\r\n\r\n",
        "HTTP/1.1 200 OK\r\n",
    ] {
        let node = serve_once(text).await;
        let result = AdminClient::new().get(&node, "/").await;
        let is_refused = matches!(result, Err(AdminError::NoResponse { .. }));
        assert!(is_refused, "{text:?}: {result:?}");
    }
}

/// If a request may have reached the replica, the client must not report it as unsent. Otherwise
/// the `verify` command could record a write as never applied, although other clients have read its
/// value.
#[actix_rt::test]
async fn a_request_may_have_taken_effect_if_the_replica_closes_without_a_response() {
    let node = serve_once("").await;
    let client = AdminClient::pooled(DEFAULT_TIMEOUT, &Credentials::default());
    let request = KeyRequest::new(Method::GET, "k");
    let error = client.send_key_request(&node, &request).await.unwrap_err();
    assert!(error.may_have_taken_effect(), "{error}");
}

#[actix_rt::test]
async fn a_pooled_connection_is_reused_until_the_replica_closes_it() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let node = listener.local_addr().unwrap().into();
    actix_rt::spawn(async move {
        for headers in [&["", "connection: close\r\n"][..], &[""]] {
            let (mut stream, _) = listener.accept().await.unwrap();
            for header in headers {
                assert!(stream.read(&mut [0; 1_024]).await.unwrap() > 0);
                let response = format!("HTTP/1.1 200 OK\r\n{header}content-length: 2\r\n\r\n{{}}");
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        }
    });
    let client = AdminClient::pooled(DEFAULT_TIMEOUT, &Credentials::default());
    for _ in 0..3 {
        assert_eq!(client.get(&node, "/").await.unwrap().body, "{}");
    }
}

#[actix_rt::test]
async fn an_export_is_complete_only_with_a_trailer_that_counts_its_lines() {
    for (trailer, is_complete) in [
        ("{\"end\":2}\n", true),
        ("{\"end\":3}\n", false),
        ("{\"en", false),
    ] {
        let node = serve_once(chunked(&format!("1\n2\n{trailer}"))).await;
        let (_, mut stream) = AdminClient::new().export(&node).await.unwrap();
        let mut received = Vec::new();
        let end = loop {
            match stream.next_batch().await {
                Ok(Some(batch)) => received.extend(batch.bytes),
                end => break end,
            }
        };
        assert_eq!(received, b"1\n2\n", "{trailer}");
        assert_eq!(end.is_ok(), is_complete, "{trailer}");
    }
}

/// Starts a server that reads one request, writes `start`, and then freezes. Time is virtual from
/// then on.
async fn freeze_after(start: &'static str) -> Endpoint {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let node = listener.local_addr().unwrap().into();
    actix_rt::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        assert!(stream.read(&mut [0; 1_024]).await.unwrap() > 0);
        stream.write_all(start.as_bytes()).await.unwrap();
        tokio::time::pause();
        std::future::pending::<()>().await;
    });
    node
}

#[track_caller]
fn assert_stalled<T>(result: Result<T, impl ToString>) {
    let error = result.err().unwrap().to_string();
    assert!(error.ends_with("within 35s"), "{error}");
}

#[actix_rt::test]
async fn an_export_fails_if_the_replica_freezes_before_it() {
    let node = freeze_after("").await;
    assert_stalled(AdminClient::new().export(&node).await);
}

#[actix_rt::test]
async fn an_export_fails_if_the_replica_freezes_during_it() {
    let start = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\n1\n2\n\r\n";
    let node = freeze_after(start).await;
    let (_, mut stream) = AdminClient::new().export(&node).await.unwrap();
    assert_eq!(stream.next_batch().await.unwrap().unwrap().bytes, b"1\n");
    assert_stalled(stream.next_batch().await);
}

#[actix_rt::test]
async fn a_request_without_a_timeout_fails_if_the_replica_freezes() {
    let node = freeze_after("HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{").await;
    let client = AdminClient::pooled(DEFAULT_TIMEOUT, &Credentials::default()).without_timeout();
    let request = KeyRequest::new(Method::PUT, "k");
    assert_stalled(client.send_key_request(&node, &request).await);
}

#[actix_rt::test]
async fn a_reshard_fails_if_the_replica_freezes() {
    let node = freeze_after("").await;
    assert_stalled(AdminClient::new().reshard(&node, 2).await);
}
