//! Observes one direction of a link, by decoding the bytes that the node sends.

use std::collections::BTreeMap;

use causet::core::id::Address;
use causet::core::wire::link::{Frame, FrameDecoder, Hello};
use causet::core::wire::relay::{MessageKind, RelayFrame, RelayResponse, decode_head};

/// The results of all meters.
#[derive(Debug, Default)]
pub(super) struct Observations {
    /// The size of the last heartbeat that each node sent; `None` if heartbeats are not measured.
    pub(super) heartbeat_bytes: Option<BTreeMap<Address, usize>>,
    /// The RESP replies that homes have sent to other nodes; `None` if they are not collected.
    pub(super) relayed_replies: Option<Vec<String>>,
}

#[derive(Debug)]
pub(super) struct LinkMeter {
    /// The bytes of the handshake so far; `None` once it has ended.
    handshake: Option<Vec<u8>>,
    /// The length of the confirmation that follows the hello.
    confirmation_bytes: usize,
    decoder: FrameDecoder,
    table_bytes: usize,
}

impl LinkMeter {
    pub(super) fn new(has_dialled: bool) -> Self {
        Self {
            handshake: Some(Vec::new()),
            confirmation_bytes: usize::from(has_dialled),
            decoder: FrameDecoder::default(),
            table_bytes: 0,
        }
    }

    /// Records the heartbeats and the relayed replies that end in `bytes`, if `seen` collects
    /// them. A heartbeat's size includes the cluster table, although the node sends that only when
    /// it has changed.
    pub(super) fn observe(&mut self, sender: Address, bytes: &[u8], seen: &mut Observations) {
        if seen.heartbeat_bytes.is_none() && seen.relayed_replies.is_none() {
            return;
        }
        self.feed(bytes);
        while let Ok(Some(frame)) = self.decoder.next_frame() {
            match frame {
                Frame::Table(table) => self.table_bytes = table.len(),
                Frame::Heartbeat(it) => {
                    if let Some(sizes) = &mut seen.heartbeat_bytes {
                        sizes.insert(sender, self.table_bytes + it.progress.len());
                    }
                }
                Frame::Relay(RelayFrame::Chunk(MessageKind::Response, chunk))
                    if chunk.offset == 0 =>
                {
                    if let Some(all) = &mut seen.relayed_replies
                        && let Some((_, replies)) = decode_head::<RelayResponse>(&chunk.bytes)
                    {
                        all.push(String::from_utf8_lossy(replies).into_owned());
                    }
                }
                _ => {}
            }
        }
    }

    /// Gives the decoder the bytes that follow the handshake.
    fn feed(&mut self, bytes: &[u8]) {
        let Some(handshake) = &mut self.handshake else {
            return self.decoder.extend(bytes);
        };
        handshake.extend(bytes);
        if let Some(Ok(fields)) = handshake.first_chunk().map(Hello::fields_length)
            && let Some(frames) =
                handshake.get(Hello::HEAD_BYTES + fields + self.confirmation_bytes..)
        {
            self.decoder.extend(frames);
            self.handshake = None;
        }
    }
}
