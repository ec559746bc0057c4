//! Reads a file of credentials, and names it in errors without revealing an access token.

use std::fs::File;
use std::io::{self, Read};
use std::path::{self, Path, PathBuf};

use crate::Error;

/// A larger file is refused. A system's whole bundle of certificates is a tenth of this.
const FILE_MAX_BYTES: u64 = 4 << 20;

/// A token file or a CA file.
#[derive(Debug)]
pub(crate) struct CredentialFile {
    /// Absolute, so that a change of the working directory does not lose the file.
    path: PathBuf,
}

impl CredentialFile {
    /// Reads the file for the first time. `role` names it in errors, and `parse` returns a cause
    /// that does not quote the text.
    pub(crate) fn open<T>(
        role: &str,
        path: &Path,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<(Self, T), Error> {
        let text = read_text(path).map_err(|error| format!("cannot be read: {error}"));
        let parsed = text.and_then(|text| parse(&text)).map_err(|cause| {
            Error::Input(if contains_access_token(&path.to_string_lossy()) {
                format!("the {role} {cause}; its name looks like a token instead of a path")
            } else {
                format!("the {role} {} {cause}", path.display())
            })
        })?;
        let path = path::absolute(path).unwrap_or_else(|_| path.to_owned());
        Ok((Self { path }, parsed))
    }

    /// Returns the present text, or `None` if the file is unreadable. A pipe is not read again,
    /// because that could block.
    pub(crate) fn reread(&self) -> Option<String> {
        self.path.is_file().then(|| read_text(&self.path).ok())?
    }
}

/// True if `text` has the start of a token that `causet token add` prints.
pub(crate) fn contains_access_token(text: &str) -> bool {
    let mut rests = text.split("causet_").skip(1);
    rests.any(|rest| rest.bytes().take_while(u8::is_ascii_hexdigit).count() >= 16)
}

fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    let mut file = File::open(path)?.take(FILE_MAX_BYTES + 1);
    if file.read_to_end(&mut bytes)? as u64 > FILE_MAX_BYTES {
        return Err(io::Error::other("it is larger than 4 MiB"));
    }
    Ok(decode(&bytes))
}

/// Decodes UTF-8 or UTF-16, and drops byte order marks. Credentials are ASCII, so in UTF-16 of
/// either byte order it is enough to drop the zero bytes.
fn decode(bytes: &[u8]) -> String {
    let bytes = match bytes {
        [0xff, 0xfe, rest @ ..] | [0xfe, 0xff, rest @ ..] => rest,
        _ => bytes,
    };
    String::from_utf8_lossy(bytes).replace(['\0', '\u{feff}'], "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf8_and_utf16_are_decoded_with_and_without_a_mark() {
        for text in ["ab\r\n", "\u{feff}ab\r\n"] {
            let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [text.as_bytes(), &little, &big] {
                assert_eq!(decode(bytes), "ab\r\n");
            }
        }
    }

    #[test]
    fn a_token_in_place_of_a_path_is_not_repeated() {
        let error = |path: &str| {
            let opened = CredentialFile::open("token file", Path::new(path), |_| Ok(()));
            opened.unwrap_err().to_string()
        };
        assert!(error("causet_token").starts_with("the token file causet_token cannot be read: "));
        assert!(!error("causet_0123456789abcdef").contains("0123"));
    }
}
