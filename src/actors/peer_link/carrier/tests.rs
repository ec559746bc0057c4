//! Tests of moves between two carriers, over connections in memory.

use std::task::Waker;

use futures::FutureExt;
use tokio::io::{AsyncReadExt, BufWriter, DuplexStream, duplex};

use super::*;
use crate::core::wire::link::CONFIRMATION;

/// Like TLS, it sends nothing until it is flushed.
type Buffered = BufWriter<DuplexStream>;

impl LinkStream for Buffered {
    fn reset(self: Box<Self>) {}
}

fn connection(capacity: usize) -> [Box<Buffered>; 2] {
    let (near, far) = duplex(capacity);
    [near, far].map(|end| Box::new(BufWriter::new(end)))
}

fn send(carrier: &mut Carrier, bytes: &[u8]) {
    let context = &mut Context::from_waker(Waker::noop());
    let written = carrier.poll_write(context, bytes);
    assert!(matches!(written, Poll::Ready(Ok(count)) if count == bytes.len()));
    carrier.flush(context).unwrap();
}

/// Returns the bytes that are available, with `$` for the end of the session.
fn receive(carrier: &mut Carrier) -> io::Result<String> {
    let (context, mut text) = (&mut Context::from_waker(Waker::noop()), String::new());
    while !text.ends_with('$') {
        let mut byte = [b'$'];
        let read = carrier.poll_read(context, &mut ReadBuf::new(&mut byte))?;
        if read.is_pending() {
            break;
        }
        text.push(byte[0].into());
    }
    carrier.flush(context)?;
    Ok(text)
}

fn first_byte(stream: &mut Buffered) -> u8 {
    stream.read_u8().now_or_never().unwrap().unwrap()
}

/// Returns the dialling and the accepting end of a session whose connection holds four bytes.
fn session() -> (Carrier, Carrier) {
    let [near, mut far] = connection(4);
    let mut dialling = Carrier::new(near, true);
    send(&mut dialling, &[CONFIRMATION]);
    assert_eq!(first_byte(&mut far), CONFIRMATION);
    (dialling, Carrier::new(far, false))
}

#[test]
fn bytes_on_the_old_connection_arrive_before_those_on_the_new_one() {
    let (mut dialling, mut accepting) = session();
    for _ in 0..2 {
        let [near, mut far] = connection(100);
        send(&mut dialling, b"abcdef");
        dialling.move_to(near);
        send(&mut dialling, b"gh");
        send(&mut accepting, b"123456");
        assert_eq!(first_byte(&mut far), CONTINUATION);
        accepting.move_to(far);
        send(&mut accepting, b"78");
        assert!(!dialling.can_move(true) && !accepting.can_move(false));
        let mut received = [String::new(), String::new()];
        for _ in 0..3 {
            received[0] += &receive(&mut accepting).unwrap();
            received[1] += &receive(&mut dialling).unwrap();
        }
        assert_eq!(received, ["abcdefgh", "12345678"]);
        assert!(dialling.can_move(true) && accepting.can_move(false));
    }
}

#[test]
fn the_end_of_the_old_connection_may_overtake_the_start_of_the_new_one() {
    let ((mut dialling, accepting), [near, far]) = (session(), connection(100));
    dialling.move_to(near);
    drop(accepting);
    assert_eq!(receive(&mut dialling).unwrap(), "");
    let mut far = Carrier::new(far, false);
    send(&mut far, b"\0\0\0\0\0\0\0\0a");
    assert_eq!(receive(&mut dialling).unwrap(), "a");
}

#[test]
fn the_session_ends_if_the_old_connection_does_not_match_the_peers_number() {
    for (total, expected) in [(1_u64, None), (3, Some("$"))] {
        let ((mut dialling, mut accepting), [near, far]) = (session(), connection(100));
        send(&mut accepting, b"ab");
        assert_eq!(receive(&mut dialling).unwrap(), "ab");
        drop(accepting);
        dialling.move_to(near);
        let mut far = Carrier::new(far, false);
        send(&mut far, &[&total.to_be_bytes()[..], b"d"].concat());
        assert_eq!(receive(&mut dialling).ok().as_deref(), expected);
    }
}
