//! The file that says what a directory is: its format, its identity, and its cluster.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use super::error::{DiskError, system};
use super::log;

/// The format that is written here. Every earlier one is read, too.
const FORMAT: u32 = 2;
/// Tells what the directory is, to people and to later versions.
const LABEL: &str = "causet-format";
/// A file system of its own has this at its top.
const NOBODYS: &str = "lost+found";

/// What the file says after the format, a line each.
#[derive(Debug)]
pub(super) struct Label {
    /// Tells the directory from all others but its copies.
    pub(super) id: String,
    cluster: Option<String>,
    /// The format that the file named when it was read.
    format: u32,
}

impl Label {
    /// Makes sure that the directory is one of causet's, of a known format, and of no other cluster. An empty or missing one becomes that.
    pub(super) fn claim(
        path: &Path,
        cluster: Option<&str>,
        random: u64,
    ) -> Result<Self, DiskError> {
        make(path).map_err(|error| system(path, "make the directory", error))?;
        let file = path.join(LABEL);
        let text = match fs::read_to_string(&file) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                check_empty(path)?;
                let (id, cluster) = (format!("{random:016x}"), cluster.map(str::to_owned));
                let format = FORMAT;
                return Self {
                    id,
                    cluster,
                    format,
                }
                .write(path);
            }
            Err(error) => return Err(system(&file, "read", error)),
        };
        let mut lines = text.lines().map(str::trim);
        let format = check_format(path, lines.next().unwrap_or_default())?;
        let id = lines.next().unwrap_or_default().to_owned();
        let found = lines.find(|line| !line.is_empty());
        match found.map(str::to_lowercase) {
            Some(found) if cluster != Some(&found) => Err(DiskError::WrongCluster {
                path: path.to_owned(),
                found,
                configured: cluster.map(str::to_owned),
            }),
            cluster => Ok(Self {
                id,
                cluster,
                format,
            }),
        }
    }

    /// Records the first cluster name that the directory is used with, and the current format. This
    /// precedes any record of that format, which an earlier version would take for damage.
    pub(super) fn update(self, path: &Path, cluster: Option<&str>) -> Result<Self, DiskError> {
        if self.cluster.as_deref() == cluster && self.format == FORMAT {
            return Ok(self);
        }
        let cluster = cluster.map(str::to_owned);
        Self { cluster, ..self }.write(path)
    }

    /// It is there as a whole, or not at all.
    fn write(self, path: &Path) -> Result<Self, DiskError> {
        let label = path.join(LABEL);
        let draft = label.with_extension("new");
        let written = File::create(&draft).and_then(|mut file| {
            writeln!(file, "{FORMAT}\n{}", self.id)?;
            if let Some(cluster) = &self.cluster {
                writeln!(file, "{cluster}")?;
            }
            file.sync_all()?;
            fs::rename(&draft, label)?;
            File::open(path)?.sync_all()
        });
        written.map_err(|error| system(path, "write into", error))?;
        Ok(self)
    }
}

/// It is there after a power cut, too.
fn make(path: &Path) -> io::Result<()> {
    let missing = path.ancestors().take_while(|path| !path.exists());
    let missing: Vec<&Path> = missing.collect();
    fs::create_dir_all(path)?;
    for made in missing {
        let parent = made
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty());
        File::open(parent.unwrap_or(Path::new(".")))?.sync_all()?;
    }
    Ok(())
}

fn check_empty(path: &Path) -> Result<(), DiskError> {
    let entries = fs::read_dir(path).map_err(|error| system(path, "read the directory", error))?;
    let names = entries.flatten().map(|entry| entry.file_name());
    let mut names = names.map(|name| name.to_string_lossy().into_owned());
    let Some(found) = names.find(|name| name != NOBODYS && !name.starts_with(LABEL)) else {
        return Ok(());
    };
    let path = path.to_owned();
    if log::is_there(&path).is_ok_and(|is_ours| is_ours) {
        let problem = format!("{LABEL} is missing");
        Err(DiskError::Corrupt { path, problem })
    } else {
        Err(DiskError::NotDataDirectory { path, found })
    }
}

fn check_format(path: &Path, format: &str) -> Result<u32, DiskError> {
    match format.parse::<u32>() {
        Ok(found) if (1..=FORMAT).contains(&found) => Ok(found),
        Ok(found) if found > FORMAT => Err(DiskError::NewerFormat {
            path: path.to_owned(),
            found: found.to_string(),
            supported: FORMAT,
        }),
        _ => Err(DiskError::Corrupt {
            path: path.to_owned(),
            problem: format!("{LABEL} does not name a format"),
        }),
    }
}
