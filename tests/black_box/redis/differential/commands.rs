//! Draws commands from templates, with few keys so that they meet, and with some mistakes.

use causet::time::{SystemClock, WallClock};
use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

pub(super) type Command = Vec<Vec<u8>>;

/// `A|B` is a choice, and `$NAME` a drawn argument. `$s`, `$h` and `$m` are keys that mostly hold
/// strings, hashes and sets.
const FOR_KEYS: &str = "\
GET $s; GET $s; MGET $s $key $s; STRLEN $s; GETEX $s; GETEX $s PERSIST; GETEX $s EX $seconds
GETEX $s PXAT $atms; GETEX $s PX $ms PERSIST; GETDEL $s; GETSET $s $value; SETNX $s $value
SET $s $value; set $s $value ex $seconds; SET $s $value PX $ms; SET $s $value EXAT $at
SET $s $value PXAT $atms NX|XX|GET|KEEPTTL; SET $s $value NX|XX|GET|KEEPTTL nx|xx|get|keepttl
SET $s $value KEEPTTL; SET $s $number NX EX $seconds; SET $s $value EX $seconds EX|PX $seconds
SETEX $s $seconds $value; PSETEX $s $ms $value; MSET $s $value $s $value $s $number
INCR|DECR $s; INCR $s; INCRBY|DECRBY $s $number; SET $s $number
DEL|UNLINK $key; DEL|UNLINK $key $key $key; EXISTS|TOUCH $key; EXISTS|TOUCH $key $key $key; TYPE $key
RENAME $s $s; RENAME $h $h; RENAME $m $m; PERSIST $key; TTL $key; PTTL $key; TTL|PTTL $key
EXPIRE $key $seconds; PEXPIRE $key $ms; EXPIREAT $key $at; PEXPIREAT $key $atms NX|XX|GT|LT
EXPIRE $key $seconds NX|xx|GT|lt; PEXPIRE $key $ms NX|XX|GT|LT XX|GT|LT|what
KEYS $pattern; DBSIZE
HSET $h $name $value; HSET $h $name $value $name $value; HMSET $h $name $value $name $value
HGET $h $name; HMGET $h $name $name $name; HGETALL $h; HKEYS|HVALS $h; HLEN $h; HEXISTS $h $name
HDEL $h $name; HDEL $h $name $name $name $name $name; HSCAN $h 0 COUNT 1000|1000|0|x MATCH $pattern
SADD $m $name; SADD $m $name $name $name; SREM $m $name; SREM $m $name $name $name $name $name
SMEMBERS $m; SCARD $m; SISMEMBER $m $name; SMISMEMBER $m $name $name; SSCAN $m 0|0|x COUNT 1000 MATCH $pattern";

const OTHERS: &str = "\
PING; PING $value; PING a b; ECHO $value; TIME; INFO; COMMAND COUNT; CONFIG GET databases|data*|nothing
SELECT 0|0|1|16|-1|x; UNWATCH; CLIENT ID|GETNAME; CLIENT SETNAME $name; AUTH default any; AUTH a b c
HELLO; HELLO 4|x; FLUSHDB now; SCAN x; SCAN 0 COUNT 0|x; SCAN 0 MATCH
CLUSTER INFO|NODES; READONLY; READWRITE; ASKING; WAIT x 0; WAIT 1 x|-1";

const STRING_KEYS: &[&[u8]] = &[b"a", b"ab/c", b"\xc3\xa9", b"\xc3", b"s\r\n\0"];
const HASH_KEYS: &[&[u8]] = &[b"h:1", b"h\xff", b"h\xee\xbf\xbf"];
const SET_KEYS: &[&[u8]] = &[b"m*", b"", b"[m]"];
const NAMES: &[&[u8]] = &[
    b"a",
    b"",
    b"$12345678",
    b"\xff",
    b"\xee\xbf\xbf",
    b"\"\\\n",
    b"base64",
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

/// Deadlines are far enough apart that GT and LT do not depend on the time of a command.
const DEADLINE_GAP_S: u64 = 3_600;
const DEADLINES: u64 = 100_003;

pub(super) struct Generator {
    rng: ChaCha8Rng,
    latest_deadline: u64,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            rng: ChaCha8Rng::seed_from_u64(seed),
            latest_deadline: 0,
        }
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
            _ => {}
        }
        commands
    }

    fn command(&mut self) -> Command {
        let is_for_keys = self.rng.random_bool(0.92);
        let templates = if is_for_keys { FOR_KEYS } else { OTHERS }
            .split([';', '\n'])
            .collect::<Vec<_>>();
        let template = templates.choose(&mut self.rng).unwrap();
        let mut command = self.fill(template.trim());
        match self.rng.random_range(0..60) {
            0 if is_for_keys && command.len() > 1 => drop(command.pop()),
            1 if is_for_keys => command.push(b"extra".to_vec()),
            _ => {}
        }
        command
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
            "$s" | "$h" | "$m" | "$key" => [STRING_KEYS, HASH_KEYS, SET_KEYS].concat(),
            "$name" => NAMES.to_vec(),
            "$value" => VALUES.to_vec(),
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
