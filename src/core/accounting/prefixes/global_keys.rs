//! The keys that one site serves for all sites, such as cluster-wide locks.

use std::sync::Arc;

use super::KeyPrefixes;
use crate::core::accounting::databases::REDIS_KEY_ROOT;
use crate::core::id::Key;

/// The set of the global keys. The default is empty. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GlobalKeys {
    /// The prefixes of `--redis-global`, and of the databases with the role `global`.
    pub prefixes: KeyPrefixes,
    /// A Redis key is also global if its name, split at colons, has this word as any part.
    /// Frameworks put a prefix of their own before the application's name for a key.
    pub word: Option<Arc<str>>,
}

impl GlobalKeys {
    /// True if no key is global.
    pub fn is_empty(&self) -> bool {
        self.prefixes.is_empty() && self.word.is_none()
    }

    /// True if `key` is global, unless it is assigned to a site.
    pub fn contains(&self, key: &Key) -> bool {
        let has_word = |word: &Arc<str>| {
            let rest = key.as_str().strip_prefix(REDIS_KEY_ROOT);
            let name = rest.and_then(|it| it.split_once('/'));
            name.is_some_and(|(_, name)| name.split(':').any(|part| part == &**word))
        };
        self.prefixes.contains(key) || self.word.as_ref().is_some_and(has_word)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_word_must_be_a_whole_part_of_a_redis_name() {
        let global = GlobalKeys {
            prefixes: KeyPrefixes::new(["redis/4/"]),
            word: Some("global".into()),
        };
        for (key, is_global) in [
            ("redis/0/global:x", true),
            ("redis/15/:1:global:x", true),
            ("redis/0/a/b:global", true),
            ("redis/4/x", true),
            ("redis/0/globally:x", false),
            ("redis/0/a/global:x", false),
            ("redis/0/Global:x", false),
            ("pages/0/global:x", false),
        ] {
            assert_eq!(global.contains(&Key::new(key).unwrap()), is_global, "{key}");
        }
    }
}
