//! The tokens file, and the command `causet token` that edits it.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::process::Command;

use serde_json::{Value, json};

use crate::support::files::{TempDir, path_in, replace, temp_dir};
use crate::support::process::launched_by;
use crate::support::{Finished, Process, Replica, TIMEOUT, causet, http, run, until};

const STORED: &str = include_str!("../../fixtures/tokens-1/tokens");

/// Returns the token of the stored file's entry with this number.
fn stored_token(number: u8) -> String {
    format!("causet_{}", number.to_string().repeat(64))
}

/// The path of a tokens file in a directory of its own.
struct TokensFile {
    path: String,
    directory: TempDir,
}

impl TokensFile {
    fn missing() -> Self {
        let directory = temp_dir();
        let path = path_in(&directory, "tokens");
        Self { path, directory }
    }

    fn with(contents: impl AsRef<[u8]>) -> Self {
        let file = Self::missing();
        fs::write(&file.path, contents).unwrap();
        file
    }

    fn text(&self) -> String {
        fs::read_to_string(&self.path).unwrap()
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = causet(&[&["token"], arguments].concat());
        command.env("CAUSET_TOKENS_FILE", &self.path);
        command
    }

    fn run(&self, arguments: &[&str]) -> Finished {
        run(self.command(arguments))
    }

    fn list(&self) -> Vec<Value> {
        let list = self.run(&["list", "--json"]).expect_code(0).stdout;
        let mut list: Value = serde_json::from_str(&list).unwrap();
        serde_json::from_value(list["tokens"].take()).unwrap()
    }

    fn names(&self) -> Vec<String> {
        let name = |token: Value| token["name"].as_str().unwrap().to_owned();
        self.list().into_iter().map(name).collect()
    }
}

#[track_caller]
fn assert_fails(finished: &Finished, code: i32, cause: &str) {
    let Finished { stdout, stderr, .. } = finished.clone().expect_code(code);
    assert!(stdout.is_empty() && stderr.contains(cause), "{stderr}");
    assert!(!stderr.contains(&"1".repeat(64)), "{stderr}");
}

/// Guards against harm from trailing newlines, CRLF and a byte order mark, and against a bad file
/// that drops the good one.
#[test]
fn a_stored_file_works_in_any_encoding_and_its_valid_lines_count_after_a_bad_edit() {
    let file = TokensFile::with(format!("\u{feff}{}\r\n\r\n", STORED.replace('\n', "\r\n")));
    let builder = Replica::builder().settings(&[("tokens-file", &file.path)]);
    let replica = builder.start();
    let holder = |number| replica.endpoint().with_token(&stored_token(number));
    let check_grants = || {
        for (number, target, status) in [
            (1, "/internal/v1/export", 200),
            (1, "/kvs", 200),
            (2, "/kvs/cart%2F1", 404),
            (2, "/kvs/%C3%A9%20%22%23%0A", 404),
            (2, "/kvs/%C3%A9%20%22%23", 403),
            (3, "/metrics", 200),
            (3, "/kvs", 403),
        ] {
            holder(number).fetch(target).expect_status(status);
        }
    };
    check_grants();

    replace(
        &file.path,
        &STORED[..STORED.find(r#" write="cart"#).unwrap()],
    );
    let warning = format!("{}, line 4: the line ends before", file.path);
    until(TIMEOUT, &warning, || replica.log().contains(&warning));
    for (number, status) in [(1, 200), (2, 401), (3, 401)] {
        http::await_status(holder(number), "/view", status);
    }

    let second = STORED.lines().nth(3).unwrap();
    replace(&file.path, [b"# caf\xe9\n", second.as_bytes()].concat());
    http::await_status(holder(1), "/view", 401);

    replace(&file.path, STORED);
    http::await_status(holder(1), "/view", 200);
    replace(&file.path, "");
    http::await_status(holder(1), "/view", 401);
    let utf16 = "\u{feff}".encode_utf16().chain(STORED.encode_utf16());
    let utf16: Vec<u8> = utf16.flat_map(u16::to_le_bytes).collect();
    replace(&file.path, &utf16);
    http::await_status(holder(1), "/view", 200);
    assert_fails(&file.run(&["remove", "root"]), 1, "iconv -f UTF-16");
    assert_eq!(fs::read(&file.path).unwrap(), utf16);
}

/// Guards against an obscure error for a bad tokens file.
#[test]
fn a_bad_file_is_refused_with_its_path_the_line_and_the_cause() {
    let root = STORED.lines().nth(1).unwrap();
    let hash = "0".repeat(64);
    for (line, cause) in [
        (stored_token(1), "the line contains a token in clear text"),
        (
            format!("root: admin sha256={hash}"),
            "line 2 already has the name root",
        ),
        (root.replace("root", "x"), "line 2 already has this hash"),
        (root[..60].to_owned(), "the hash is not 64"),
        (format!("x: all sha256={hash}"), "the grant at column 4"),
    ] {
        let file = TokensFile::with(format!("{STORED}{line}\n"));
        let cause = format!("{}, line 8: {cause}", file.path);
        let mut node = causet(&["replica", "--tokens-file", &file.path]);
        node.env("SOCKET_ADDRESS", Replica::builder().address().to_string());
        assert_fails(&run(node), 2, &cause);
        for arguments in [&["list"][..], &["add", "y", "--admin"], &["remove", "shop"]] {
            assert_fails(&file.run(arguments), 1, &cause);
        }
        assert_eq!(file.text(), format!("{STORED}{line}\n"));
    }
}

#[test]
fn add_prints_only_the_token_and_creates_a_private_file_without_it() {
    let file = TokensFile::missing();
    let prefix = " a \"b\" #é\\\r\n\u{1b}";
    let added = file.run(&["add", "app", "--read", prefix, "--write-all", "--monitor"]);
    let added = added.expect_code(0);
    let digits = added.stdout.strip_prefix("causet_").unwrap();
    let digits = digits.strip_suffix('\n').unwrap();
    assert_eq!(hex::decode(digits).unwrap().len(), 32);
    assert_eq!(added.stderr.lines().count(), 1, "{added:?}");
    assert!(
        added.stderr.contains("is taken for one prefix"),
        "{added:?}"
    );
    assert!(!added.stderr.contains(digits) && !file.text().contains(digits));
    assert_eq!(fs::metadata(&file.path).unwrap().mode() & 0o777, 0o600);
    let grants = json!({
        "read": [prefix], "write": [], "read-all": false, "write-all": true,
        "monitor": true, "admin": false,
    });
    assert_eq!(file.list(), [json!({"name": "app", "grants": grants})]);
    let row = r#"app   read=" a \"b\" #é\\\r\n\u001b" write-all monitor"#;
    assert_eq!(file.run(&["list"]).stdout, format!("NAME  GRANTS\n{row}\n"));

    for (prefix, code, cause) in [
        ("a/*", 2, "wildcard"),
        ("a/,b/", 2, "several prefixes"),
        ("redis/1", 2, "10 to 15"),
        ("redis/0:lock:", 2, "matches no key"),
        ("a%2f", 0, "decoded key"),
    ] {
        let added = file.run(&["add", "a", "--write", prefix]).expect_code(code);
        assert!(added.stderr.contains(cause), "{}", added.stderr);
    }
}

#[test]
fn a_mistaken_command_changes_nothing_and_repeats_no_token() {
    let file = TokensFile::with(STORED);
    let token = stored_token(1);
    for (arguments, code, cause) in [
        (&[][..], 2, "subcommand"),
        (&["add", "x"], 2, "--read"),
        (&["add", "x", "--read", ""], 2, "use --read-all"),
        (&["add", "x", "--admin", "--write="], 2, "use --write-all"),
        (&["add", "x\ny", "--admin"], 2, "a name has"),
        (&["add", "x", "--read", &token], 1, "contains a token"),
        (&["add", "root", "--admin"], 1, "already exists"),
        (&["remove", "old"], 1, "no token has the name old"),
        (&["remove", &token], 2, "looks like a token"),
        (&["list", "--tokens-file", &token], 2, "path"),
        (&["add", "x", "--admin", "--tokens-file", "."], 1, "regular"),
    ] {
        assert_fails(&file.run(arguments), code, cause);
    }
    assert_eq!(file.text(), STORED);
    assert_fails(&run(causet(&["token", "list"])), 2, "--tokens-file");
    let missing = TokensFile::missing();
    assert_fails(&missing.run(&["remove", "x"]), 1, &missing.path);
    assert!(!fs::exists(&missing.path).unwrap());
}

/// A container's bind mount follows the inode, as a hard link does.
#[test]
fn an_edit_keeps_the_inode_the_mode_a_symbolic_link_and_all_other_lines() {
    let file = TokensFile::missing();
    let target = path_in(&file.directory, "a");
    let mount = path_in(&file.directory, "b");
    let before = format!("\u{feff}{}", STORED.trim_end().replace('\n', "\r\n"));
    fs::write(&target, &before).unwrap();
    fs::set_permissions(&target, Permissions::from_mode(0o640)).unwrap();
    fs::hard_link(&target, &mount).unwrap();
    symlink("a", &file.path).unwrap();

    file.run(&["add", "new", "--admin"]).expect_code(0);
    file.run(&["remove", "shop"]).expect_code(0);
    assert_eq!(file.names(), ["metrics@eu-1", "new", "root"]);
    assert!(fs::symlink_metadata(&file.path).unwrap().is_symlink());
    assert_eq!(fs::metadata(&target).unwrap().mode() & 0o777, 0o640);
    let after = fs::read_to_string(&mount).unwrap();
    let changed = after.lines().filter(|line| !before.contains(line));
    let changed: Vec<&str> = changed.map(|line| &line[..11]).collect();
    assert_eq!(changed, ["# removed: ", "new: admin "]);
    assert_eq!(after.matches("\r\n").count(), STORED.lines().count() + 1);
}

#[test]
fn concurrent_commands_lose_no_token_and_repeat_no_name() {
    let file = TokensFile::missing();
    let names = ["a", "b", "c", "d", "e", "f"];
    let add = |name: &&str| Process::spawn(file.command(&["add", name, "--admin"]));
    let commands: Vec<Process> = names.iter().chain(&names).map(add).collect();
    let codes = commands.into_iter().map(|it| it.finish().code);
    assert_eq!(codes.filter(|code| *code == Some(0)).count(), names.len());
    assert_eq!(file.names(), names);
}

#[test]
fn a_token_that_cannot_be_stored_or_printed_is_not_added() {
    let file = TokensFile::with(STORED);
    let prefix = "p".repeat(4_000);
    let add = || file.command(&["add", "x", "--read", &prefix]);
    for (script, cause) in [
        ("exec \"$@\" >&-", "would be lost"),
        ("exec \"$@\" >>\"$CAUSET_TOKENS_FILE\"", "only hashes"),
        ("exec \"$@\" 1<\"$1\"", "cannot write to standard output"),
        ("trap '' XFSZ; ulimit -f 2; exec \"$@\"", "write the file"),
    ] {
        let shell = ["/bin/sh", "-c", script, "sh"].map(str::to_owned);
        let finished = run(launched_by(&shell, add()));
        assert_fails(&finished, 1, cause);
        assert_fails(&finished, 1, "no token was added");
        assert_eq!(file.text(), STORED, "{script}");
    }
}
