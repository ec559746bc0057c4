//! The peer's end of a link's connection, which a test drives frame by frame.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use causet::core::id::timestamp::Timestamp;
use causet::core::link::session::Announcement;
use causet::core::membership::cluster::{ClusterState, NodeIdentity};
use causet::core::sharding::map::ShardMap;
use causet::core::wire::Heartbeat;
use causet::core::wire::envelope::EnvelopeIdentity;
use causet::core::wire::link::{ClusterTable, Frame, FrameDecoder, HeartbeatFrame, Hello};
use causet::transport::LinkStream;
use causet::transport::handshake::OfferedLink;
use futures::FutureExt;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf};

use crate::builders::{address, member, report};

/// The end of the connection that the tested node holds.
#[derive(Debug)]
struct LocalEnd(DuplexStream, Arc<Flags>);

/// The state that the test shares with the node's end.
#[derive(Debug, Default)]
struct Flags {
    was_reset: AtomicBool,
    is_outdated: AtomicBool,
}

impl LinkStream for LocalEnd {
    fn reset(self: Box<Self>) {
        self.1.was_reset.store(true, Ordering::Relaxed);
    }

    fn is_outdated(&self) -> bool {
        self.1.is_outdated.load(Ordering::Relaxed)
    }
}

impl AsyncRead for LocalEnd {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for LocalEnd {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// The end of the connection that the test holds.
#[derive(Debug)]
pub(crate) struct RemoteEnd {
    stream: DuplexStream,
    decoder: FrameDecoder,
    is_closed: bool,
    flags: Arc<Flags>,
}

/// Returns the two ends of a new connection.
pub(crate) fn connection() -> (Box<dyn LinkStream>, RemoteEnd) {
    let (local, stream) = tokio::io::duplex(1 << 20);
    let remote = RemoteEnd {
        stream,
        decoder: FrameDecoder::default(),
        is_closed: false,
        flags: Arc::default(),
    };
    (Box::new(LocalEnd(local, remote.flags.clone())), remote)
}

/// Returns a connection that `from` has opened to node 1, whose hello node 1 has read.
pub(crate) async fn offer(from: NodeIdentity) -> (OfferedLink, RemoteEnd) {
    let (local, mut remote) = connection();
    remote.send_bytes(&hello(from).encode()).await;
    let own = EnvelopeIdentity::new(None, address(1));
    (OfferedLink::read(local, &own).await.unwrap(), remote)
}

/// Returns the hello that `from` sends to node 1.
pub(crate) fn hello(from: NodeIdentity) -> Hello {
    let own = EnvelopeIdentity::new(None, from.member.address());
    Hello::new(&own, from.generation, address(1))
}

/// Returns a heartbeat in a cluster of nodes 1 and 2. Tests tell heartbeats apart by `wall_ms`.
pub(crate) fn heartbeat(from: NodeIdentity, wall_ms: u64) -> Heartbeat {
    let members = [member(1), member(2)];
    let map = ShardMap::unsharded();
    Heartbeat {
        from,
        cluster: Arc::new(ClusterState::new(
            from.member,
            from.generation,
            &members,
            map,
        )),
        report: report(wall_ms),
        raw_wall_ms: wall_ms,
        merge_mark: Timestamp::ZERO,
        digest: None,
    }
}

pub(crate) fn announcement(heartbeat: &Heartbeat) -> Announcement {
    let table = ClusterTable::new(heartbeat.cluster.clone());
    Announcement {
        heartbeat: Arc::new(table.encode_heartbeat(heartbeat)),
        liveness: Arc::default(),
        stride: 1,
    }
}

impl RemoteEnd {
    /// Sends bytes. They are lost if the other end has closed.
    pub(crate) async fn send_bytes(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes).await;
    }

    pub(crate) async fn send(&mut self, frame: &Frame) {
        let mut bytes = Vec::new();
        frame.encode(&mut bytes);
        self.send_bytes(&bytes).await;
    }

    /// Sends a heartbeat, after its cluster state.
    pub(crate) async fn send_heartbeat(&mut self, heartbeat: &Heartbeat) {
        self.send_echoing_heartbeat(heartbeat, None).await;
    }

    /// Answers the latest heartbeat that has arrived, which gives the node a round-trip sample.
    pub(crate) async fn echo_heartbeat(&mut self, heartbeat: &Heartbeat) {
        let echo_us = self.take_frames().iter().rev().find_map(|it| match it {
            Frame::Heartbeat(frame) => Some(frame.sent_at_us),
            _ => None,
        });
        self.send_echoing_heartbeat(heartbeat, echo_us).await;
    }

    async fn send_echoing_heartbeat(&mut self, heartbeat: &Heartbeat, echo_us: Option<u64>) {
        let encoded = announcement(heartbeat).heartbeat;
        self.send(&Frame::Table(encoded.table.bytes().clone()))
            .await;
        let frame = HeartbeatFrame {
            sent_at_us: 0,
            echo_us,
            stride: 1,
            queued: None,
            progress: encoded.progress.clone(),
        };
        self.send(&Frame::Heartbeat(frame)).await;
    }

    pub(crate) async fn read_hello(&mut self) -> Hello {
        let mut head = [0; Hello::HEAD_BYTES];
        self.stream.read_exact(&mut head).await.unwrap();
        let mut fields = vec![0; Hello::fields_length(&head).unwrap()];
        self.stream.read_exact(&mut fields).await.unwrap();
        Hello::decode(&fields).unwrap()
    }

    pub(crate) async fn read_byte(&mut self) -> Option<u8> {
        self.stream.read_u8().await.ok()
    }

    /// Takes the frames that have arrived, without waiting.
    pub(crate) fn take_frames(&mut self) -> Vec<Frame> {
        self.read_available();
        std::iter::from_fn(|| self.decoder.next_frame().unwrap()).collect()
    }

    pub(crate) fn is_closed(&mut self) -> bool {
        self.read_available();
        self.is_closed
    }

    /// True if the other end has closed the connection and discarded its unsent bytes.
    pub(crate) fn was_reset(&self) -> bool {
        self.flags.was_reset.load(Ordering::Relaxed)
    }

    /// Acts as if the tested node's first secret had changed.
    pub(crate) fn outdate(&self) {
        self.flags.is_outdated.store(true, Ordering::Relaxed);
    }

    fn read_available(&mut self) {
        let mut buffer = [0; 4_096];
        while !self.is_closed
            && let Some(count) = self.stream.read(&mut buffer).now_or_never()
        {
            let count = count.unwrap();
            self.decoder.extend(&buffer[..count]);
            self.is_closed = count == 0;
        }
    }
}
