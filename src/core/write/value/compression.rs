//! Compresses single values with Zstandard (RFC 8878).
//!
//! Each thread reuses one compression context and one decompression context, because creating a
//! context costs more than processing a small value. The contexts are only scratch memory: no
//! result depends on an earlier call.

use std::cell::RefCell;
use std::io::Cursor;

use zstd_safe::{CCtx, DCtx};

/// The Zstandard compression level. Higher levels take several times as long, and compress a web
/// page only a little better.
const LEVEL: i32 = 1;

/// The longest decompressed value. No request can bring a longer value, so a frame that claims more
/// is damaged.
const LENGTH_MAX: usize = 1 << 30;

thread_local! {
    static COMPRESSOR: RefCell<CCtx<'static>> = RefCell::new(CCtx::create());
    static EXPANDER: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

/// Compresses `bytes` into one Zstandard frame. Returns `None` if the frame would exceed
/// `size_max`.
pub(crate) fn compress(bytes: &[u8], size_max: usize) -> Option<Vec<u8>> {
    let mut frame = Vec::with_capacity(size_max);
    COMPRESSOR
        .with_borrow_mut(|it| it.compress(&mut frame, bytes, LEVEL))
        .ok()?;
    Some(frame)
}

/// Returns the decompressed length from the frame's header, or `None` if the header is invalid.
pub(crate) fn length_of(frame: &[u8]) -> Option<usize> {
    let length = zstd_safe::get_frame_content_size(frame).ok()??;
    usize::try_from(length).ok().filter(|it| *it <= LENGTH_MAX)
}

/// Decompresses the Zstandard frame at the start of `bytes`. Returns `None` if the frame is
/// damaged.
pub(crate) fn expand(bytes: &[u8]) -> Option<Vec<u8>> {
    let frame = bytes.get(..zstd_safe::find_frame_compressed_size(bytes).ok()?)?;
    // The spare byte lets a `Value` append its trailer of flags without reallocating.
    let mut content = Vec::with_capacity(length_of(frame)? + 1);
    expand_onto(frame, &mut content).then_some(content)
}

/// Decompresses `frame` into the spare capacity of `output`. Returns false if the frame is damaged.
pub(crate) fn expand_onto(frame: &[u8], output: &mut Vec<u8>) -> bool {
    let end = output.len() as u64;
    let mut rest = Cursor::new(output);
    rest.set_position(end);
    EXPANDER
        .with_borrow_mut(|it| it.decompress(&mut rest, frame))
        .is_ok()
}
