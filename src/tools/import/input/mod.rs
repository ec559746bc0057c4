//! The input of an import, which can be read more than once even if it comes from a pipe.

pub(super) mod foreign;
pub(super) mod members;
pub(super) mod records;

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::os::fd::AsFd;
use std::path::Path;
use std::time::SystemTime;

use flate2::bufread::MultiGzDecoder;
use tempfile::SpooledTempFile;

use self::records::Records;
use crate::encoding::utf8_reader;
use crate::prose::format_bytes;
use crate::terminal::stdin_with_hint;
use crate::terminal::ticker::Ticker;

const BUFFER_BYTES: usize = 64 << 10;
/// The number of bytes at the start of a file that identify its format.
const SIGNATURE_BYTES: u64 = 512;
const GZIP_SIGNATURE: [u8; 2] = [0x1F, 0x8B];

/// Opens the file at `path`, or standard input if `path` is `None` or `-`.
pub(crate) fn open(path: Option<&Path>) -> Result<File, String> {
    if let Some(path) = path.filter(|path| *path != Path::new("-")) {
        foreign::check_directory(path)?;
        return File::open(path).map_err(|error| format!("{}: {error}", path.display()));
    }
    let stdin = stdin_with_hint().as_fd().try_clone_to_owned();
    let stdin = stdin.map_err(|error| format!("standard input: {error}"))?;
    Ok(stdin.into())
}

/// Returns storage for temporary data. Data beyond [`BUFFER_BYTES`] goes to an unnamed file, which
/// only this process can read. If no temporary directory is writable, all data stays in memory.
pub(super) fn scratch() -> SpooledTempFile {
    let has_directory = tempfile::tempfile().is_ok();
    SpooledTempFile::new(if has_directory {
        BUFFER_BYTES
    } else {
        usize::MAX
    })
}

/// Formats an I/O error of the temporary storage from [`scratch`], with advice on how to fix it.
pub(super) fn scratch_error(error: &io::Error) -> String {
    let directory = std::env::temp_dir();
    let directory = directory.display();
    format!("cannot use a temporary file in {directory}: {error}; name another directory in TMPDIR")
}

/// The input of an import, in a form that can be read more than once.
pub(super) enum Input {
    File {
        file: File,
        /// The file offset at which the input starts. It may be above 0 if the file is standard
        /// input, and part of it had been read before the import began.
        start: u64,
        version: (u64, SystemTime),
    },
    /// A copy of everything that a pipe or a terminal delivered.
    Copy(SpooledTempFile),
}

impl Input {
    /// Uses a regular file in place. Any other input, such as a pipe, is read to its end and copied
    /// to temporary storage.
    pub(super) fn new(mut file: File) -> Result<Self, String> {
        if !file.metadata().map_err(read_error)?.is_file() {
            return copy(file).map(Self::Copy);
        }
        Ok(Self::File {
            start: file.stream_position().map_err(read_error)?,
            version: version_of(&file).map_err(read_error)?,
            file,
        })
    }

    /// Returns the records from the start of the input, decompressed and decoded. Fails if the
    /// first bytes identify a format that the import does not read.
    pub(super) fn records(&mut self) -> Result<Records<'_>, String> {
        let (mut start, mut bytes) = peek(self.rewind().map_err(read_error)?)?;
        if start.starts_with(&GZIP_SIGNATURE) {
            (start, bytes) = peek(Box::new(Gzip(MultiGzDecoder::new(bytes))))?;
        }
        foreign::check_signature(&start)?;
        let (start, text) = peek(utf8_reader(bytes).map_err(read_error)?)?;
        foreign::check_start_of_text(&start)?;
        Ok(Records::new(text))
    }

    /// Fails if the file has been modified since it was opened, because the content that the import
    /// validated may then differ from the content that it writes.
    pub(super) fn check_unchanged(&self) -> Result<(), String> {
        match self {
            Self::File { file, version, .. } if version_of(file).ok() != Some(*version) => {
                Err("the file changed while it was read; import it when it is complete".to_owned())
            }
            _ => Ok(()),
        }
    }

    fn rewind(&mut self) -> io::Result<Box<dyn Read + '_>> {
        match self {
            Self::File { file, start, .. } => {
                file.seek(SeekFrom::Start(*start))?;
                Ok(Box::new(file))
            }
            Self::Copy(copy) => {
                copy.rewind()?;
                Ok(Box::new(copy))
            }
        }
    }
}

/// A gzip decompressor whose error messages say that the gzip data is cut off or damaged.
struct Gzip<R>(MultiGzDecoder<R>);

impl<R: BufRead> Read for Gzip<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| {
            if error.raw_os_error().is_some() {
                return error;
            }
            io::Error::other(format!("the gzip data is cut off or damaged ({error})"))
        })
    }
}

fn version_of(file: &File) -> io::Result<(u64, SystemTime)> {
    let metadata = file.metadata()?;
    Ok((metadata.len(), metadata.modified()?))
}

fn copy(pipe: File) -> Result<SpooledTempFile, String> {
    let mut pipe = BufReader::with_capacity(BUFFER_BYTES, pipe);
    let mut copy = scratch();
    let mut ticker = Ticker::start();
    let mut bytes = 0;
    loop {
        let chunk = pipe.fill_buf().map_err(read_error)?;
        if chunk.is_empty() {
            return Ok(copy);
        }
        copy.write_all(chunk)
            .map_err(|error| scratch_error(&error))?;
        let length = chunk.len();
        bytes += length as u64;
        ticker.tick(|| format!("{} of input received", format_bytes(bytes)));
        pipe.consume(length);
    }
}

/// Returns the first bytes of `reader`, and a buffered reader that still starts with them.
fn peek<'a>(mut reader: Box<dyn Read + 'a>) -> Result<(Vec<u8>, Box<dyn BufRead + 'a>), String> {
    let mut start = Vec::new();
    let read = (&mut reader).take(SIGNATURE_BYTES).read_to_end(&mut start);
    read.map_err(read_error)?;
    let whole = io::Cursor::new(start.clone()).chain(reader);
    Ok((
        start,
        Box::new(BufReader::with_capacity(BUFFER_BYTES, whole)),
    ))
}

#[expect(
    clippy::needless_pass_by_value,
    reason = "it is an argument of `map_err`"
)]
fn read_error(error: io::Error) -> String {
    format!("cannot read the input: {error}")
}
