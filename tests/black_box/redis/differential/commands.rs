//! Draws commands from templates, with few keys so that they meet, and with some mistakes.

use std::collections::BTreeSet;

use causet::time::{SystemClock, WallClock};
use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::templates::{
    AFTER_WATCH, BEFORE_WATCH, COLLECTION_EDITS, FOR_HASHES_AND_SETS, FOR_KEYS, FOR_LISTS,
    FOR_SITES, FOR_SORTED_SETS, FOR_STREAMS, ONE_STRING, OTHERS, POPS, READS, STRING_EDITS, WRITES,
};

pub(super) type Command = Vec<Vec<u8>>;

const STRING_KEYS: &[&[u8]] = &[b"a", b"ab/c", b"\xc3\xa9", b"\xc3", b"s\r\n\0"];
const HASH_KEYS: &[&[u8]] = &[b"h:1", b"h\xff", b"h\xee\xbf\xbf"];
const SET_KEYS: &[&[u8]] = &[b"m*", b"", b"[m]"];
const SORTED_SET_KEYS: &[&[u8]] = &[b"z", b"$z:", b"z\xfe"];
const EQUAL_SCORE_KEYS: &[&[u8]] = &[b"l1", b"l2", b"l3"];
const LIST_KEYS: &[&[u8]] = &[b"q", b"q\xfd"];
const STREAM_KEYS: &[&[u8]] = &[b"x1", b"x2"];
const NAMES: &[&[u8]] = &[
    b"a",
    b"",
    b"$12345678",
    b"\xff",
    b"\xee\xbf\xbf",
    b"\"\\\n",
    b"base64",
    b"$z:a",
    // The stored forms of these two, and of the names above, have another order than their bytes.
    b"\x80",
    b"\xf0\x9f\x98\x80",
];
const VALUES: &[&[u8]] = &[
    b"",
    b"text",
    b"other",
    b"7",
    b"007",
    b"-0",
    b"1.5",
    b"null",
    b"\x80a",
    b"\0\"\\\r\n\xe2\x82\xac",
    br#"{"base64":"gGE="}"#,
    br#"{"$12345678":"x"}"#,
    b"[]",
    b"9223372036854775808",
    &[0; 300],
];
const NUMBERS: &str = "0|1|5|-3|1000|9223372036854775807|-9223372036854775808|+1|1.0|";
const PATTERNS: &[&[u8]] = &[
    b"*",
    b"a*",
    b"?",
    b"*?",
    b"h[:\xff]*",
    b"[^a]*",
    b"[m-a]*",
    b"m\\*",
    b"\\[m]",
    b"\xc3*",
    b"h\xee*",
    b"*a*4",
    b"[a",
    b"[]a",
    b"$*",
    b"*\\",
];
const ODD_TIMES: &str = "0|-1|x|9223372036854775807";
const SCORES: &str = "0|1|1|-1|0.1|2.50|+3|.5|5.|1E3|1e-5|1e21|-1.5e300|5e-324|1798761600.123456|\
                      9007199254740993|inf|+inf|-inf|Infinity";
const ODD_SCORES: &str = "nan||x|1x|1e|1e400|1e-400| 1|1 |(1|0x10";
const RANKS: &str = "0|0|0|1|2|5|17|1100|-1|-1|-1|-2|-4|-18|-1100";

/// The number of parts with which the collections begin, in successive rounds. Small and large
/// collections are stored and read in different ways.
const SIZES: [usize; 7] = [0, 0, 15, 0, 40, 0, 1_300];

/// Beyond this size, the pages of the two servers' scans may differ.
const ONE_PAGE_MAX: usize = 100;

/// The templates of successive rounds. A round with few of them builds longer histories of a key.
const THEMES: [&[&str]; 8] = [
    &[STRING_EDITS],
    &[COLLECTION_EDITS],
    &[FOR_KEYS, FOR_HASHES_AND_SETS],
    &[FOR_SORTED_SETS],
    &[FOR_KEYS, FOR_HASHES_AND_SETS, FOR_SORTED_SETS],
    &[FOR_KEYS, FOR_HASHES_AND_SETS, FOR_HASHES_AND_SETS],
    &[FOR_LISTS],
    &[FOR_KEYS, FOR_LISTS],
];

/// Where queues are served, every other round has one of these.
const QUEUE_THEMES: [&[&str]; 3] = [
    &[FOR_LISTS, POPS],
    &[FOR_STREAMS],
    &[FOR_KEYS, FOR_LISTS, POPS, FOR_STREAMS, FOR_STREAMS],
];

/// Deadlines are far enough apart that GT and LT do not depend on the time of a command.
const DEADLINE_GAP_S: u64 = 3_600;
const DEADLINES: u64 = 100_003;

pub(super) fn name(command: &Command) -> String {
    String::from_utf8_lossy(&command[0]).to_lowercase()
}

pub(super) struct Generator {
    /// The commands that may be drawn.
    names: BTreeSet<String>,
    pub(super) is_for_site: bool,
    round: usize,
    rng: ChaCha8Rng,
    latest_deadline: u64,
    /// The first half of the latest ID for a stream.
    latest_id: u64,
}

impl Generator {
    pub(super) fn new(seed: u64, names: BTreeSet<String>) -> Self {
        Self {
            names,
            is_for_site: false,
            round: 0,
            rng: ChaCha8Rng::seed_from_u64(seed),
            latest_deadline: 0,
            latest_id: 0,
        }
    }

    /// Returns the commands that fill the next round's collections.
    pub(super) fn begin_round(&mut self) -> Vec<Command> {
        self.round += 1;
        let mut commands = Vec::new();
        for (verb, keys, part) in [
            ("HSET", HASH_KEYS, "# $value"),
            ("SADD", SET_KEYS, "#"),
            ("ZADD", SORTED_SET_KEYS, "$quarter #"),
            ("ZADD", EQUAL_SCORE_KEYS, "0 #"),
            ("RPUSH", LIST_KEYS, "#"),
        ] {
            for (index, key) in keys.iter().enumerate() {
                let mut command = vec![verb.into(), key.to_vec()];
                for number in (3 * index..).take(self.size()) {
                    command.extend(self.fill(&part.replace('#', &format!("p{number}"))));
                }
                commands.push(command);
            }
        }
        commands.retain(|it| self.size() > 0 && self.allows(it));
        commands
    }

    fn size(&self) -> usize {
        SIZES[self.round % SIZES.len()]
    }

    pub(super) fn allows(&self, command: &Command) -> bool {
        let needs_shares = name(command) == "zadd" && command.iter().any(|it| it == b"INCR");
        self.names.contains(&name(command)) && (!needs_shares || self.names.contains("incrbyfloat"))
    }

    pub(super) fn pipeline(&mut self) -> Vec<Command> {
        let length = self.rng.random_range(1..12);
        let mut commands = (0..length).map(|_| self.command()).collect::<Vec<_>>();
        match self.rng.random_range(0..40) {
            0..8 => {
                commands.insert(0, self.fill("MULTI"));
                commands.push(self.fill("PING|PING|PING|MULTI"));
                commands.push(self.fill("EXEC|EXEC|EXEC|DISCARD"));
            }
            8..11 => commands.extend((0..5).map(|_| self.fill("GET $s"))),
            11 => commands.push(self.fill("EXEC|DISCARD")),
            12..15 => commands.extend((0..8).map(|_| self.draw(&[READS]))),
            15..18 => {
                commands.extend((0..8).map(|_| self.draw(&[WRITES])));
                commands.extend((0..4).map(|_| self.draw(&[READS])));
            }
            18..24 if self.names.contains("hsetnx") => {
                commands.extend((0..8).map(|_| self.draw(&[FOR_SITES])));
            }
            24..30 if self.names.contains("watch") => {
                let start = [
                    self.fill("DEL w"),
                    self.draw(&[BEFORE_WATCH]),
                    self.fill("WATCH w w|absent"),
                    self.draw(&[AFTER_WATCH]),
                    self.fill("MULTI"),
                ];
                commands.splice(..0, start);
                commands.push(self.fill("GET|GET|GET|WATCH w"));
                commands.push(self.fill("EXEC|EXEC|EXEC|DISCARD"));
            }
            30..33 if self.names.contains("setbit") => {
                let read = self.fill("GET $s");
                for _ in 0..12 {
                    let mut command = self.draw(&[ONE_STRING]);
                    command[1].clone_from(&read[1]);
                    commands.push(command);
                }
                commands.push(read);
            }
            _ => {}
        }
        // A site refuses logins within a transaction.
        if self.is_for_site && commands.iter().any(|it| name(it) == "multi") {
            commands.retain(|it| !matches!(name(it).as_str(), "auth" | "hello"));
        }
        commands
    }

    fn command(&mut self) -> Command {
        let is_for_keys = self.rng.random_bool(0.92);
        let theme = match (self.names.contains("lpop"), self.round % 2) {
            (false, _) => THEMES[self.round % THEMES.len()],
            (true, 0) => THEMES[self.round / 2 % THEMES.len()],
            (true, _) => QUEUE_THEMES[self.round / 2 % QUEUE_THEMES.len()],
        };
        let mut command = self.draw(if is_for_keys { theme } else { &[OTHERS] });
        match self.rng.random_range(0..60) {
            0 if is_for_keys && command.len() > 1 && name(&command) != "spop" => {
                drop(command.pop());
            }
            1 if is_for_keys => command.push(b"extra".to_vec()),
            _ => {}
        }
        command
    }

    pub(super) fn draw(&mut self, lists: &[&str]) -> Command {
        let templates: Vec<_> = lists.iter().flat_map(|it| it.split([';', '\n'])).collect();
        loop {
            let template = templates.choose(&mut self.rng).unwrap();
            let command = self.fill(template.trim());
            let has_pages = self.size() > ONE_PAGE_MAX && name(&command).ends_with("scan");
            if self.allows(&command) && !has_pages {
                return command;
            }
        }
    }

    pub(super) fn fill(&mut self, template: &str) -> Command {
        template
            .split(' ')
            .map(|word| self.argument(word))
            .collect()
    }

    fn argument(&mut self, word: &str) -> Vec<u8> {
        let is_odd = self.rng.random_bool(0.08);
        let choices = match word {
            "$s" if !is_odd => STRING_KEYS.to_vec(),
            "$h" if !is_odd => HASH_KEYS.to_vec(),
            "$m" if !is_odd => SET_KEYS.to_vec(),
            "$z" if !is_odd => SORTED_SET_KEYS.to_vec(),
            "$q" if !is_odd => LIST_KEYS.to_vec(),
            "$x" if !is_odd => STREAM_KEYS.to_vec(),
            "$s" | "$h" | "$m" | "$z" | "$q" | "$x" | "$key" => [
                STRING_KEYS,
                HASH_KEYS,
                SET_KEYS,
                SORTED_SET_KEYS,
                LIST_KEYS,
                STREAM_KEYS,
            ]
            .concat(),
            "$element" if self.rng.random() => return self.argument("a|a|7|007"),
            "$element" if self.rng.random() => return self.argument("$name"),
            "$element" | "$value" => VALUES.to_vec(),
            "$timeout" if is_odd => return self.argument("-1|x|"),
            "$timeout" => vec![&b"0.002"[..]],
            "$newid" | "$id" if is_odd => return self.argument("0|0-0|x|1-x|1-2-3|-1"),
            "$newid" => {
                self.latest_id += self.rng.random_range(0..3);
                return self.id(0, "|-1|-*|-*");
            }
            "$id" => return self.id(8, "|-0|-1"),
            "$bound" if self.rng.random_bool(0.3) => return self.argument("-|+"),
            "$bound" => return self.fill("||( $id").concat(),
            "$f" => return self.argument("f1|f2"),
            "$c" => return self.argument("c1|c2"),
            "$r" => return self.argument("r1|r2"),
            "$float" if is_odd => return self.argument("nan||x| 1|1e|inf|0x10"),
            "$float" => return self.argument("0|1|-1|2.50|+3|.5|5.|1E3|-125e-3"),
            "$offset" => return self.argument("0|1|7|8|13|100|30000|-1|x|4294967296"),
            "$width" => return self.argument("u1|u4|i5|u8|i8|i16|u63|i64|u64|x"),
            "$step" => return self.argument("0|1|-1|100|-200|70000|x"),
            "$count" => return self.argument("0|1|3|-1|-9|x|100000|-9223372036854775808"),
            "$l" => EQUAL_SCORE_KEYS.to_vec(),
            "$name" if self.size() > 0 && self.rng.random() => {
                return format!("p{}", self.rng.random_range(0..self.size())).into();
            }
            "$name" => NAMES.to_vec(),
            "$quarter" => {
                return (f64::from(self.rng.random_range(-40..200)) / 4.0)
                    .to_string()
                    .into();
            }
            "$score" if is_odd => return self.argument(ODD_SCORES),
            // Redis drops this sign in a small sorted set, and keeps it in a large one.
            "$score" if self.size() == 0 && self.rng.random_bool(0.05) => vec![&b"-0"[..]],
            "$score" if self.rng.random() => return self.argument("$quarter"),
            "$score" => return self.argument(SCORES),
            "$min" if self.rng.random_bool(0.3) => vec![&b"-inf"[..]],
            "$max" if self.rng.random_bool(0.3) => vec![&b"+inf"[..]],
            "$min" | "$max" => return self.fill("||( $score").concat(),
            "$lex" if is_odd => return self.argument("|a|-a|++"),
            "$lex" if self.rng.random_bool(0.3) => return self.argument("-|+"),
            "$lex" => return self.fill("[|( $name").concat(),
            "$rank" | "$limit" if is_odd => return self.argument(NUMBERS),
            "$rank" => return self.argument(RANKS),
            "$limit" => return self.argument("0|0|1|1|2|20|1100|-1"),
            "$pattern" => PATTERNS.to_vec(),
            "$number" => return self.argument(NUMBERS),
            // The greatest time in milliseconds is valid, and beyond causet's 100 years.
            "$atms" if is_odd => return self.argument("0|-1|x"),
            "$seconds" | "$ms" | "$at" if is_odd => return self.argument(ODD_TIMES),
            "$seconds" | "$ms" | "$at" | "$atms" => return self.time(word).to_string().into(),
            _ => word.split('|').map(str::as_bytes).collect(),
        };
        choices.choose(&mut self.rng).unwrap().to_vec()
    }

    /// Returns an ID that is at most `age_max` before the latest, with one of these endings.
    fn id(&mut self, age_max: u64, endings: &str) -> Vec<u8> {
        let ms = self
            .latest_id
            .saturating_sub(self.rng.random_range(0..=age_max));
        [ms.to_string().into(), self.argument(endings)].concat()
    }

    fn time(&mut self, word: &str) -> u64 {
        self.latest_deadline = (self.latest_deadline + 61_803) % DEADLINES;
        let start_s = if word.starts_with("$at") {
            SystemClock.now_ms() / 1_000
        } else {
            0
        };
        (start_s + (self.latest_deadline + 1) * DEADLINE_GAP_S)
            * if word.ends_with("ms") { 1_000 } else { 1 }
    }
}
