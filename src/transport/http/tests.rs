//! Tests of calls against scripted servers on the loopback interface.

use std::io::{Read, Write};
use std::net::SocketAddr;

use socket2::{Domain, Type};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::*;

#[test]
fn no_call_is_lost_on_a_connection_that_the_peer_has_closed_while_it_was_idle() {
    const ANSWER: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
    actix_rt::System::new().block_on(async {
        let peer = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let to = Address::try_from(peer.local_addr().unwrap()).unwrap();
        let answers_once = move || {
            let (mut stream, _) = peer.accept().unwrap();
            assert!(stream.read(&mut [0; 1_024]).unwrap() > 0);
            stream.write_all(ANSWER).unwrap();
            (peer, stream)
        };
        let transport = HttpTransport::new(Dialer::default(), 10);
        let call = || {
            transport.call(
                to,
                Call::Forward,
                Bytes::new(),
                Duration::from_secs(30).into(),
            )
        };
        let first = std::thread::spawn(answers_once);
        assert_eq!(call().await.unwrap(), "ok");
        let (peer, stream) = first.join().unwrap();
        // No other task of this thread runs before the next call.
        drop(stream);
        let second = std::thread::spawn(move || {
            let (mut stream, _) = peer.accept().unwrap();
            assert!(stream.read(&mut [0; 1_024]).unwrap() > 0);
            stream.write_all(ANSWER).unwrap();
        });
        assert_eq!(call().await.unwrap(), "ok");
        second.join().unwrap();
    });
}

/// Otherwise a write forwarded to a vanished host would fail, though another owner could take it.
#[test]
fn a_peer_to_whom_no_connection_can_be_made_has_not_acted_on_the_call() {
    actix_rt::System::new().block_on(async {
        // Nobody accepts, so once the queue is full nobody gets through.
        let peer = socket2::Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        let any: SocketAddr = "127.0.0.1:0".parse().unwrap();
        peer.bind(&any.into()).unwrap();
        peer.listen(0).unwrap();
        let to = peer.local_addr().unwrap().as_socket().unwrap();
        let mut queue = Vec::new();
        let patience = Duration::from_millis(50);
        while let Ok(connected) = timeout(patience, TcpStream::connect(to)).await {
            queue.push(connected.unwrap());
        }
        let transport =
            HttpTransport::new(Dialer::default(), 1).with_connect_timeout(move |_| patience);
        let (to, limit) = (Address::try_from(to).unwrap(), Duration::from_secs(30));
        let call = transport.call(to, Call::Forward, Bytes::from_static(b"a"), limit.into());
        let error = call.await.unwrap_err();
        assert!(!error.may_have_acted(), "{error}");
    });
}

/// Otherwise the node would forward the same write to a second owner.
#[test]
fn a_peer_that_hangs_up_without_an_answer_may_have_acted_on_the_call() {
    actix_rt::System::new().block_on(async {
        let peer = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let to = Address::try_from(peer.local_addr().unwrap()).unwrap();
        let hangs_up = async {
            let (mut stream, _) = peer.accept().await.unwrap();
            let mut request = [0; 1_024];
            assert!(stream.read(&mut request).await.unwrap() > 0);
        };
        let transport = HttpTransport::new(Dialer::default(), 1);
        let limit = Duration::from_secs(30);
        let call = transport.call(to, Call::Forward, Bytes::from_static(b"a"), limit.into());
        let (answer, ()) = futures::join!(call, hangs_up);
        let error = answer.unwrap_err();
        assert!(error.may_have_acted(), "{error}");
    });
}

const TIMEOUT: Duration = Duration::from_secs(2);

async fn listening() -> (TcpListener, Address) {
    let peer = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = Address::try_from(peer.local_addr().unwrap()).unwrap();
    (peer, address)
}

/// Reads a request without a body, and sends `response`.
async fn respond(stream: &mut TcpStream, response: &str) {
    assert!(stream.read(&mut [0; 1_024]).await.unwrap() > 0);
    stream.write_all(response.as_bytes()).await.unwrap();
}

fn ok(body: &str) -> String {
    format!(
        "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}

#[actix_rt::test]
async fn a_response_that_keeps_arriving_may_take_longer_than_the_timeout() {
    let (peer, to) = listening().await;
    let trickle = async {
        let (mut stream, _) = peer.accept().await.unwrap();
        respond(
            &mut stream,
            "HTTP/1.1 200 OK\r\ncontent-length: 30000\r\n\r\n",
        )
        .await;
        for _ in 0..30 {
            sleep(TIMEOUT / 20).await;
            stream.write_all(&[0; 1_000]).await.unwrap();
        }
    };
    let transport = HttpTransport::new(Dialer::default(), 30_000);
    assert_eq!(transport.last_response_bytes(to), None);
    let start = Instant::now();
    let call = transport.call(to, Call::Forward, Bytes::new(), TIMEOUT.into());
    assert_eq!(futures::join!(call, trickle).0.unwrap().len(), 30_000);
    assert!(transport.last_response_bytes(to) > Some(start + TIMEOUT));
}

#[actix_rt::test]
async fn a_request_that_keeps_leaving_may_take_longer_than_the_timeout() {
    let (peer, to) = listening().await;
    let mut body = vec![0; 750_000];
    body.push(b'$');
    let read_at_two_megabits = async {
        let (mut stream, _) = peer.accept().await.unwrap();
        let mut piece = Vec::with_capacity(25_000);
        while piece.last() != Some(&b'$') {
            piece.clear();
            let length = stream.read_buf(&mut piece).await.unwrap();
            assert!(length > 0, "the caller has given up");
            sleep(Duration::from_micros(4 * length as u64)).await;
        }
        stream.write_all(ok("ok").as_bytes()).await.unwrap();
    };
    let transport = HttpTransport::new(Dialer::default(), 2);
    let call = transport.call(to, Call::Forward, body.into(), TIMEOUT.into());
    assert_eq!(futures::join!(call, read_at_two_megabits).0.unwrap(), "ok");
}

#[actix_rt::test]
async fn a_call_to_a_silent_peer_times_out() {
    let (_peer, to) = listening().await;
    let (transport, timeout) = (HttpTransport::new(Dialer::default(), 1), TIMEOUT / 20);
    let call = transport.call(to, Call::Forward, Bytes::new(), timeout.into());
    assert_eq!(call.await, Err(CallError::TimedOut(timeout)));
}

#[actix_rt::test]
async fn a_response_beyond_the_size_limit_is_an_error() {
    let (peer, to) = listening().await;
    let serve = async { respond(&mut peer.accept().await.unwrap().0, &ok("abc")).await };
    let transport = HttpTransport::new(Dialer::default(), 2);
    let call = transport.call(to, Call::Forward, Bytes::new(), (TIMEOUT * 15).into());
    let (result, ()) = futures::join!(call, serve);
    assert!(matches!(result, Err(CallError::BrokenOff(_))), "{result:?}");
}

#[actix_rt::test]
async fn a_connection_is_reused_until_any_transport_of_the_process_disconnects() {
    let (peer, to) = listening().await;
    let serve = async {
        let (mut first, _) = peer.accept().await.unwrap();
        respond(&mut first, &ok("1")).await;
        respond(&mut first, &ok("1")).await;
        respond(&mut peer.accept().await.unwrap().0, &ok("2")).await;
    };
    let dialer = Dialer::default();
    let [worker, actors] = [dialer.clone(), dialer].map(|it| HttpTransport::new(it, 1));
    let calls = async {
        let call = || worker.call(to, Call::Forward, Bytes::new(), (TIMEOUT * 15).into());
        assert_eq!(call().await.unwrap(), "1");
        assert_eq!(call().await.unwrap(), "1");
        assert_eq!(actors.last_response_bytes(to), None, "only small responses");
        actors.disconnect(to);
        assert_eq!(call().await.unwrap(), "2");
    };
    futures::join!(calls, serve);
}

#[actix_rt::test]
async fn only_the_health_response_of_a_node_identifies_one() {
    let transport = HttpTransport::new(Dialer::default(), 1);
    for (response, is_node) in [
        (ok(r#"{"status":"up"}"#), true),
        (ok("up"), false),
        ("not HTTP\r\n".to_owned(), false),
    ] {
        let (peer, to) = listening().await;
        let serve = async { respond(&mut peer.accept().await.unwrap().0, &response).await };
        assert_eq!(
            futures::join!(transport.is_causet_node(to), serve).0,
            is_node
        );
    }
}

#[test]
fn a_call_beyond_the_pooled_slots_closes_its_connection_and_one_beyond_all_is_not_sent() {
    actix_rt::System::new().block_on(async {
        let peer = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let to = Address::try_from(peer.local_addr().unwrap()).unwrap();
        // A single slot is a transient one.
        let transport = HttpTransport::new(Dialer::default(), 10)
            .with_slots(CallSlots::new(1))
            .with_connect_timeout(|_| Duration::from_secs(1));
        let call = || {
            transport.call(
                to,
                Call::Forward,
                Bytes::new(),
                Duration::from_secs(30).into(),
            )
        };
        let serve = async {
            let (mut stream, _) = peer.accept().await.unwrap();
            assert!(stream.read(&mut [0; 1_024]).await.unwrap() > 0);
            assert!(matches!(call().await, Err(CallError::Unreachable(_))));
            let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
            stream.write_all(answer).await.unwrap();
            stream.read_to_end(&mut Vec::new()).await.unwrap();
        };
        let both = async { tokio::join!(call(), serve).0 };
        let answer = timeout(Duration::from_secs(30), both).await.unwrap();
        assert_eq!(answer.unwrap(), "ok");
    });
}
