//! Redis scripts that would never end, or take all memory.

use super::redis::Client;
use super::{TIMEOUT, eventually};

pub(crate) const SLOW: &[&str] = &[
    "while true do end",
    "while true do pcall(function() while true do end end) end",
    "local function spin() while true do end end while true do xpcall(spin, spin) end",
    "while true do redis.pcall('GET', KEYS[1]) end",
    "return string.find(string.rep('a', 5000), string.rep('a-', 20) .. 'b')",
    r"local text = string.rep('\0', 4000) while text <= text do end",
    r"local text = '\0' for _ = 1, 17 do text = text .. text end while text <= text do end",
    "table.sort({1, 2}, function() while true do end end)",
    "tostring(setmetatable({}, {__tostring = function() while true do end end}))",
    "coroutine.wrap(function() while true do end end)()",
    "local all = {} for at = 1, 1e12 do all[at * 1023], all[(at - 1024) * 1023] = 1, nil end",
];

pub(crate) const LARGE: &[&str] = &[
    "local function deeper() return 1 + deeper() end return deeper()",
    "local function deeper() return (string.gsub('a', 'a', deeper)) end return deeper()",
    "local all = {} for at = 1, 1e12 do all[at] = {at} end",
    "local text = 'x' while true do text = text .. text end",
    "return string.rep('x', 2e9)",
    "local all = {string.rep('x', 50000)} for _ = 1, 30 do all = {all, all} end return all",
    "local all = {string.rep('x', 50000)} for _ = 1, 30 do all = {all, all} end return cjson.encode(all)",
    "return cjson.decode(string.rep('[', 100000))",
];

/// Asserts that the script begins, and ends with an error. Slow scripts may first have to wait for
/// each other, and on a busy machine their threads can become overdue.
#[track_caller]
pub(crate) fn expect_failure(client: &mut Client, source: &str, key: &str) {
    let reply = eventually(4 * TIMEOUT, "the script begins", || {
        match client.eval(source, &format!("1 {key}")) {
            reply if reply.code() == Some("TRYAGAIN") => Err(reply),
            reply => Ok(reply),
        }
    });
    assert!(
        matches!(reply.code(), Some("ERR" | "UNSUPPORTED" | "INDOUBT"))
            && !reply.to_string().contains("compiling"),
        "{source}: {reply:?}"
    );
}
