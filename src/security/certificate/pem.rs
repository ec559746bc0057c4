//! Finds the blocks of a PEM file (RFC 7468).
//!
//! rustls' own reader reports no line numbers, quotes the file in its errors, and silently skips a
//! block that is indented or whose first line is cut off. So this module finds the blocks, and
//! rustls only decodes them.
//!
//! Text between blocks is ignored, such as the bag attributes that `openssl pkcs12` writes. A block
//! need not start on a new line, because `cat` joins files that lack a final newline.

use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject;

use crate::security::file::{FileError, TextFile};

const DASHES: &str = "-----";
const BEGIN: &str = "-----BEGIN ";

/// One block of a PEM file. It has no `Debug`, because it may hold a private key.
pub(super) struct Block<'a> {
    file: &'a TextFile,
    /// The number of the block's first line.
    pub(super) line: usize,
    /// The words after `BEGIN`.
    pub(super) label: &'a str,
    body: String,
}

impl Block<'_> {
    /// True if the block is encrypted, in the form of PKCS#8 or with the headers of RFC 1421.
    pub(super) fn is_encrypted(&self) -> bool {
        self.label.starts_with("ENCRYPTED ") || self.body.starts_with("Proc-Type:")
    }

    /// Returns the bytes that the block encodes.
    pub(super) fn decode(&self) -> Result<Vec<u8>, FileError> {
        // Label the body as a private key, whatever the block holds. That label selects rustls'
        // constant-time base64 decoder, and rustls does not parse the decoded bytes.
        let body = &self.body;
        let pem = format!("-----BEGIN PRIVATE KEY-----\n{body}\n-----END PRIVATE KEY-----\n");
        let decoded = PrivatePkcs8KeyDer::from_pem_slice(pem.as_bytes());
        let decoded = decoded.map_err(|_| self.error("this block is damaged: it is not base64"))?;
        Ok(decoded.secret_pkcs8_der().to_vec())
    }

    /// Returns an error at the block's first line.
    pub(super) fn error(&self, cause: impl Into<String>) -> FileError {
        self.file.error_at(self.line, cause)
    }

    fn cut_off(&self) -> FileError {
        self.error("this block is cut off: it has no matching END line")
    }
}

enum Piece<'a> {
    Begin(&'a str),
    End(&'a str),
    Text(&'a str),
}

/// Splits a line into `BEGIN` and `END` markers and the text around them.
fn pieces(line: &str) -> impl Iterator<Item = Piece<'_>> {
    let last = line.matches(DASHES).count();
    line.split(DASHES).enumerate().map(move |(index, text)| {
        let is_enclosed = 0 < index && index < last;
        match text.split_once(' ') {
            Some(("BEGIN", label)) if is_enclosed => Piece::Begin(label),
            Some(("END", label)) if is_enclosed => Piece::End(label),
            _ => Piece::Text(text),
        }
    })
}

/// Returns all PEM blocks of `file`. Fails if there is no block, or if any block is incomplete.
pub(super) fn blocks(file: &TextFile) -> Result<Vec<Block<'_>>, FileError> {
    let mut blocks = Vec::new();
    let mut open = None::<Block<'_>>;
    for (line, text) in file.lines() {
        for piece in pieces(text) {
            match (piece, &mut open) {
                (Piece::Begin(label), None) => {
                    let body = String::new();
                    open = Some(Block {
                        file,
                        line,
                        label,
                        body,
                    });
                }
                (Piece::Text(text), Some(block)) => block.body.extend(text.split_whitespace()),
                (Piece::Text(_), None) => {}
                (Piece::End(label), Some(block)) if label == block.label => {
                    blocks.extend(open.take());
                }
                (Piece::Begin(_) | Piece::End(_), Some(block)) => return Err(block.cut_off()),
                (Piece::End(_), None) => {
                    return Err(file.error_at(line, "this END line has no BEGIN line"));
                }
            }
        }
    }
    if let Some(block) = open {
        return Err(block.cut_off());
    }
    check_ending(file)?;
    if blocks.is_empty() {
        return Err(file.source().error(why_no_block(file)));
    }
    Ok(blocks)
}

/// Fails if the file ends inside a `BEGIN` line, which would otherwise pass as text between blocks.
fn check_ending(file: &TextFile) -> Result<(), FileError> {
    match file.lines().last() {
        Some((line, text))
            if BEGIN.starts_with(text) || (text.starts_with(BEGIN) && !text.contains("-END ")) =>
        {
            Err(file.error_at(line, "the file is cut off in this BEGIN line"))
        }
        _ => Ok(()),
    }
}

fn why_no_block(file: &TextFile) -> &'static str {
    match file.lines().next() {
        None => "the file is empty",
        // These characters are `-----BEGIN` in base64.
        Some((_, text)) if text.starts_with("LS0tLS1CRUdJT") => {
            "the whole file is encoded in base64 once more; decode it with `base64 -d`"
        }
        Some(_) => "the file is not in PEM form: it has no line that starts with -----BEGIN",
    }
}
