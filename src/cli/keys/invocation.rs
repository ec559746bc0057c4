//! One run of a key command such as `get` or `list`. It holds the client session, and all of the
//! command's standard output passes through it.
//!
//! The session is saved before each print. The reader of the output may start another command at
//! once, as in `causet list | while read …`, and that command must see at least the printed data.

use std::cell::{Cell, RefCell};
use std::io::{self, IsTerminal};
use std::pin::pin;
use std::time::Duration;

use causet_client::Session;
use futures::future::{Either, select};

use super::notices;
use super::session_file::SessionFile;
use crate::cli::output::{self, OutputError};
use crate::prose::and_list;
use crate::terminal::eprint_line;

/// If a command has printed nothing after this time, it shows a notice on the terminal that the
/// response is slow.
const SLOW_NOTICE_AFTER: Duration = Duration::from_secs(1);

/// The reason why a key command did not succeed.
#[derive(Debug, thiserror::Error)]
pub(super) enum KeyError {
    #[error(transparent)]
    Client(#[from] causet_client::Error),
    #[error(transparent)]
    Output(#[from] OutputError),
    #[error("{0:?} does not exist")]
    Absent(String),
    #[error("{} do not exist", and_list(.0.iter().map(|key| format!("{key:?}"))))]
    SeveralAbsent(Vec<String>),
    #[error("nothing was done")]
    Declined,
    /// The session file could not be written. The output that depends on the unsaved session was
    /// not printed.
    #[error("{0}")]
    NotSaved(String),
    #[error("the list is incomplete: -0 cannot print {0:?}, which contains NUL; use --json")]
    ContainsNul(String),
}

#[derive(Debug)]
pub(super) struct Invocation {
    pub(super) session: Session,
    /// The file in which the session is saved, or `None` if it is not saved.
    file: RefCell<Option<SessionFile>>,
    has_printed: Cell<bool>,
}

impl Invocation {
    pub(super) fn new(session: Session, file: Option<SessionFile>) -> Self {
        Self {
            session,
            file: RefCell::new(file),
            has_printed: Cell::new(false),
        }
    }

    /// Runs `work`, and then saves the session. The session is saved after an error too, because
    /// "does not exist" may reflect a delete that later commands must also see.
    pub(super) async fn run(
        &self,
        work: impl AsyncFnOnce(&Self) -> Result<(), KeyError>,
    ) -> Result<(), KeyError> {
        let work = pin!(work(self));
        let slow = pin!(tokio::time::sleep(SLOW_NOTICE_AFTER));
        let result = match select(work, slow).await {
            Either::Left((result, _)) => result,
            Either::Right(((), work)) => {
                if !self.has_printed.get() && io::stderr().is_terminal() {
                    eprint_line("no response yet; trying for up to 10 s");
                }
                work.await
            }
        };
        for warning in notices::warnings(&self.session.report()) {
            eprint_line(&warning);
        }
        let saved = self.save();
        match result {
            // Report the client library's error in preference to a failure to save the session,
            // because the library's error tells whether a write has happened.
            Err(KeyError::Client(_)) => result,
            _ => saved.and(result),
        }
    }

    /// Turns off the notice of a slow response, for a command that shows its own progress.
    pub(super) fn mute(&self) {
        self.has_printed.set(true);
    }

    /// Saves the session, and then writes `text` to standard output.
    pub(super) fn print(&self, text: &str) -> Result<(), KeyError> {
        self.save()?;
        self.has_printed.set(true);
        Ok(output::print(text)?)
    }

    fn save(&self) -> Result<(), KeyError> {
        match &mut *self.file.borrow_mut() {
            Some(file) => file.save(&self.session).map_err(KeyError::NotSaved),
            None => Ok(()),
        }
    }
}
