//! The `causet-format` file, which marks a data directory. Its lines are the format number, the
//! directory's ID and, optionally, the cluster name.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use super::error::{DiskError, io_error};
use super::log;

/// The format that this version writes. It also reads all earlier formats.
const FORMAT: u32 = 2;
const FILE_NAME: &str = "causet-format";
/// Some file systems create this entry in their root directory. A directory with only this entry
/// counts as empty.
const LOST_AND_FOUND: &str = "lost+found";

/// The contents of the `causet-format` file.
#[derive(Debug)]
pub(super) struct FormatFile {
    /// The directory's random ID. Only copies of the directory have the same one.
    pub(super) id: String,
    cluster: Option<String>,
    /// The format number that the file contained when it was read.
    format: u32,
}

impl FormatFile {
    /// Reads the file, and checks that the format is supported and that the directory belongs to no
    /// other cluster. An empty or missing directory is initialized, with `random` as its ID.
    pub(super) fn open_or_create(
        path: &Path,
        cluster: Option<&str>,
        random: u64,
    ) -> Result<Self, DiskError> {
        create_directory(path).map_err(|error| io_error(path, "create the directory", error))?;
        let file = path.join(FILE_NAME);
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
            Err(error) => return Err(io_error(&file, "read", error)),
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

    /// Writes the current format number to the file. Adds the cluster name if the file had none.
    /// Call this before writing any log record. Otherwise an earlier version of causet would report
    /// the newer records as corruption.
    pub(super) fn update(self, path: &Path, cluster: Option<&str>) -> Result<Self, DiskError> {
        if self.cluster.as_deref() == cluster && self.format == FORMAT {
            return Ok(self);
        }
        let cluster = cluster.map(str::to_owned);
        Self { cluster, ..self }.write(path)
    }

    /// Replaces the file atomically and syncs it.
    fn write(self, path: &Path) -> Result<Self, DiskError> {
        let target = path.join(FILE_NAME);
        let temporary = target.with_extension("new");
        let written = File::create(&temporary).and_then(|mut file| {
            writeln!(file, "{FORMAT}\n{}", self.id)?;
            if let Some(cluster) = &self.cluster {
                writeln!(file, "{cluster}")?;
            }
            file.sync_all()?;
            fs::rename(&temporary, target)?;
            File::open(path)?.sync_all()
        });
        written.map_err(|error| io_error(path, "write to", error))?;
        Ok(self)
    }
}

/// Creates a directory and its missing ancestors. Syncs the parent of each new directory, so that
/// the new directories survive a power failure.
fn create_directory(path: &Path) -> io::Result<()> {
    let missing = path.ancestors().take_while(|path| !path.exists());
    let missing: Vec<&Path> = missing.collect();
    fs::create_dir_all(path)?;
    for created in missing {
        let parent = created
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty());
        File::open(parent.unwrap_or(Path::new(".")))?.sync_all()?;
    }
    Ok(())
}

/// Checks that a directory without a `causet-format` file is empty. Reports the directory as
/// damaged if it holds log segments, and as not a data directory if it holds other files.
fn check_empty(path: &Path) -> Result<(), DiskError> {
    let entries =
        fs::read_dir(path).map_err(|error| io_error(path, "read the directory", error))?;
    let names = entries.flatten().map(|entry| entry.file_name());
    let mut names = names.map(|name| name.to_string_lossy().into_owned());
    let Some(found) = names.find(|name| name != LOST_AND_FOUND && !name.starts_with(FILE_NAME))
    else {
        return Ok(());
    };
    let path = path.to_owned();
    if log::has_segments(&path).is_ok_and(|has_segments| has_segments) {
        let problem = format!("{FILE_NAME} is missing");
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
            problem: format!("{FILE_NAME} does not start with a format number"),
        }),
    }
}
