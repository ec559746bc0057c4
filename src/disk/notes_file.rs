//! The small files beside the log: `members`, `take-overs` and `assignments`. Each has the XXH3-64
//! hash of the rest of the file (little-endian), and then one value in postcard format. Release
//! 0.7.0 ignores them.

use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::path::Path;
use std::{fs, io};

use serde::Serialize;
use serde::de::DeserializeOwned;
use xxhash_rust::xxh3::xxh3_64;

use super::files;
use crate::core::id::Zone;
use crate::core::membership::view::MemberNotes;
use crate::core::redis::home::SiteNotes;
use crate::core::wire::relay::Takeovers;

pub(super) const MEMBERS: NotesFile<MemberNotes> = NotesFile {
    name: "members",
    loss: "the members' regions are unknown until they report them",
    contents: PhantomData,
};

const TAKEOVERS: NotesFile<Takeovers> = NotesFile {
    name: "take-overs",
    loss: "unless another node of this region knows of a take-over, repeat `causet take-over`",
    contents: PhantomData,
};

const ASSIGNMENTS: NotesFile<BTreeSet<(Zone, String)>> = NotesFile {
    name: "assignments",
    loss: "this node does not notice keys that have moved to its region since its last run",
    contents: PhantomData,
};

pub(super) fn read_site_notes(directory: &Path) -> SiteNotes {
    SiteNotes {
        takeovers: TAKEOVERS.read(directory),
        assignments: ASSIGNMENTS.read(directory),
    }
}

pub(super) fn write_site_notes(directory: &Path, notes: &SiteNotes) -> io::Result<()> {
    ASSIGNMENTS.write(directory, &notes.assignments)?;
    TAKEOVERS.write(directory, &notes.takeovers)
}

/// A file that holds one value of the type `T`, which the node's peers know too.
pub(super) struct NotesFile<T> {
    name: &'static str,
    /// Tells the operator what a damaged file means.
    loss: &'static str,
    contents: PhantomData<T>,
}

impl<T: Default + Serialize + DeserializeOwned> NotesFile<T> {
    /// Reads the value. A missing or damaged file counts as empty.
    pub(super) fn read(&self, directory: &Path) -> T {
        let path = directory.join(self.name);
        let notes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return T::default(),
            contents => contents.ok().and_then(|it| decode(&it)),
        };
        notes.unwrap_or_else(|| {
            log::warn!("cannot read {}; {}", path.display(), self.loss);
            T::default()
        })
    }

    /// Replaces the file atomically and syncs it.
    pub(super) fn write(&self, directory: &Path, notes: &T) -> io::Result<()> {
        let fields = postcard::to_vec(notes).expect("notes are always serializable");
        let contents = [&xxh3_64(&fields).to_le_bytes()[..], &fields].concat();
        files::replace(directory, self.name, &contents)
    }
}

fn decode<T: DeserializeOwned>(contents: &[u8]) -> Option<T> {
    let (hash, fields) = contents.split_first_chunk()?;
    (u64::from_le_bytes(*hash) == xxh3_64(fields)).then(|| postcard::from_bytes(fields).ok())?
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;
    use crate::core::testing::{member, writer};

    #[test]
    fn a_stored_take_over_is_read() {
        let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/take-overs-1");
        let takeovers = TAKEOVERS.read(Path::new(fixture));
        let states: Vec<_> = takeovers
            .iter()
            .map(|(site, it)| (site.to_string(), it.has_ended))
            .collect();
        assert_eq!(states, [("east".to_owned(), false)]);
    }

    #[test]
    fn stored_assignments_are_read() {
        let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/assignments-1");
        let assignments = read_site_notes(Path::new(fixture)).assignments;
        let names = assignments.iter().map(|(site, it)| format!("{site}={it}"));
        assert!(names.eq(["east=:global:", "east=redis/2/", "west=redis/3/"]));
    }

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
        MEMBERS.write(directory.path(), &notes).unwrap();
        assert_eq!(MEMBERS.read(directory.path()), notes);

        let path = directory.path().join(MEMBERS.name);
        let mut contents = fs::read(&path).unwrap();
        *contents.last_mut().unwrap() ^= 1;
        fs::write(&path, contents).unwrap();
        assert_eq!(MEMBERS.read(directory.path()), MemberNotes::default());
    }
}
