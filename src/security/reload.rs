//! Reloads parsed values, such as credentials, when their files change.
//!
//! A thread polls the files' contents. Unlike change notifications or modification times, polling
//! the contents also follows a replaced file and a swapped symbolic link, which is how Kubernetes
//! updates a mount.
//!
//! New contents count only once two polls in a row have read them, so a file that is being written
//! is not taken for a complete, shorter file. Invalid contents leave the last good value in use,
//! unless a part of them is valid by itself.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{fmt, io, thread};

use tokio::sync::watch;

use super::file::{FileError, FileSource, TextFile};

/// The time between two reads of the files. A change takes effect within twice this time.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A value that is parsed from files, and replaced whenever the files change to valid contents.
/// Clones see the same updates.
#[derive(Debug)]
pub struct Reloaded<T> {
    value: watch::Receiver<Arc<T>>,
    is_outdated: Arc<AtomicBool>,
}

impl<T> Reloaded<T> {
    /// Returns a value that never changes.
    pub fn fixed(value: T) -> Self {
        Self::replaceable(value).1
    }

    /// Returns a value, and the sender that replaces it.
    pub fn replaceable(value: T) -> (watch::Sender<Arc<T>>, Self) {
        let (sender, value) = watch::channel(Arc::new(value));
        let is_outdated = Arc::default();
        (sender, Self { value, is_outdated })
    }

    /// Returns the value that is in use.
    pub fn current(&self) -> Arc<T> {
        self.value.borrow().clone()
    }

    /// Waits until the value has been replaced since this clone's last call, and returns the new
    /// value.
    pub async fn changed(&mut self) -> Arc<T> {
        if self.value.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
        self.value.borrow_and_update().clone()
    }

    /// True while the files are invalid, so that the value comes from their earlier contents, or
    /// from their valid part.
    pub fn is_outdated(&self) -> bool {
        self.is_outdated.load(Ordering::Relaxed)
    }
}

impl<T> Clone for Reloaded<T> {
    fn clone(&self) -> Self {
        Self {
            value: self.value.clone(),
            is_outdated: self.is_outdated.clone(),
        }
    }
}

/// The valid part of some files, and their first defect.
type Parsed<T> = (T, Option<FileError>);

/// Polls the files of several [`Reloaded`] values.
#[derive(Default)]
pub struct Reloader {
    polls: Vec<Box<dyn FnMut() + Send>>,
}

/// A guard that keeps a started [`Reloader`] running. Dropping the guard stops the reloader.
#[derive(Debug)]
pub struct ReloadGuard {
    _stop: mpsc::Sender<()>,
}

impl Reloader {
    /// Reads and parses `sources`, and does so again whenever a poll finds that they have changed.
    /// If any source is not a regular file, none of them is polled, because a source such as a pipe
    /// can be read only once.
    ///
    /// # Errors
    /// [`FileError`] if the present contents are unreadable or invalid.
    pub fn follow<T: Send + Sync + 'static, const N: usize>(
        &mut self,
        sources: [FileSource; N],
        parse: impl Fn(&[TextFile; N]) -> Result<T, FileError> + Send + 'static,
    ) -> Result<Reloaded<T>, FileError> {
        self.follow_checked(sources, parse, |_, _| Ok(()))
    }

    /// Like [`Self::follow`], but a new value replaces the one in use only if `check(new, in_use)`
    /// passes. The check is repeated at each poll, because its result may depend on the time.
    ///
    /// # Errors
    /// [`FileError`] if the present contents are unreadable or invalid.
    pub fn follow_checked<T: Send + Sync + 'static, const N: usize>(
        &mut self,
        sources: [FileSource; N],
        parse: impl Fn(&[TextFile; N]) -> Result<T, FileError> + Send + 'static,
        check: impl Fn(&T, &T) -> Result<(), FileError> + Send + 'static,
    ) -> Result<Reloaded<T>, FileError> {
        let parse = move |files: &[TextFile; N]| match files.iter().find_map(TextFile::defect) {
            Some(defect) => Err(defect),
            None => Ok((parse(files)?, None)),
        };
        self.follow_files(sources, parse, check)
    }

    /// Like [`Self::follow`], for files whose valid part takes effect despite a defect elsewhere.
    /// `parse` returns that part, and the defect if there is one.
    ///
    /// # Errors
    /// [`FileError`] if the present contents are unreadable or have a defect.
    pub fn follow_in_part<T: Send + Sync + 'static, const N: usize>(
        &mut self,
        sources: [FileSource; N],
        parse: impl Fn(&[TextFile; N]) -> Parsed<T> + Send + 'static,
    ) -> Result<Reloaded<T>, FileError> {
        let parse = move |files: &[TextFile; N]| {
            let (value, defect) = parse(files);
            Ok((value, files.iter().find_map(TextFile::defect).or(defect)))
        };
        self.follow_files(sources, parse, |_, _| Ok(()))
    }

    fn follow_files<T: Send + Sync + 'static, const N: usize>(
        &mut self,
        sources: [FileSource; N],
        parse: impl Fn(&[TextFile; N]) -> Result<Parsed<T>, FileError> + Send + 'static,
        check: impl Fn(&T, &T) -> Result<(), FileError> + Send + 'static,
    ) -> Result<Reloaded<T>, FileError> {
        let first = read_all(&sources, FileSource::read)?;
        let (value, defect) = parse(&first)?;
        let (sender, reloaded) = Reloaded::replaceable(defect.map_or(Ok(value), Err)?);
        if !sources.iter().all(|source| source.path().is_file()) {
            return Ok(reloaded);
        }
        let is_outdated = reloaded.is_outdated.clone();
        let mut changes = Changes::starting_at(Ok(first));
        let mut candidate = None;
        self.on_poll(move || {
            let settled = changes.settled(read_all(&sources, FileSource::read_regular));
            let is_news = settled.is_some();
            if let Some(contents) = settled {
                let parsed = contents.and_then(|files| parse(&files));
                candidate = Some(parsed.map(|(value, defect)| (Arc::new(value), defect)));
            }
            let Some(parsed) = candidate.clone() else {
                return;
            };
            let checked = parsed.and_then(|new| check(&new.0, &sender.borrow()).map(|()| new));
            is_outdated.store(!matches!(checked, Ok((_, None))), Ordering::Relaxed);
            match checked {
                Ok((value, defect)) => {
                    candidate = None;
                    sender.send_replace(value);
                    match defect {
                        None => log::info!("reloaded {}", sources[0]),
                        Some(defect) => log::warn!("{defect}; only the valid lines are in use"),
                    }
                }
                Err(error) if is_news => log::warn!("{error}; the last good version stays in use"),
                Err(_) => {}
            }
        });
        Ok(reloaded)
    }

    /// Runs `task` at each poll, after the checks of the files that were registered earlier.
    pub fn on_poll(&mut self, task: impl FnMut() + Send + 'static) {
        self.polls.push(Box::new(task));
    }

    fn poll(&mut self) {
        for poll in &mut self.polls {
            poll();
        }
    }

    /// Starts the polling, on a thread of its own because a network mount can block.
    ///
    /// # Errors
    /// If the system refuses the thread.
    pub fn start(mut self) -> io::Result<ReloadGuard> {
        let (stop, stopped) = mpsc::channel();
        if !self.polls.is_empty() {
            let thread = thread::Builder::new().name("reload".to_owned());
            thread.spawn(move || {
                self.poll();
                while stopped.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    self.poll();
                }
            })?;
        }
        Ok(ReloadGuard { _stop: stop })
    }
}

impl fmt::Debug for Reloader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reloader").finish_non_exhaustive()
    }
}

fn read_all<const N: usize>(
    sources: &[FileSource; N],
    read: fn(&FileSource) -> Result<TextFile, FileError>,
) -> Result<[TextFile; N], FileError> {
    let files: Result<Vec<_>, _> = sources.iter().map(read).collect();
    Ok(files?.try_into().expect("each source gives one file"))
}

/// Detects that a polled value has changed and has then stayed the same for one poll.
struct Changes<T> {
    reported: T,
    previous: T,
}

impl<T: Clone + PartialEq> Changes<T> {
    fn starting_at(value: T) -> Self {
        Self {
            reported: value.clone(),
            previous: value,
        }
    }

    /// Returns `polled` if it equals the previous poll's value and differs from the last one
    /// returned.
    fn settled(&mut self, polled: T) -> Option<T> {
        let is_settled = polled == self.previous && polled != self.reported;
        self.previous = polled;
        is_settled.then(|| {
            self.reported = self.previous.clone();
            self.previous.clone()
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;
    use std::path::Path;

    use super::*;

    fn follow_number(path: &Path) -> (Reloader, Reloaded<u32>) {
        let mut reloader = Reloader::default();
        let parse = |[file]: &[TextFile; 1]| {
            let number = file.text().parse();
            number.map_err(|_| file.error_at(1, "not a number"))
        };
        let number = reloader.follow([FileSource::new("--number-file", path)], parse);
        (reloader, number.unwrap())
    }

    fn poll_twice(reloader: &mut Reloader) {
        reloader.poll();
        reloader.poll();
    }

    #[test]
    fn a_file_that_is_still_being_written_is_not_applied() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("number");
        fs::write(&path, "1").unwrap();
        let (mut reloader, number) = follow_number(&path);
        for (text, expected) in [("2", 1), ("23", 1), ("234", 1), ("234", 234)] {
            fs::write(&path, text).unwrap();
            reloader.poll();
            assert_eq!(*number.current(), expected, "{text}");
        }
    }

    #[test]
    fn an_invalid_or_missing_file_leaves_the_last_good_value_in_use() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("number");
        fs::write(&path, "1").unwrap();
        let (mut reloader, number) = follow_number(&path);
        let mut state_after = |change: io::Result<()>| {
            change.unwrap();
            poll_twice(&mut reloader);
            (*number.current(), number.is_outdated())
        };
        assert_eq!(state_after(fs::write(&path, "x")), (1, true));
        assert_eq!(state_after(fs::write(&path, "1")), (1, false));
        assert_eq!(state_after(fs::remove_file(&path)), (1, true));
        assert_eq!(state_after(fs::write(&path, "2")), (2, false));
    }

    #[test]
    fn a_value_that_fails_its_check_is_taken_once_it_passes() {
        let directory = tempfile::tempdir().unwrap();
        let source = FileSource::new("--number-file", &directory.path().join("number"));
        fs::write(source.path(), "1").unwrap();
        let mut reloader = Reloader::default();
        let is_due = Arc::new(AtomicBool::new(false));
        let passes = is_due.clone();
        let error = source.error("too early");
        let check = move |_: &String, _: &String| {
            let passes = passes.load(Ordering::Relaxed);
            passes.ok_or_else(|| error.clone())
        };
        let parse = |[file]: &[TextFile; 1]| Ok(file.text().to_owned());
        let text = reloader.follow_checked([source.clone()], parse, check);
        let text = text.unwrap();
        fs::write(source.path(), "2").unwrap();
        poll_twice(&mut reloader);
        assert_eq!((text.current().as_str(), text.is_outdated()), ("1", true));
        is_due.store(true, Ordering::Relaxed);
        reloader.poll();
        assert_eq!((text.current().as_str(), text.is_outdated()), ("2", false));
    }

    #[test]
    fn a_pipe_in_place_of_a_file_does_not_block_the_polling() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("number");
        fs::write(&path, "1").unwrap();
        let (mut reloader, number) = follow_number(&path);
        fs::remove_file(&path).unwrap();
        let created = std::process::Command::new("mkfifo").arg(&path).status();
        assert!(created.unwrap().success());
        poll_twice(&mut reloader);
        assert_eq!((*number.current(), number.is_outdated()), (1, true));
    }

    #[test]
    fn every_swap_of_a_symbolic_link_is_followed() {
        let directory = tempfile::tempdir().unwrap();
        let link = directory.path().join("link");
        let next = directory.path().join("next");
        let swap_to = |version: u32| {
            let target = directory.path().join(version.to_string());
            fs::write(&target, version.to_string()).unwrap();
            symlink(target, &next).unwrap();
            fs::rename(&next, &link).unwrap();
        };
        swap_to(1);
        let (mut reloader, number) = follow_number(&link);
        for version in 2..5 {
            swap_to(version);
            poll_twice(&mut reloader);
            assert_eq!(*number.current(), version);
        }
    }
}
