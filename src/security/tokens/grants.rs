//! The rights that a token can have.

use std::fmt;

use serde::{Deserialize, Serialize};

/// One right. `Admin` implies `Monitor`, and [`Grants::all`] together imply `Script`. Nodes relay
/// grants to each other, so a new variant must come last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Grant {
    /// Read and list the keys that start with this prefix, which must not be empty.
    Read(String),
    /// Read and list all keys.
    ReadAll,
    /// Write and delete the keys that start with this prefix, which must not be empty.
    Write(String),
    /// Write and delete all keys.
    WriteAll,
    /// Read the metrics, the digest, the view and the shard map.
    Monitor,
    /// Change the view and the shard map, and export all data.
    Admin,
    /// Load and run Redis scripts, whose commands need their own grants.
    Script,
}

/// The rights of one token, in the order in which they were given.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grants(Vec<Grant>);

impl Grants {
    const ALL: [Grant; 3] = [Grant::ReadAll, Grant::WriteAll, Grant::Admin];

    /// Returns the grants that allow everything.
    pub fn all() -> Self {
        Self(Self::ALL.into())
    }

    /// Returns the individual grants.
    pub fn as_slice(&self) -> &[Grant] {
        &self.0
    }

    /// True if every key that starts with `start` may be read, including `start` itself.
    pub fn may_read(&self, start: &str) -> bool {
        self.0.iter().any(|grant| match grant {
            Grant::Read(prefix) => start.starts_with(prefix),
            other => *other == Grant::ReadAll,
        })
    }

    /// True if `key` may be written and deleted.
    pub fn may_write(&self, key: &str) -> bool {
        self.0.iter().any(|grant| match grant {
            Grant::Write(prefix) => key.starts_with(prefix),
            other => *other == Grant::WriteAll,
        })
    }

    /// True if at least one key may be read.
    pub fn may_read_some(&self) -> bool {
        (self.0.iter()).any(|it| matches!(it, Grant::Read(_) | Grant::ReadAll))
    }

    /// True if at least one key may be written.
    pub fn may_write_some(&self) -> bool {
        (self.0.iter()).any(|it| matches!(it, Grant::Write(_) | Grant::WriteAll))
    }

    /// True if the state of the cluster may be read.
    pub fn may_monitor(&self) -> bool {
        self.0.contains(&Grant::Monitor) || self.may_administer()
    }

    /// True if the cluster may be changed and exported.
    pub fn may_administer(&self) -> bool {
        self.0.contains(&Grant::Admin)
    }

    /// True if reports on other clients' activity may show `key` to this token. A key's name can be
    /// a secret, such as a session ID.
    pub fn may_see(&self, key: &str) -> bool {
        self.may_administer() || self.may_read(key)
    }

    /// True if Redis scripts may be loaded and run.
    pub fn may_script(&self) -> bool {
        let has = |grant: &Grant| self.0.contains(grant);
        has(&Grant::Script) || Self::ALL.iter().all(has)
    }

    /// Checks that a token can have these grants.
    ///
    /// # Errors
    /// If there is no grant, or a prefix is empty. An empty prefix usually comes from an unset
    /// variable in a shell script, and would grant all keys.
    pub fn check(&self) -> Result<(), String> {
        let wide = self.0.iter().find_map(|grant| match grant {
            Grant::Read(prefix) if prefix.is_empty() => Some(Grant::ReadAll),
            Grant::Write(prefix) if prefix.is_empty() => Some(Grant::WriteAll),
            _ => None,
        });
        match wide {
            Some(wide) => Err(format!("a prefix is empty; to grant all keys, use {wide}")),
            None if self.0.is_empty() => Err("a token needs at least one grant".to_owned()),
            None => Ok(()),
        }
    }
}

impl FromIterator<Grant> for Grants {
    fn from_iter<I: IntoIterator<Item = Grant>>(grants: I) -> Self {
        Self(grants.into_iter().collect())
    }
}

/// Formats the grant as the tokens file spells it. A key prefix is written as a JSON string.
impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quoted = |prefix: &str| serde_json::Value::from(prefix);
        match self {
            Self::Read(prefix) => write!(f, "read={}", quoted(prefix)),
            Self::ReadAll => f.write_str("read-all"),
            Self::Write(prefix) => write!(f, "write={}", quoted(prefix)),
            Self::WriteAll => f.write_str("write-all"),
            Self::Monitor => f.write_str("monitor"),
            Self::Admin => f.write_str("admin"),
            Self::Script => f.write_str("script"),
        }
    }
}

impl fmt::Display for Grants {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words: Vec<String> = self.0.iter().map(Grant::to_string).collect();
        f.write_str(&words.join(" "))
    }
}
