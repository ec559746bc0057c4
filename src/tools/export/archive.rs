//! Manages a directory of periodic exports: names each new file, and deletes the oldest files.
//!
//! An export that has warnings, for example because of a network partition, is marked as partial in
//! its file name. The newest export that is not partial is always kept, so a long outage cannot
//! displace the last export that has the writes of every region. If the whole cluster has begun
//! again without its data, no node knows of the loss. The last export from before it is then set
//! aside.

use std::path::{Path, PathBuf};
use std::{fs, io};

use time::UtcDateTime;

/// The pattern of an export's file name before its suffix, with 0 standing for any digit. The names
/// sort by time.
const STEM_FORM: &str = "causet-0000-00-00T00-00-00.000Z";
const WHOLE: &str = ".jsonl";
const PARTIAL: &str = "-partial.jsonl";
const BEFORE_LOSS: &str = "-before-loss.jsonl";

/// The directory and the time-stamped file name of one new export.
#[derive(Debug)]
pub(crate) struct Archive {
    directory: PathBuf,
    stem: String,
}

impl Archive {
    /// Chooses the file name of a new export from the current time. Creates `directory` if it is
    /// missing.
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        Ok(Self {
            directory: directory.to_owned(),
            stem: stem_at(UtcDateTime::now()),
        })
    }

    /// Returns the path to write to. The file name marks the export as partial until [`Self::file`]
    /// renames the file.
    pub(crate) fn draft(&self) -> PathBuf {
        self.path(PARTIAL)
    }

    fn path(&self, suffix: &str) -> PathBuf {
        self.directory.join(format!("{}{suffix}", self.stem))
    }

    /// Gives the finished export its final name, and returns its path. Deletes older exports until
    /// `count` are left, but always keeps the newest one that is not partial.
    pub(crate) fn file(&self, is_partial: bool, count: usize) -> io::Result<PathBuf> {
        let path = self.path(if is_partial { PARTIAL } else { WHOLE });
        fs::rename(self.draft(), &path)?;
        let others = self.others()?;
        let last_whole = others
            .iter()
            .rfind(|it| is_partial && !it.ends_with(PARTIAL));
        for name in others
            .iter()
            .rev()
            .skip(count - 1)
            .filter(|it| Some(*it) != last_whole)
        {
            fs::remove_file(self.directory.join(name))?;
        }
        Ok(path)
    }

    /// Renames the newest export that is not partial if it is older than all data of the cluster,
    /// which begin at `first_run_ms`. Returns the new path, under which it is never deleted.
    pub(crate) fn set_aside(&self, first_run_ms: u64) -> io::Result<Option<PathBuf>> {
        let first_run =
            UtcDateTime::from_unix_timestamp_nanos(i128::from(first_run_ms) * 1_000_000);
        let first_stem = first_run.map_or_default(stem_at);
        let last_whole = self
            .others()?
            .into_iter()
            .rfind(|it| !it.ends_with(PARTIAL));
        let Some(name) = last_whole.filter(|it| *it < first_stem) else {
            return Ok(None);
        };
        let path = self.directory.join(name.replace(WHOLE, BEFORE_LOSS));
        fs::rename(self.directory.join(name), &path)?;
        Ok(Some(path))
    }

    /// Returns the names of the earlier exports, the oldest first.
    fn others(&self) -> io::Result<Vec<String>> {
        let mut others = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let name = entry?.file_name().into_string().ok();
            others.extend(name.filter(|it| is_export(it) && !it.starts_with(&self.stem)));
        }
        others.sort_unstable();
        Ok(others)
    }
}

fn stem_at(time: UtcDateTime) -> String {
    let (hour, minute, second, ms) = time.as_hms_milli();
    let date = time.date();
    format!("causet-{date}T{hour:02}-{minute:02}-{second:02}.{ms:03}Z")
}

fn is_export(name: &str) -> bool {
    let form = name.replace(|it: char| it.is_ascii_digit(), "0");
    matches!(form.strip_prefix(STEM_FORM), Some(WHOLE | PARTIAL))
}
