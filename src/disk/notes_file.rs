//! The `members` file, which holds a node's [`MemberNotes`]: the XXH3-64 hash of the rest of the
//! file (little-endian), and then the notes in postcard format. Release 0.7.0 ignores the file.

use std::path::Path;
use std::{fs, io};

use xxhash_rust::xxh3::xxh3_64;

use super::files;
use crate::core::membership::view::MemberNotes;

const FILE_NAME: &str = "members";

/// Reads the notes. A missing or damaged file counts as empty, because the members report again.
pub(super) fn read(directory: &Path) -> MemberNotes {
    let path = directory.join(FILE_NAME);
    let notes = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return MemberNotes::default(),
        contents => contents.ok().and_then(|it| decode(&it)),
    };
    notes.unwrap_or_else(|| {
        let path = path.display();
        log::warn!("cannot read {path}; the members' regions are unknown until they report them");
        MemberNotes::default()
    })
}

fn decode(contents: &[u8]) -> Option<MemberNotes> {
    let (hash, fields) = contents.split_first_chunk()?;
    (u64::from_le_bytes(*hash) == xxh3_64(fields)).then(|| postcard::from_bytes(fields).ok())?
}

/// Replaces the file atomically and syncs it.
pub(super) fn write(directory: &Path, notes: &MemberNotes) -> io::Result<()> {
    let fields = postcard::to_vec(notes).expect("notes are always serializable");
    let contents = [&xxh3_64(&fields).to_le_bytes()[..], &fields].concat();
    files::replace(directory, FILE_NAME, &contents)
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;
    use crate::core::testing::{member, writer};

    #[test]
    fn the_notes_are_read_back_unless_the_file_is_damaged() {
        let directory = TempDir::new().unwrap();
        let [two, three] = [2, 3].map(|it| member(it).address());
        let notes = MemberNotes {
            generation: writer(1).generation,
            regions: [(two, "east".parse().ok()), (three, None)].into(),
            old: [two].into(),
            is_upgraded: false,
        };
        write(directory.path(), &notes).unwrap();
        assert_eq!(read(directory.path()), notes);

        let path = directory.path().join(FILE_NAME);
        let mut contents = fs::read(&path).unwrap();
        *contents.last_mut().unwrap() ^= 1;
        fs::write(&path, contents).unwrap();
        assert_eq!(read(directory.path()), MemberNotes::default());
    }
}
