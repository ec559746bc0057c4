//! The file that keeps the client's causal metadata between runs of the key commands.
//!
//! Several commands may use one file at once. The file holds a set of metadata tokens, and each
//! save is a three-way merge under a lock: a command replaces the tokens that it has read from the
//! file, and keeps those that other commands have added since.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::ErrorKind::{NotADirectory, NotFound};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use causet_client::Session;
use serde_json::value::RawValue;

use crate::cli::variables::Variables;
use crate::terminal::{eprint_line, escape};

/// A session file that was loaded and can be saved again.
#[derive(Debug)]
pub(super) struct SessionFile {
    path: PathBuf,
    /// True if the user chose the path. A failed save is then an error; otherwise it is a warning.
    is_explicit: bool,
    /// The contents of the file when this command last read or wrote it.
    base: String,
    /// True once a save has failed. The failure is reported only once.
    has_failed: bool,
}

impl SessionFile {
    /// Restores `session` from the session file, unless `fresh` is set. `explicit` is the path from
    /// the command line. Returns `None` if no path is given and there is no home directory.
    pub(super) fn load(
        explicit: Option<&Path>,
        variables: &Variables,
        session: &Session,
        fresh: bool,
    ) -> Result<Option<Self>, String> {
        let explicit = explicit.or_else(|| variables.text("CAUSET_SESSION").map(Path::new));
        let Some(path) = explicit
            .map(Path::to_owned)
            .or_else(|| default_path(variables))
        else {
            return Ok(None);
        };
        let initial = match read(&path) {
            initial if fresh => initial.unwrap_or_default(),
            initial => initial
                .and_then(|initial| restore(session, &initial).map(|()| initial))
                .map_err(|error| {
                    let path = path.display();
                    format!(
                        "cannot load the session from {path}: {error}. Use --fresh to replace it"
                    )
                })?,
        };
        let is_explicit = explicit.is_some();
        Ok(Some(Self {
            path,
            is_explicit,
            base: initial,
            has_failed: false,
        }))
    }

    /// Saves the session if it has changed. First merges into the session the causal metadata that
    /// other commands have added to the file.
    pub(super) fn save(&mut self, session: &Session) -> Result<(), String> {
        if self.has_failed || session.save() == self.base {
            return Ok(());
        }
        let Err(error) = write(&self.path, &self.base, session) else {
            self.base = session.save();
            return Ok(());
        };
        self.has_failed = true;
        let path = self.path.display();
        let reason = format!("the next command may see older data: cannot write {path}: {error}");
        if self.is_explicit {
            return Err(reason);
        }
        // A failure to save at the default path is only a warning. A user without a home directory,
        // as in a container, can then still read and write keys.
        eprint_line(&format!("causet: {}", escape::line(&reason)));
        Ok(())
    }
}

/// Replaces the session file atomically, while holding a lock on the file's directory. Only the
/// current user can read the new file.
fn write(path: &Path, base: &str, session: &Session) -> io::Result<()> {
    // A device, such as /dev/null, must not be replaced by a file.
    if fs::metadata(path).is_ok_and(|metadata| !metadata.is_file()) {
        return fs::write(path, session.save());
    }
    // Resolve symbolic links first. Replacing the link itself would leave this command with a
    // different file than the commands that use the link's target.
    let path = &fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let directory = match path.parent() {
        Some(directory) if directory != Path::new("") => directory,
        _ => Path::new("."),
    };
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)?;
    let lock = File::open(directory)?;
    lock.lock()?;
    // A damaged file is overwritten, because this command does not depend on the file's contents.
    let current = read(path).unwrap_or_default();
    let known = tokens(base);
    for token in tokens(&current).difference(&known) {
        let _ = session.restore(token);
    }
    // The temporary name is fixed, so that files left by killed commands cannot pile up.
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    let _ = fs::remove_file(directory.join(&name));
    let mut file = tempfile::Builder::new()
        .prefix(&name)
        .rand_bytes(0)
        .tempfile_in(directory)?;
    file.write_all(session.save().as_bytes())?;
    file.persist(path)?;
    Ok(())
}

/// Returns the causal metadata tokens of a saved session, which is either a JSON array of tokens or
/// a single token.
fn tokens(saved: &str) -> BTreeSet<&str> {
    match serde_json::from_str::<Vec<&RawValue>>(saved) {
        Ok(tokens) => tokens.into_iter().map(RawValue::get).collect(),
        Err(_) => BTreeSet::from([saved]),
    }
}

/// Reads the file. A missing file gives an empty string, which starts a new session.
fn read(path: &Path) -> io::Result<String> {
    match fs::read_to_string(path) {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(String::new()),
        read => read,
    }
}

fn restore(session: &Session, saved: &str) -> io::Result<()> {
    if saved.is_empty() {
        return Ok(());
    }
    session.restore(saved).map_err(io::Error::other)
}

/// Returns `causet/session.json` in `XDG_STATE_HOME`, or else in `~/.local/state`.
fn default_path(variables: &Variables) -> Option<PathBuf> {
    let state = variables.text("XDG_STATE_HOME").map(Path::new);
    // The XDG Base Directory Specification says to ignore relative paths.
    let state = state
        .filter(|state| state.is_absolute())
        .map(Path::to_owned);
    let home = || Some(Path::new(variables.text("HOME")?).join(".local/state"));
    Some(state.or_else(home)?.join("causet/session.json"))
}
