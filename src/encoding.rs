//! Decodes input text. A byte order mark decides its encoding, and text without one is UTF-8.
//!
//! UTF-16 is supported because Windows PowerShell and Notepad write it. Decoding is lossless: it
//! never replaces or drops a character, except for the byte order mark.

use std::io::{self, BufRead, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

/// The byte order marks of UTF-32, which `encoding_rs` does not know. It would take the first for
/// the mark of UTF-16.
const UTF_32_MARKS: [[u8; 4]; 2] = [[0xFF, 0xFE, 0, 0], [0, 0, 0xFE, 0xFF]];
/// The most bytes of UTF-8 that a stream of UTF-16 is decoded to at once.
const DECODED_MAX_BYTES: usize = 64 << 10;

/// The advice for text with zero bytes, which is valid UTF-8 but seldom meant as such.
pub(crate) const ZERO_BYTES_ADVICE: &str =
    "if it is UTF-16 without a byte order mark, convert it with: iconv -f UTF-16LE -t UTF-8";

/// The reason why bytes cannot be decoded as text. Each error message is a phrase that completes a
/// sentence such as "the value is …".
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum EncodingError {
    #[error("encoded in UTF-32; convert it with: iconv -f UTF-32 -t UTF-8")]
    Utf32,
    #[error("not valid UTF-16: a character is incomplete")]
    InvalidUtf16,
    #[error(
        "not valid UTF-8 (byte 0x{0:02X}); if it is text in a legacy encoding such as \
         Windows-1252 or Latin-1, convert it with: iconv -f WINDOWS-1252 -t UTF-8; UTF-16 needs \
         a byte order mark"
    )]
    InvalidUtf8(u8),
}

impl From<EncodingError> for io::Error {
    fn from(error: EncodingError) -> Self {
        Self::new(io::ErrorKind::InvalidData, format!("the text is {error}"))
    }
}

/// Decodes a whole text, and removes its byte order mark.
pub(crate) fn decode(bytes: &[u8]) -> Result<String, EncodingError> {
    let (encoding, body) = split_mark(bytes)?;
    if encoding == UTF_8 {
        return check_utf8(body).map(str::to_owned);
    }
    let text = encoding.decode_without_bom_handling_and_without_replacement(body);
    Ok(text.ok_or(EncodingError::InvalidUtf16)?.into_owned())
}

/// Returns `bytes` as a string if they are valid UTF-8.
pub(crate) fn check_utf8(bytes: &[u8]) -> Result<&str, EncodingError> {
    str::from_utf8(bytes).map_err(|error| EncodingError::InvalidUtf8(bytes[error.valid_up_to()]))
}

/// Wraps `input` in a reader that converts UTF-16 to UTF-8 and drops a byte order mark. Input that
/// is not UTF-16 is not validated, so that the caller can apply [`check_utf8`] to each line and
/// report which line is invalid.
pub(crate) fn utf8_reader<'a>(mut input: impl BufRead + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut start = Vec::new();
    let longest_mark = UTF_32_MARKS[0].len() as u64;
    input.by_ref().take(longest_mark).read_to_end(&mut start)?;
    let (encoding, body) = split_mark(&start)?;
    let input = io::Cursor::new(body.to_vec()).chain(input);
    if encoding == UTF_8 {
        return Ok(Box::new(input));
    }
    Ok(Box::new(Utf16Reader {
        input,
        decoder: Some(encoding.new_decoder_without_bom_handling()),
        decoded: io::Cursor::new(String::with_capacity(DECODED_MAX_BYTES)),
    }))
}

/// Returns the encoding of a text, and the bytes that follow its byte order mark.
fn split_mark(text: &[u8]) -> Result<(&'static Encoding, &[u8]), EncodingError> {
    if UTF_32_MARKS.iter().any(|mark| text.starts_with(mark)) {
        return Err(EncodingError::Utf32);
    }
    let (encoding, mark_bytes) = Encoding::for_bom(text).unwrap_or((UTF_8, 0));
    Ok((encoding, &text[mark_bytes..]))
}

/// Converts a stream of UTF-16 to UTF-8. `encoding_rs_io` would replace invalid characters.
struct Utf16Reader<R> {
    input: R,
    /// `None` once the whole input is decoded.
    decoder: Option<Decoder>,
    decoded: io::Cursor<String>,
}

impl<R: BufRead> Read for Utf16Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.decoded.fill_buf()?.is_empty()
            && let Some(decoder) = &mut self.decoder
        {
            let chunk = self.input.fill_buf()?;
            let is_last = chunk.is_empty();
            self.decoded.set_position(0);
            let text = self.decoded.get_mut();
            text.clear();
            let (result, used) = decoder.decode_to_string_without_replacement(chunk, text, is_last);
            self.input.consume(used);
            if is_last {
                self.decoder = None;
            }
            if let DecoderResult::Malformed(..) = result {
                return Err(EncodingError::InvalidUtf16.into());
            }
        }
        self.decoded.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Decodes `bytes` as a stream that arrives one byte at a time.
    fn stream(bytes: &[u8]) -> io::Result<String> {
        io::read_to_string(utf8_reader(io::BufReader::with_capacity(1, bytes))?)
    }

    #[test]
    fn a_byte_order_mark_decides_the_encoding() {
        let long = "世界 🦀".repeat(DECODED_MAX_BYTES / 4);
        for text in ["", "42", "{\"key\":\"Grüße, 世界 🦀\"}\r\n", &long] {
            let marked = format!("\u{feff}{text}");
            let utf16 = |bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
                marked.encode_utf16().flat_map(bytes).collect()
            };
            let little = utf16(u16::to_le_bytes);
            let big = utf16(u16::to_be_bytes);
            for bytes in [text.as_bytes(), marked.as_bytes(), &little, &big] {
                assert_eq!(decode(bytes).as_deref(), Ok(text));
                assert_eq!(stream(bytes).unwrap(), text);
                let in_one_piece = utf8_reader(bytes).unwrap();
                assert_eq!(io::read_to_string(in_one_piece).unwrap(), text);
            }
        }
    }

    #[test]
    fn text_without_a_mark_is_utf8_whatever_it_resembles() {
        for text in ["\0", "a\0b\0c\0", "\0a\0b\0c", "a\0\0\0b\0\0\0", "\0\0\0\0"] {
            assert_eq!(decode(text.as_bytes()).as_deref(), Ok(text));
            assert_eq!(stream(text.as_bytes()).unwrap(), text);
        }
    }

    #[test]
    fn other_encodings_and_incomplete_characters_are_named() {
        for order in [u32::to_le_bytes, u32::to_be_bytes] {
            let bytes: Vec<u8> = "\u{feff}ab"
                .chars()
                .map(u32::from)
                .flat_map(order)
                .collect();
            assert_eq!(decode(&bytes), Err(EncodingError::Utf32));
        }
        assert_eq!(decode(b"caf\xE9"), Err(EncodingError::InvalidUtf8(0xE9)));
        for bytes in [&b"\xFF\xFEa"[..], b"\xFF\xFE\x3E\xD8", b"\xFF\xFE\0\xDCa\0"] {
            assert_eq!(decode(bytes), Err(EncodingError::InvalidUtf16));
            assert!(stream(bytes).unwrap_err().to_string().contains("UTF-16"));
        }
    }
}
