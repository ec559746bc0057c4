//! Compares scripts: conversions, errors, libraries, and every command as a call.

use super::commands::Command;
use super::templates::{FOR_HASHES_AND_SETS, FOR_KEYS, FOR_SITES, FOR_SORTED_SETS};
use super::{Pair, commands_of, generator_for, number_from};
use crate::redis::sites::home_first;
use crate::support::redis;
use crate::support::waiting::now;
use crate::support::{Cluster, slots};

/// One script on each line.
const SCRIPTS: &str = include_str!("scripts.txt");
/// Idioms of Lua 5.1 that later versions of Lua lack.
const IDIOMS: &[&str] = &[
    "local function f(...) return {#arg, arg.n, arg[1], arg[2]} end return {f(), f('a', 'b')}",
    "local function f(a, ...) return {a, arg.n, arg[3]} end return f(1, nil, nil, 4)",
    "local function f(...) return {type(arg), ...} end return f(1)",
    "local arg = 5 local function f(...) local a = ... return type(arg) end return {f(1), arg}",
    "local t = {} function t:f(...) return unpack(arg) end return {t:f(1, 2)}",
    "local function f(...) return function() return arg[1] end end return f(7)()",
    "local function f(...) return (function(...) return ... end)(arg.n) end return f(7, 8)",
    "local function f(arg, ...) return arg end return f(1, 2)",
    "local function f(...) for i, v in ipairs(arg) do arg[i] = v % 2 .. '' end return arg end \
     return f(1, 2)",
    "local function f(\n...\n)\nerror(arg[1])\nend\nf('x')",
    "local function f() return arg end return f()",
    r"return {'a\-b\.c', '\user\xy\x', '\\-\65', [[\-]]}",
    "local t = setmetatable({1}, {__index = {1, 2}}) local n = 0 \
     for _ in ipairs(t) do n = n + 1 end return n",
    "return {pcall(function() table.setn({}, 1) end)}",
    "local m, e = math.frexp(-12) return {tostring(m), e, math.frexp(0)}",
    "return type(gcinfo())",
];
const MANUAL: &str = include_str!("../../../../docs/internals/redis-port.md");

/// Hides two differences that the manual lists: integers beyond 53 bits, and the sign of a zero.
const CALL: &str = "redis.setresp(ARGV[1] + 0)
                    local reply = redis.pcall(unpack(ARGV, 2))
                    if type(reply) == 'table' and reply.double == 0 then reply.double = 0 end
                    return type(reply) == 'number' and math.abs(reply + 0.0) > 2^53 and 'large' or reply";

/// `$hash` names the script `return(ARGV)`.
const COMMANDS: &str = "\
EVALSHA $hash 0; SCRIPT EXISTS $hash x; SCRIPT LOAD return(ARGV); script exists $HASH x $hash; \
EVALSHA $HASH 1 k a; EVALSHA_RO $hash 0 a b; EVALSHA x 0; SCRIPT FLUSH now; SCRIPT FLUSH ASYNC; \
MULTI; EVALSHA $hash 0; EVAL error('x') 0; EVAL return(ARGV) 0; EVALSHA $hash 0 a; EXEC; \
SCRIPT FLUSH; EVALSHA_RO $hash 0; SCRIPT; SCRIPT LOAD; SCRIPT LOAD a b; SCRIPT EXISTS; SCRIPT LOAD return(; \
EVAL return; EVAL return -1; EVAL return x; EVAL return 2 k; EVAL_RO return(redis.call('GET','k')) 0; \
EVAL_RO redis.call('SET','k',1) 0; EVAL_RO redis.call('PUBLISH','c',1) 0; \
EVAL #!lua\tflags=no-writes\nredis.call('DEL','k') 0; EVAL #!lua\nreturn(1) 0; EVAL #!other\n 0; \
EVAL redis.call('SELECT',1)redis.call('SET','k',1) 0; GET k; SELECT 1; GET k; \
WATCH k; EVAL redis.call('INCR','k') 0; MULTI; EXEC";

fn command<'a>(words: impl IntoIterator<Item = &'a str>) -> Command {
    words.into_iter().map(Vec::from).collect()
}

fn compare_in(protocol: u64) {
    slots::HEAVY.take_slot();
    compare_at(&redis::site(2, &[]), protocol);
}

pub(super) fn compare_at(cluster: &Cluster, protocol: u64) {
    let [_, node] = home_first(cluster).map(|it| &cluster[it]);
    let Some(mut pair) = Pair::start(node) else {
        return;
    };
    pair.compare(&[command(["HELLO", &protocol.to_string()])]);
    for source in SCRIPTS.lines().chain(IDIOMS.iter().copied()) {
        pair.compare(&[
            command(["EVAL", source, "2", "k1", "k2", "10", "text"]),
            command(["FLUSHALL"]),
        ]);
    }
    let hash = pair
        .redis
        .eval("return redis.sha1hex('return(ARGV)')", "0")
        .to_string();
    let text = COMMANDS
        .replace("$hash", &hash)
        .replace("$HASH", &hash.to_uppercase());
    let commands: Vec<_> = text.split("; ").map(|it| command(it.split(' '))).collect();
    pair.compare(&commands);

    let mut names = commands_of(node);
    names.retain(|it| !it.starts_with("eval") && it != "role");
    let mut generator = generator_for(node, protocol, &names);
    for _ in 0..number_from("CAUSET_REDIS_REPLIES", 10_000) / 10 {
        let call = generator.draw(&[FOR_KEYS, FOR_HASHES_AND_SETS, FOR_SORTED_SETS, FOR_SITES]);
        let script = [
            command(["EVAL", CALL]),
            generator.fill("0 2|3"),
            call.clone(),
        ]
        .concat();
        let started = now();
        let [own, reference] =
            [&mut pair.causet, &mut pair.redis].map(|it| it.try_call(&script).unwrap());
        pair.allow_for(started.elapsed());
        pair.record(&script[3..].to_vec());
        pair.judge(&call, &own, &reference);
    }
}

#[test]
fn scripts_reply_like_redis_in_resp_3() {
    compare_in(3);
}

#[test]
fn each_difference_in_the_guide_has_its_two_results() {
    let cluster = redis::site(1, &[]);
    let Some(mut pair) = Pair::start(&cluster[0]) else {
        return;
    };
    let (_, table) = MANUAL
        .split_once("| script | Redis 7.0 | causet |\n")
        .unwrap();
    for row in table.lines().skip(1).take_while(|it| !it.is_empty()) {
        let cells: Vec<_> = row
            .split('|')
            .map(|it| it.trim_matches([' ', '`']))
            .collect();
        let results = [&mut pair.redis, &mut pair.causet].map(|client| {
            let reply = client.eval(cells[2], "0");
            reply.code().map_or_else(|| reply.to_string(), String::from)
        });
        assert_eq!(results, cells[3..5], "{row}");
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn scripts_reply_like_redis_in_resp_2() {
        compare_in(2);
    }
}
