//! Decodes input text in UTF-8 or UTF-16, each with or without a byte order mark.
//!
//! UTF-16 is supported because Windows PowerShell and Notepad write it. Legacy 8-bit encodings
//! cannot be told apart, so they are rejected. Decoding is lossless: it never replaces or drops a
//! character, except for the byte order mark.

use std::io::{self, BufRead, Read};

/// The number of bytes at the start of a text that decide its encoding.
const SAMPLE_BYTES: usize = 16;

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
         Windows-1252 or Latin-1, convert it with: iconv -f WINDOWS-1252 -t UTF-8"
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
    let (order, mark) = detect(bytes)?;
    let body = &bytes[mark..];
    // Without a byte order mark, UTF-16 is only a guess. An odd length rules out UTF-16, so the
    // text is then read as UTF-8.
    let Some(order) = order.filter(|_| mark > 0 || body.len().is_multiple_of(2)) else {
        return check_utf8(body).map(str::to_owned);
    };
    let mut text = String::new();
    let used = order.decode_into(body, &mut text)?;
    let is_complete = used == body.len();
    is_complete
        .then_some(text)
        .ok_or(EncodingError::InvalidUtf16)
}

/// Returns `bytes` as a string if they are valid UTF-8.
pub(crate) fn check_utf8(bytes: &[u8]) -> Result<&str, EncodingError> {
    str::from_utf8(bytes).map_err(|error| EncodingError::InvalidUtf8(bytes[error.valid_up_to()]))
}

/// Wraps `input` in a reader that converts UTF-16 to UTF-8 and drops a byte order mark. Input that
/// is not UTF-16 is not validated, so that the caller can apply [`check_utf8`] to each line and
/// report which line is invalid.
pub(crate) fn utf8_reader<'a>(mut input: impl BufRead + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut sample = Vec::new();
    let mut start = input.by_ref().take(SAMPLE_BYTES as u64);
    start.read_to_end(&mut sample)?;
    let (order, mark) = detect(&sample)?;
    let input = io::Cursor::new(sample.split_off(mark)).chain(input);
    Ok(match order {
        None => Box::new(input),
        Some(order) => Box::new(Utf16Reader {
            input,
            order,
            undecoded: Vec::new(),
            decoded: io::Cursor::default(),
        }),
    })
}

/// Returns the text's UTF-16 byte order (`None` for UTF-8) and the length of the byte order mark.
fn detect(text: &[u8]) -> Result<(Option<ByteOrder>, usize), EncodingError> {
    match text {
        [0xEF, 0xBB, 0xBF, ..] => Ok((None, 3)),
        [0xFF, 0xFE, 0, 0, ..]
        | [0, 0, 0xFE, 0xFF, ..]
        | [1..=0xFF, _, 0, 0, 1..=0xFF, _, 0, 0, ..]
        | [0, 0, _, 1..=0xFF, 0, 0, _, 1..=0xFF, ..] => Err(EncodingError::Utf32),
        [0xFF, 0xFE, ..] => Ok((Some(ByteOrder::Little), 2)),
        [0xFE, 0xFF, ..] => Ok((Some(ByteOrder::Big), 2)),
        _ => {
            let mut orders = [ByteOrder::Little, ByteOrder::Big].into_iter();
            Ok((orders.find(|order| order.is_plausible(text)), 0))
        }
    }
}

#[derive(Debug, Clone, Copy)]
enum ByteOrder {
    Little,
    Big,
}

impl ByteOrder {
    fn units(self, bytes: &[u8]) -> impl DoubleEndedIterator<Item = u16> {
        bytes.as_chunks().0.iter().map(move |pair| match self {
            Self::Little => u16::from_le_bytes(*pair),
            Self::Big => u16::from_be_bytes(*pair),
        })
    }

    /// True if `text` looks like UTF-16 in this byte order: most of its first code units are Latin,
    /// Greek, Cyrillic, Hebrew or Arabic characters. UTF-8 text does not pass this test, because
    /// the high bytes of such code units would be control characters in UTF-8.
    fn is_plausible(self, text: &[u8]) -> bool {
        let sample = &text[..text.len().min(SAMPLE_BYTES)];
        let is_alphabetic = |unit: &u16| (0x0009..0x0700).contains(unit);
        let alphabetic = self.units(sample).filter(is_alphabetic).count();
        alphabetic >= 2 && alphabetic > sample.len() / 4
    }

    /// Appends the complete characters of `bytes` to `text`, and returns how many bytes they took.
    fn decode_into(self, bytes: &[u8], text: &mut String) -> Result<usize, EncodingError> {
        let last = self.units(bytes).next_back();
        let is_pair_split = last.is_some_and(|unit| (0xD800..0xDC00).contains(&unit));
        let used = 2 * (bytes.len() / 2 - usize::from(is_pair_split));
        for character in char::decode_utf16(self.units(&bytes[..used])) {
            text.push(character.map_err(|_| EncodingError::InvalidUtf16)?);
        }
        Ok(used)
    }
}

/// Converts a stream of UTF-16 to UTF-8.
struct Utf16Reader<R> {
    input: R,
    order: ByteOrder,
    /// The first bytes of a character whose other bytes have not been read yet.
    undecoded: Vec<u8>,
    decoded: io::Cursor<String>,
}

impl<R: BufRead> Read for Utf16Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.decoded.fill_buf()?.is_empty() {
            let chunk = self.input.fill_buf()?;
            let length = chunk.len();
            match (length, self.undecoded.len()) {
                (0, 0) => break,
                (0, _) => return Err(EncodingError::InvalidUtf16.into()),
                _ => self.undecoded.extend_from_slice(chunk),
            }
            self.input.consume(length);
            let mut text = String::new();
            let used = self.order.decode_into(&self.undecoded, &mut text)?;
            self.undecoded.drain(..used);
            self.decoded = io::Cursor::new(text);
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
    fn utf8_and_utf16_are_decoded_with_and_without_a_mark() {
        for text in ["42", "Привет", "{\"key\":\"Grüße, 世界 🦀\"}\r\n"] {
            for saved in [text.to_owned(), format!("\u{feff}{text}")] {
                let utf16 = |bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
                    saved.encode_utf16().flat_map(bytes).collect()
                };
                let little = utf16(u16::to_le_bytes);
                let big = utf16(u16::to_be_bytes);
                for bytes in [saved.as_bytes(), &little, &big] {
                    assert_eq!(decode(bytes).as_deref(), Ok(text), "{bytes:?}");
                    assert_eq!(stream(bytes).unwrap(), text, "{bytes:?}");
                }
            }
        }
    }

    #[test]
    fn utf8_with_a_few_null_characters_stays_utf8() {
        for text in ["", "\0", "a\0", "a\0b\0c", "one\0two\0three\0", "\0\0\0\0"] {
            assert_eq!(decode(text.as_bytes()).as_deref(), Ok(text));
        }
    }

    #[test]
    fn other_encodings_and_incomplete_characters_are_named() {
        for text in ["ab", "\u{feff}ab"] {
            for order in [u32::to_le_bytes, u32::to_be_bytes] {
                let bytes: Vec<u8> = text.chars().map(u32::from).flat_map(order).collect();
                assert_eq!(decode(&bytes), Err(EncodingError::Utf32));
            }
        }
        assert_eq!(decode(b"caf\xE9"), Err(EncodingError::InvalidUtf8(0xE9)));
        for bytes in [&b"\xFF\xFEa"[..], b"\xFF\xFE\x3E\xD8", b"\xFF\xFE\0\xDCa\0"] {
            assert_eq!(decode(bytes), Err(EncodingError::InvalidUtf16));
            assert!(stream(bytes).unwrap_err().to_string().contains("UTF-16"));
        }
    }
}
