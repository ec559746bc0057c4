//! Reads a file of credentials as text, and reports what is wrong with it.
//!
//! An error names the setting, the file, the line and the cause. It never quotes the file.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};

use crate::encoding;

/// The maximum size of a credentials file. The limit leaves room for about 30,000 tokens.
pub(super) const FILE_MAX_BYTES: u64 = 4 << 20;

/// The path of a file, with the flag or variable that names the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileSource {
    setting: &'static str,
    path: PathBuf,
}

/// The decoded contents of a file.
#[derive(Clone, PartialEq, Eq)]
pub struct TextFile {
    source: FileSource,
    text: String,
    /// Set if the file is not text, so that `text` has only its readable parts.
    defect: Option<FileError>,
}

/// The reason why a credentials file cannot be used. Nothing in the file was applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{file}{}: {cause}", line.map_or_default(|it| format!(", line {it}")))]
pub struct FileError {
    file: FileSource,
    line: Option<usize>,
    cause: String,
}

impl FileSource {
    /// Returns the source for `path`. `setting` is a flag with its dashes, or a variable.
    pub fn new(setting: &'static str, path: &Path) -> Self {
        let path = path.to_owned();
        Self { setting, path }
    }

    /// Returns the flag or variable that names the file.
    pub fn setting(&self) -> &'static str {
        self.setting
    }

    /// Returns the path as the operator gave it.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the file as UTF-8, or as UTF-16 if it has that byte order mark.
    ///
    /// # Errors
    /// [`FileError`] if the file is unreadable, too large, or not text.
    pub fn read(&self) -> Result<TextFile, FileError> {
        let file = self.read_from(File::open(&self.path))?;
        file.defect().map_or(Ok(file), Err)
    }

    /// Reads the file like [`Self::read`], but never waits for the writer of a pipe. Of a file that
    /// is not text, it returns the readable parts, with a [defect](TextFile::defect).
    ///
    /// # Errors
    /// [`FileError`] if the file is unreadable or too large, or if the path names a pipe or a
    /// device.
    pub(super) fn read_regular(&self) -> Result<TextFile, FileError> {
        if (self.path.metadata()).is_ok_and(|it| !it.is_file() && !it.is_dir()) {
            return Err(self.error("this is not a regular file"));
        }
        // Open without blocking, because the path can still become a pipe after the check above.
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let opened = rustix::fs::open(&self.path, flags, Mode::empty());
        self.read_from(opened.map(File::from).map_err(io::Error::from))
    }

    fn read_from(&self, opened: io::Result<File>) -> Result<TextFile, FileError> {
        let mut bytes = Vec::new();
        opened
            .and_then(|file| file.take(FILE_MAX_BYTES + 1).read_to_end(&mut bytes))
            .map_err(|error| self.error(read_failure(&error)))?;
        if bytes.len() as u64 > FILE_MAX_BYTES {
            let cause = format!("the file is larger than {} MiB", FILE_MAX_BYTES >> 20);
            return Err(self.error(cause));
        }
        // Replace the decoder's error message, which would quote a byte of a possibly secret file.
        let text = encoding::decode(&bytes)
            .ok()
            .filter(|it| !it.contains('\0'));
        Ok(match text {
            Some(text) => self.with_text(text),
            None => TextFile {
                defect: Some(self.error(why_not_text(&bytes))),
                ..self.with_text(String::from_utf8_lossy(&bytes))
            },
        })
    }

    /// Returns `text` as the contents of this file.
    pub fn with_text(&self, text: impl Into<String>) -> TextFile {
        TextFile {
            source: self.clone(),
            text: text.into(),
            defect: None,
        }
    }

    /// Returns an error about the file as a whole.
    pub fn error(&self, cause: impl Into<String>) -> FileError {
        FileError {
            file: self.clone(),
            line: None,
            cause: cause.into(),
        }
    }
}

/// Explains why a file is not text. Recognizes binary certificates and keys (DER, PKCS#12) by their
/// first bytes.
fn why_not_text(bytes: &[u8]) -> &'static str {
    match bytes {
        [0x30, 0x82, _, _, 2, 1, 3, ..] | [0x30, 0x80, 2, 1, 3, ..] => {
            "the file is not text but a PKCS#12 archive; convert it to PEM with \
             `openssl pkcs12 -in FILE -nodes -out both.pem`"
        }
        [0x30, 0x82, _, _, 2 | 0x30, ..] | [0x30, 0x81, _, 2 | 0x30, ..] | [0x30, _, 2, 1, ..] => {
            "the file is not text but DER; convert it to PEM with \
             `openssl x509 -inform der -in FILE` or `openssl pkey -inform der -in FILE`"
        }
        _ => "the file is not text in UTF-8, or in UTF-16 with a byte order mark; save it as UTF-8",
    }
}

fn read_failure(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::NotFound => "the file does not exist".to_owned(),
        io::ErrorKind::PermissionDenied => {
            let user = rustix::process::geteuid().as_raw();
            format!("this process, which runs as user {user}, may not read the file")
        }
        io::ErrorKind::IsADirectory => {
            "this is a directory; Docker creates one if the file to mount is missing".to_owned()
        }
        _ => format!("cannot read the file: {error}"),
    }
}

impl TextFile {
    /// Returns the reason why the file is not text.
    pub(super) fn defect(&self) -> Option<FileError> {
        self.defect.clone()
    }

    /// Returns the file that the text came from.
    pub fn source(&self) -> &FileSource {
        &self.source
    }

    /// Returns the whole text, without its byte order mark.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the trimmed lines with their numbers, except blank lines and `#` comments. Appending
    /// one file to another can leave a byte order mark on any line, so the mark is trimmed from
    /// each line. A line ends with LF, CRLF or CR.
    pub fn lines(&self) -> impl Iterator<Item = (usize, &str)> {
        let is_padding = |c: char| c.is_whitespace() || c == '\u{feff}';
        let lines = self.text.lines();
        let lines = lines.flat_map(|it| it.trim_end_matches('\r').split('\r'));
        let lines = (1..).zip(lines.map(move |it| it.trim_matches(is_padding)));
        lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
    }

    /// Returns an error about the line with this number. `cause` must not quote a credential.
    pub fn error_at(&self, line: usize, cause: impl Into<String>) -> FileError {
        FileError {
            line: Some(line),
            ..self.source.error(cause)
        }
    }
}

impl fmt::Display for FileSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.setting, self.path.display())
    }
}

impl fmt::Debug for TextFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TextFile").field(&self.source).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn lines_are_numbered_and_free_of_marks_comments_and_carriage_returns() {
        let directory = tempfile::tempdir().unwrap();
        let source = FileSource::new("--tokens-file", &directory.path().join("tokens"));
        fs::write(source.path(), "\u{feff}a \r\n\r\n# b\r\n\u{feff}c\r\n\r\n").unwrap();
        let file = source.read().unwrap();
        assert_eq!(file.lines().collect::<Vec<_>>(), [(1, "a"), (4, "c")]);
        let message = file.error_at(4, "wrong").to_string();
        assert!(message.starts_with("--tokens-file /") && message.ends_with("s, line 4: wrong"));
    }

    #[test]
    fn a_comment_ends_with_any_kind_of_line_end() {
        let source = FileSource::new("--tokens-file", Path::new("tokens"));
        for end in ["\n", "\r\n", "\r", "\r\r\n"] {
            let file = source.with_text(["# a", "b", "", "c # d", "e", ""].join(end));
            let lines: Vec<_> = file.lines().collect();
            assert_eq!(lines, [(2, "b"), (4, "c # d"), (5, "e")], "{end:?}");
        }
    }

    #[test]
    fn an_unusable_file_is_refused_with_the_cause() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("binary"), [0x80; 32]).unwrap();
        for (name, cause) in [
            ("missing", "does not exist"),
            ("", "directory"),
            ("binary", "not text"),
            ("/dev/zero", "larger than 4 MiB"),
        ] {
            let source = FileSource::new("--tls-key-file", &directory.path().join(name));
            let message = source.read().unwrap_err().to_string();
            assert!(message.contains(cause), "{message}");
        }
    }
}
