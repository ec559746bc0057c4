//! The histories of single keys. In a command, `k` stands for the key.

use std::fmt;

use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::support::redis::{Client, Reply};

pub(super) const CACHE: u8 = 1;
/// A database that is no cache, and takes SET with NX.
const LASTING: u8 = 2;

/// One use of a key. `$v`, `$n` and `$t` become a text, a number and a TTL that no other step has.
struct Family {
    database: u8,
    starts: &'static [&'static str],
    commands: &'static [&'static str],
}

const STRINGS: Family = Family {
    database: LASTING,
    starts: &[
        "",
        "SETEX k 9000 old",
        "SET k old",
        "SET k old; EXPIRE k 9000",
        "SET k first; SETEX k 9000 old",
    ],
    commands: &[
        "SETEX k $t $v",
        "SETEX k $t $v",
        "SETEX k $t old",
        "SET k $v",
        "SET k $v KEEPTTL",
        "SET k $v XX EX $t",
        "MSET k $v",
        "EXPIRE k $t",
        "PERSIST k",
        "DEL k",
    ],
};

const SORTED_SETS: Family = Family {
    database: LASTING,
    starts: &["", "ZADD k 1 a", "ZADD k 1 a 500 b; EXPIRE k 9000"],
    commands: &[
        "ZADD k $n a",
        "ZADD k 1 a",
        "ZADD k $n $v",
        "ZREM k a",
        "EXPIRE k $t",
        "DEL k",
    ],
};

/// A DEL of a set that its connection has just listed.
pub(super) const LISTED_DELETE: &str = "SMEMBERS k; DEL k";

const FAMILIES: [Family; 19] = [
    // The first four collect a key that has no TTL.
    Family {
        database: LASTING,
        starts: &["", "INCR k", "SET k 5"],
        commands: &[
            "INCRBY k $n",
            "INCRBY k $n",
            "INCRBYFLOAT k $n",
            "GETDEL k",
            "GETSET k 0",
            "MULTI; GET k; DEL k; EXEC",
            "MULTI; GET k; SET k 0; EXEC",
        ],
    },
    Family {
        database: LASTING,
        starts: &["", "HINCRBY k f 1", "HSET new f 1; RENAME new k"],
        commands: &[
            "HINCRBY k f $n",
            "HINCRBY k f $n",
            "HINCRBY k $v $n",
            "MULTI; HGETALL k; DEL k; EXEC",
            "MULTI; RENAME k collected; DEL collected; EXEC",
        ],
    },
    Family {
        database: LASTING,
        starts: &["", "ZINCRBY k 1 a", "ZADD new 1 a; RENAME new k"],
        commands: &[
            "ZINCRBY k $n a",
            "ZINCRBY k $n $v",
            "MULTI; ZSCORE k a; DEL k; EXEC",
            "MULTI; RENAME k collected; DEL collected; EXEC",
        ],
    },
    Family {
        database: LASTING,
        starts: &["", "RPUSH k old"],
        commands: &[
            "RPUSH k $v",
            "RPUSH k $v",
            "MULTI; LRANGE k 0 -1; DEL k; EXEC",
            "MULTI; RENAME k collected; DEL collected; EXEC",
        ],
    },
    Family {
        database: LASTING,
        // RENAME writes a whole value, as an import does.
        starts: &[
            "",
            "HINCRBY k f 1",
            "HSET k f 1 g old; EXPIRE k 9000",
            "HSET new f 1 g old; RENAME new k",
        ],
        commands: &[
            "HINCRBY k f $n",
            "HINCRBYFLOAT k f $n",
            "HINCRBY k f $n",
            "HSET k f $n",
            "HDEL k f",
            "EXPIRE k $t",
            "DEL k",
        ],
    },
    Family {
        database: LASTING,
        starts: &[
            "",
            "ZINCRBY k 1 a",
            "ZADD k 1 a 500 b; EXPIRE k 9000",
            "ZADD new 1 a 500 b; RENAME new k",
        ],
        commands: &[
            "ZINCRBY k $n a",
            "ZINCRBY k $n a",
            "ZINCRBY k $n $v",
            "ZADD k $n a",
            "ZREM k a",
            "EXPIRE k $t",
            "DEL k",
        ],
    },
    Family {
        database: LASTING,
        starts: &[
            "",
            "INCRBYFLOAT k 0.5",
            "SET k 0.5",
            "SETEX k 9000 0.5",
            "INCR k",
        ],
        commands: &[
            "INCRBYFLOAT k $n.25",
            "INCRBYFLOAT k $n.25",
            "SET k $n",
            "EXPIRE k $t",
            "DEL k",
        ],
    },
    Family {
        database: LASTING,
        starts: &["", "SADD k a", "SADD k a b; EXPIRE k 9000"],
        commands: &["SADD k a", "SADD k $v", "EXPIRE k $t", LISTED_DELETE],
    },
    STRINGS,
    Family {
        commands: &["SETEX k $t $v", "SETEX k $t old", "EXPIRE k $t", "DEL k"],
        ..STRINGS
    },
    Family {
        database: CACHE,
        ..STRINGS
    },
    Family {
        database: LASTING,
        starts: &["SETEX k 9000 1", "SETEX k 9000 old"],
        commands: &["SETEX k $t $n", "SETEX k $t $v", "EXPIRE k $t", "DEL k"],
    },
    Family {
        database: LASTING,
        starts: &["", "INCR k", "SETEX k 9000 1", "SET k 1 NX EX 9000"],
        commands: &[
            "INCRBY k $n",
            "INCRBY k $n",
            "SET k $n NX EX $t",
            "SET k $n",
            "EXPIRE k $t",
            "DEL k",
        ],
    },
    Family {
        database: LASTING,
        starts: &["", "HSET k f old", "HSET k f old g old; EXPIRE k 9000"],
        commands: &[
            "HSET k f $v",
            "HSET k g $v",
            "HSET k f $v g $v",
            "HDEL k f",
            "EXPIRE k $t",
            "DEL k",
        ],
    },
    Family {
        database: LASTING,
        starts: &["", "SADD k a", "SADD k a b; EXPIRE k 9000"],
        commands: &["SADD k a", "SADD k $v", "SREM k a", "EXPIRE k $t", "DEL k"],
    },
    Family {
        database: LASTING,
        starts: &["", "", "SETEX k 9000 old", "HSET k f old"],
        commands: &[
            "SETEX k $t $v",
            "SET k $v",
            "HSET k f $v",
            "SADD k $v",
            "INCRBY k $n",
            "DEL k",
        ],
    },
    SORTED_SETS,
    Family {
        commands: &[
            "ZADD k $n a",
            "ZADD k NX $n a",
            "ZADD k XX $n a",
            "ZADD k GT $t a",
            "ZADD k $n $v",
            "ZREMRANGEBYSCORE k 0 100",
            "ZREMRANGEBYRANK k 0 0",
        ],
        ..SORTED_SETS
    },
    // `collections.rs` has a sorted set that meets a hash.
    Family {
        database: LASTING,
        starts: &["", "", "SETEX k 9000 old", "ZADD k 1 a"],
        commands: &[
            "SETEX k $t $v",
            "SET k $v",
            "ZADD k $n $v",
            "ZADD k $n $v",
            "SADD k $v",
            "DEL k",
        ],
    },
];

/// The state of a key, as Redis commands report it to a client.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct KeyState {
    /// The type and the contents by name or rank, or `None` if the key is absent.
    pub(super) value: Option<(String, String)>,
    /// The TTL, rounded up to the thousands in which it was set.
    pub(super) ttl: Option<u64>,
}

impl KeyState {
    /// Runs `commands` on `key`, and reads it. A command may fail only because of the key's type.
    pub(super) fn after<'a>(
        client: &mut Client,
        key: &str,
        commands: impl Iterator<Item = &'a str>,
    ) -> Self {
        let reads = [
            "TYPE k",
            "TTL k",
            "GET k",
            "HGETALL k",
            "SMEMBERS k",
            "ZRANGE k 0 -1 WITHSCORES",
            "LRANGE k 0 -1",
        ];
        let replies = client.pipeline(
            commands
                .flat_map(|it| it.split("; "))
                .chain(reads)
                .map(|it| it.replacen(" k", &format!(" {key}"), 1)),
        );
        for error in replies
            .iter()
            .filter(|it| it.code().is_some())
            .map(Reply::to_string)
        {
            assert!(
                error.starts_with("-WRONGTYPE") || error.contains("not an integer"),
                "{error}"
            );
        }
        let [kind, ttl, string, hash, set, sorted_set, list] = replies.last_chunk().unwrap();
        let sorted = |reply: &Reply, width| {
            let words: Vec<_> = reply.items().iter().map(Reply::to_string).collect();
            let mut parts: Vec<_> = words.chunks(width).collect();
            parts.sort_unstable();
            parts.concat().join(" ")
        };
        let contents = match kind.bytes() {
            b"none" => None,
            b"hash" => Some(sorted(hash, 2)),
            b"set" => Some(sorted(set, 1)),
            b"zset" => Some(sorted_set.to_string().replace(['[', ']'], "")),
            b"list" => Some(list.to_string()),
            _ => Some(string.to_string()),
        };
        Self {
            value: contents.map(|it| (kind.to_string(), it)),
            ttl: u64::try_from(ttl.number().unwrap())
                .ok()
                .map(|it| it.next_multiple_of(1_000)),
        }
    }

    /// Asserts that the commands for counts, ranks and single parts agree with the whole value.
    pub(super) fn check_parts(&self, client: &mut Client, key: &str) {
        let kind = self.value.as_ref().map_or("none", |(kind, _)| kind);
        let words: Vec<_> = self.contents().unwrap_or_default().split(' ').collect();
        let mut reads = vec![(format!("EXISTS {key}"), u8::from(self.exists()).to_string())];
        for (own_kind, width, count, look_up, missing) in [
            ("hash", 2, "HLEN", "HGET", "nil"),
            ("set", 1, "SCARD", "SISMEMBER", "0"),
            ("zset", 2, "ZCARD", "ZSCORE", "nil"),
        ] {
            if self.exists() && kind != own_kind {
                reads.push((format!("{count} {key}"), "-WRONGTYPE".to_owned()));
                continue;
            }
            let parts: Vec<_> = words.chunks(width).filter(|_| self.exists()).collect();
            reads.push((format!("{count} {key}"), parts.len().to_string()));
            // Steps remove `a` and `f`.
            for name in parts.iter().map(|it| it[0]).chain(["a", "f"]) {
                let rank = parts.iter().position(|it| it[0] == name);
                let value = rank.map_or(missing, |it| parts[it].get(1).unwrap_or(&"1"));
                reads.push((format!("{look_up} {key} {name}"), value.to_owned()));
                if kind == "zset" {
                    let rank = rank.map_or("nil".to_owned(), |it| it.to_string());
                    reads.push((format!("ZRANK {key} {name}"), rank));
                }
            }
        }
        let steps: Vec<_> = reads
            .iter()
            .map(|(read, reply)| (read, reply.as_str()))
            .collect();
        client.expect_all(&steps);
    }

    /// Returns the members of a sorted set.
    pub(super) fn ranked_members(&self) -> impl Iterator<Item = &str> {
        self.contents()
            .unwrap_or_default()
            .split_whitespace()
            .step_by(2)
    }

    pub(super) fn exists(&self) -> bool {
        self.value.is_some()
    }

    pub(super) fn contents(&self) -> Option<&str> {
        self.value.as_ref().map(|(_, contents)| contents.as_str())
    }
}

/// Prints the state as the manual does.
impl fmt::Display for KeyState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.contents(), self.ttl) {
            (None, _) => write!(f, "No key"),
            (Some(contents), None) => write!(f, "`{contents}`, no TTL"),
            (Some(contents), Some(ttl)) => write!(f, "`{contents}`, TTL {ttl}"),
        }
    }
}

/// A command in the cut, with the states of the key at its own site.
#[derive(Debug, Default)]
pub(super) struct Step {
    pub(super) site: usize,
    pub(super) command: String,
    pub(super) before: KeyState,
    pub(super) after: KeyState,
}

#[derive(Debug)]
pub(super) struct Case {
    pub(super) database: u8,
    /// The commands before the cut.
    pub(super) start: Vec<String>,
    /// In the order of time.
    pub(super) steps: Vec<Step>,
    /// The state after the heal.
    pub(super) result: KeyState,
}

impl Case {
    /// Reads two cells of the manual's table. Commands are in backticks, after the site's name.
    pub(super) fn parse(before: &str, during: &str) -> Self {
        let step = |text: &str| Step {
            site: text.to_lowercase().starts_with("west").into(),
            command: text.split('`').nth(1).unwrap().to_owned(),
            ..Step::default()
        };
        Self {
            database: if before.contains("cache") {
                CACHE
            } else {
                LASTING
            },
            start: before
                .split('`')
                .skip(1)
                .step_by(2)
                .map(str::to_owned)
                .collect(),
            steps: during.split(", ").map(step).collect(),
            result: KeyState::default(),
        }
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "db {} {:?}", self.database, self.start)?;
        for step in &self.steps {
            write!(f, ", {} {}", ["east", "west"][step.site], step.command)?;
        }
        write!(f, " => {}", self.result)
    }
}

/// Returns cases of two to five steps, in each of which both sites take part.
pub(super) fn generate(seed: u64, count: u64) -> Vec<Case> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let case = |_| {
        let family = FAMILIES.choose(&mut rng).unwrap();
        let start = family.starts.choose(&mut rng).unwrap();
        let length: u32 = rng.random_range(2..=5);
        let site_bits: usize = rng.random_range(1..(1 << length) - 1);
        let step = |number: u32| Step {
            site: (site_bits >> (number - 1)) & 1,
            command: (family.commands.choose(&mut rng).unwrap())
                .replace("$v", &format!("v{number}"))
                .replace("$n", &10_u32.pow(number).to_string())
                // A later TTL can be shorter or longer.
                .replace("$t", &format!("{}000", number * 3 % 7)),
            ..Step::default()
        };
        Case {
            database: family.database,
            start: start.split_terminator("; ").map(str::to_owned).collect(),
            steps: (1..=length).map(step).collect(),
            result: KeyState::default(),
        }
    };
    (0..count).map(case).collect()
}
