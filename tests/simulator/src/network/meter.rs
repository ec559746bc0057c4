//! Measures the heartbeats in one direction of a link, by decoding the bytes that the node sends.

use causet::core::wire::link::{Frame, FrameDecoder, Hello};

#[derive(Debug)]
pub(super) struct HeartbeatMeter {
    /// The bytes of the handshake so far; `None` once it has ended.
    handshake: Option<Vec<u8>>,
    /// The length of the confirmation that follows the hello.
    confirmation_bytes: usize,
    decoder: FrameDecoder,
    table_bytes: usize,
}

impl HeartbeatMeter {
    pub(super) fn new(has_dialled: bool) -> Self {
        Self {
            handshake: Some(Vec::new()),
            confirmation_bytes: usize::from(has_dialled),
            decoder: FrameDecoder::default(),
            table_bytes: 0,
        }
    }

    /// Returns the size of the last heartbeat that ends in `bytes`, if any. The size includes the
    /// cluster table, although the node sends that only when it has changed.
    pub(super) fn measure(&mut self, bytes: &[u8]) -> Option<usize> {
        if let Some(handshake) = &mut self.handshake {
            handshake.extend(bytes);
            let fields = Hello::fields_length(handshake.first_chunk()?).ok()?;
            let frames = handshake.get(Hello::HEAD_BYTES + fields + self.confirmation_bytes..)?;
            self.decoder.extend(frames);
            self.handshake = None;
        } else {
            self.decoder.extend(bytes);
        }
        let mut size = None;
        while let Ok(Some(frame)) = self.decoder.next_frame() {
            match frame {
                Frame::Table(table) => self.table_bytes = table.len(),
                Frame::Heartbeat(it) => size = Some(self.table_bytes + it.progress.len()),
                _ => {}
            }
        }
        size
    }
}
