//! Names the commands that the port has refused, for the status and the log.
//!
//! An unknown name comes from a client, and could be data that was sent by mistake. It is shown
//! only if it looks like a command, and only a bounded number of names are.

use std::collections::BTreeSet;

use parking_lot::Mutex;

const NAMES_MAX: usize = 64;
const WORD_MAX_BYTES: usize = 20;

#[derive(Debug, Default)]
pub(crate) struct RefusedNames {
    admitted: Mutex<BTreeSet<String>>,
    /// The logged commands with which libraries only probe for a feature.
    probes: Mutex<BTreeSet<String>>,
}

impl RefusedNames {
    /// Returns the name that consists of `words`, in capitals, unless it may not be shown.
    pub(crate) fn admit(&self, words: &[&[u8]]) -> Option<String> {
        let is_word = |word: &&[u8]| {
            (1..=WORD_MAX_BYTES).contains(&word.len())
                && (word.iter()).all(|it| it.is_ascii_alphabetic() || b"._-".contains(it))
        };
        if !words.iter().all(is_word) {
            return None;
        }
        let name = String::from_utf8(words.join(&b' ').to_ascii_uppercase()).ok()?;
        let mut names = self.admitted.lock();
        if names.len() < NAMES_MAX {
            names.insert(name.clone());
        }
        names.contains(&name).then_some(name)
    }

    /// True at the first call with `name`, which must be admitted or in the table of commands.
    pub(crate) fn is_first_probe(&self, name: &str) -> bool {
        self.probes.lock().insert(name.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bounded_number_of_names_that_look_like_commands_are_shown() {
        let names = RefusedNames::default();
        assert_eq!(
            names.admit(&[b"client", b"no-touch"]).unwrap(),
            "CLIENT NO-TOUCH"
        );
        for data in [
            &b"hunter2"[..],
            b"a b",
            b"\xff",
            b"",
            b"abcdefghijklmnopqrstu",
        ] {
            assert_eq!(names.admit(&[data]), None);
        }
        let pairs = (b'a'..=b'z').flat_map(|a| (b'a'..=b'z').map(move |b| [a, b]));
        assert_eq!(
            pairs.filter_map(|it| names.admit(&[&it])).count(),
            NAMES_MAX - 1
        );
        assert!(names.admit(&[b"CLIENT", b"NO-TOUCH"]).is_some());
    }
}
