//! Adds and removes the entries of a tokens file.
//!
//! The file is edited in place. A file that is replaced by a rename would lose its owner and ACL,
//! and a container that has it as a bind mount would keep the old file, with the revoked token.
//!
//! An edit is still atomic, because it takes effect by the write of a single byte, the first of the
//! entry's line. A removal sets that byte to `#`, which makes the line a comment. An addition
//! appends the line as a comment, and then overwrites the `#`. The rest of the line changes only
//! while the `#` is on the disk. No other line ever moves, so a removed entry leaves a comment of
//! the same length.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::time::Duration;

use super::grants::Grants;
use super::{Token, Tokens, check_name, line};
use crate::config::TOKEN_PREFIX;
use crate::security::crypto;
use crate::security::file::{FILE_MAX_BYTES, FileError, FileSource, TextFile};

const HEADER: &str = "# Tokens for causet, as hashes. See `causet token --help`.\n";

/// An edit waits for concurrent edits by trying the file lock this many times, for 30 s in all.
const LOCK_ATTEMPTS: u32 = 3_000;
const LOCK_PAUSE: Duration = Duration::from_millis(10);

/// Creates a token, adds its entry to `file`, and returns the token. A missing file is created with
/// mode 600.
///
/// # Errors
/// [`FileError`] if the name is invalid or taken, the grants are invalid, or the file is invalid
/// or cannot be written. No token was added.
pub fn add(file: &FileSource, name: &str, grants: Grants) -> Result<String, FileError> {
    add_and_deliver(file, name, grants, |token| Ok(token.to_owned()))
}

/// Like [`add`], but passes the token to `deliver` once the token's entry is durable.
///
/// # Errors
/// [`FileError`] in the same cases as [`add`], and also if `deliver` fails. The new entry is then
/// removed again, because nobody has received its token.
pub fn add_and_deliver<T>(
    file: &FileSource,
    name: &str,
    grants: Grants,
    deliver: impl FnOnce(&str) -> Result<T, String>,
) -> Result<T, FileError> {
    let text = format!("{TOKEN_PREFIX}{}", hex::encode(crypto::random_bytes()));
    let name = name.to_owned();
    let hash = crypto::sha256(text.as_bytes());
    let token = Token { name, grants, hash };
    let line = checked_line(&token).map_err(|cause| file.error(cause))?;
    let locked = LockedFile::open(file, true)?;
    if locked.find(&token.name).is_some() {
        let cause = format!("a token with the name {} already exists", token.name);
        return Err(file.error(cause));
    }
    let appended = locked.append(&line).map_err(|error| write_failure(&error));
    appended.and_then(|()| deliver(&text)).map_err(|cause| {
        let state = match locked.undo_append() {
            Ok(()) => "no token was added",
            Err(_) => "the file may now have an entry for the lost token",
        };
        file.error(format!("{cause}; {state}"))
    })
}

/// Removes the token with this name from `file`.
///
/// # Errors
/// [`FileError`] if there is no such token, or the file is invalid or cannot be written.
pub fn remove(file: &FileSource, name: &str) -> Result<(), FileError> {
    check_name(name).map_err(|cause| file.error(cause))?;
    let locked = LockedFile::open(file, false)?;
    let line = locked.find(name);
    let line = line.ok_or_else(|| file.error(format!("no token has the name {name}")))?;
    let comment = format!("{:-<1$}", format!("# removed: {name} "), line.len());
    let start = (line.as_ptr().addr() - locked.text.text().as_ptr().addr()) as u64;
    locked
        .write(b"#", start)
        .and_then(|()| locked.write(comment.as_bytes(), start))
        .map_err(|error| file.error(write_failure(&error)))
}

/// Formats the line for `token`, and checks that a node can parse it.
fn checked_line(token: &Token) -> Result<String, String> {
    check_name(&token.name)?;
    let line = line::format(token);
    if line::contains_token(&line) {
        return Err("a prefix contains a token".to_owned());
    }
    line::parse(&line).map(|_| line)
}

fn write_failure(error: &io::Error) -> String {
    format!("cannot write the file: {error}")
}

/// A valid tokens file that no other edit can change until this value is dropped.
struct LockedFile {
    file: File,
    /// The exact bytes of the file when it was locked, including any byte order mark.
    text: TextFile,
}

impl LockedFile {
    fn open(source: &FileSource, creates: bool) -> Result<Self, FileError> {
        if fs::metadata(source.path()).is_ok_and(|it| !it.is_file()) {
            return Err(source.error("this is not a regular file"));
        }
        let mut options = File::options();
        options.read(true).write(true).create(creates).mode(0o600);
        let failure = |error| source.error(format!("cannot edit the file: {error}"));
        let file = options.open(source.path()).map_err(failure)?;
        let mut bytes = Vec::new();
        lock(&file)
            .and_then(|()| (&file).take(FILE_MAX_BYTES).read_to_end(&mut bytes))
            .map_err(failure)?;
        // Validate the file the way a node reads it. That gives the node's error messages, also for
        // a file in UTF-16.
        Tokens::parse(&source.read()?)?;
        let text = String::from_utf8(bytes)
            .ok()
            .filter(|it| !it.contains('\0'));
        let text = source.with_text(text.ok_or_else(|| {
            source.error("only UTF-8 can be edited; convert it with: iconv -f UTF-16 -t UTF-8")
        })?);
        Ok(Self { file, text })
    }

    /// Returns the line of the token with this name, as a slice of the file's text.
    fn find(&self, name: &str) -> Option<&str> {
        let mut lines = self.text.lines().map(|(_, text)| text);
        lines.find(|text| line::parse(text).is_ok_and(|token| token.name == name))
    }

    fn append(&self, line: &str) -> io::Result<()> {
        let text = self.text.text();
        let line_break = if text.contains("\r\n") { "\r\n" } else { "\n" };
        let lead = match text.chars().last() {
            None => HEADER,
            Some('\n') => "",
            Some(_) => line_break,
        };
        let (first, rest) = line.split_at(1);
        let staged = format!("{lead}#{rest}{line_break}");
        let end = text.len() as u64;
        if end + staged.len() as u64 > FILE_MAX_BYTES {
            let cause = "it would be too large for a node; delete the lines of removed tokens";
            return Err(io::Error::other(cause));
        }
        self.write(staged.as_bytes(), end)?;
        self.write(first.as_bytes(), end + lead.len() as u64)?;
        if text.is_empty() {
            self.sync_directory()?;
        }
        Ok(())
    }

    fn undo_append(&self) -> io::Result<()> {
        self.file.set_len(self.text.text().len() as u64)?;
        self.file.sync_all()
    }

    fn write(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)?;
        self.file.sync_all()
    }

    /// Syncs the parent directory, so that a newly created tokens file survives a power failure.
    fn sync_directory(&self) -> io::Result<()> {
        let mut directory = fs::canonicalize(self.text.source().path())?;
        directory.pop();
        match File::open(directory) {
            // A directory that may be written but not read cannot be synced.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
            directory => directory?.sync_all(),
        }
    }
}

fn lock(file: &File) -> io::Result<()> {
    for _ in 0..LOCK_ATTEMPTS {
        match file.try_lock() {
            #[expect(clippy::disallowed_methods, reason = "a file lock has no timed wait")]
            Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_PAUSE),
            result => return Ok(result?),
        }
    }
    Err(io::Error::other("another process keeps it locked"))
}
