//! No script or channel gets around a grant, at the home or at a node that relays.

use std::fs;

use super::{FOR_KEYS, add_tokens, secured_site};
use crate::redis::refusals::await_refused;
use crate::support::files::replace;
use crate::support::redis::{self, Client};
use crate::support::{Credentials, Replica, TIMEOUT, until};

pub(super) const FOR_SCRIPTS: &str = "EVAL return 0; EVAL_RO return 0; EVALSHA x 0; EVALSHA_RO x 0; \
                                      SCRIPT LOAD return; SCRIPT EXISTS x; SCRIPT FLUSH";
pub(super) const FOR_CHANNELS: &str =
    "PUBLISH c x; SUBSCRIBE +switch-master; PSUBSCRIBE *; UNSUBSCRIBE; PUNSUBSCRIBE";

const CALL: &str = "return redis.pcall(unpack(ARGV))";

fn holder(node: &Replica, token: &str) -> Client {
    Client::open(&redis::endpoint(node).with_token(token), TIMEOUT).unwrap()
}

#[test]
fn a_script_needs_its_own_grant_and_those_of_each_call() {
    let credentials = Credentials::new();
    // A script that uses the global key `k` must declare some global key.
    let tokens = add_tokens(&credentials, &["--script", "--read", "redis/0/k2"]);
    let lacking = credentials.add_token("lacking", &["--admin", "--read-all", "--write", "redis/"]);
    let cluster = secured_site(&credentials, &credentials);
    for node in cluster.iter() {
        let mut admin = holder(node, &lacking);
        for command in FOR_SCRIPTS.split("; ") {
            admin.expect(command, "-NOPERM");
            admin.expect_all(&[
                ("MULTI", "OK"),
                (command, "-NOPERM"),
                ("EXEC", "-EXECABORT"),
            ]);
        }
        admin.expect("MSET k 7 own 1", "OK");
        let further = [
            ("rw", "HSETNX k f v; HINCRBY k f 1; ZINCRBY k 1 m"),
            ("w", "PUBLISH c x"),
        ];
        for (granted, token) in &tokens {
            let mut client = holder(node, token);
            let denied = FOR_KEYS
                .iter()
                .chain(&further)
                .filter(|it| !granted.contains(it.0));
            for command in denied.flat_map(|it| it.1.split("; ")) {
                let reply = client.eval(CALL, &format!("1 k2 {command}"));
                assert_eq!(
                    reply.code(),
                    Some("NOPERM"),
                    "{granted}: {command}: {reply}"
                );
            }
            assert_eq!(client.eval(CALL, "0 GET own").to_string(), "1");
        }
        admin.expect_all(&[("MGET k own", "[7 1]"), ("TTL k", "-1")]);

        let mut client = holder(node, &tokens[0].1);
        client.expect("EVAL return 1 k", "-NOPERM");
        let elsewhere = client.eval(
            "redis.call('SELECT', 2) return redis.call('GET', KEYS[1])",
            "1 own",
        );
        assert_eq!(elsewhere.code(), Some("NOPERM"));
        for login in ["AUTH", "HELLO 2 AUTH default"] {
            let reply = client.eval(CALL, &format!("0 {login} {}", credentials.token()));
            assert_eq!(reply.code(), Some("ERR"));
        }
        client.expect_all(&[("GET own", "1"), ("GET k", "-NOPERM")]);
    }
}

#[test]
fn a_channel_needs_a_grant_and_a_pattern_needs_one_for_all_that_it_can_match() {
    let credentials = Credentials::new();
    let grants =
        "--read redis/channels/in: --write redis/channels/out: --read redis/0/ --write redis/0/";
    let token = credentials.add_token("app", &grants.split(' ').collect::<Vec<_>>());
    let cluster = secured_site(&credentials, &credentials);
    for node in cluster.iter() {
        let mut client = holder(node, &token);
        let denied = "PUBLISH in:a x; PUBLISH ../0/k x; SUBSCRIBE out:a; SUBSCRIBE in:a other; \
                      SUBSCRIBE +switch-master other; PSUBSCRIBE *; PSUBSCRIBE in*; PSUBSCRIBE in?a; \
                      PSUBSCRIBE [io]n:*; PSUBSCRIBE in:* *; PUBSUB CHANNELS; PUBSUB NUMSUB in:a other";
        for command in denied.split("; ") {
            client.expect(command, "-NOPERM");
        }
        client.expect_all(&[("MULTI", "OK"), ("PUBLISH in:a x", "QUEUED")]);
        assert!(client.call("EXEC").to_string().contains("-NOPERM"));
        client.run_all([
            "PUBLISH out:a x",
            "PUBSUB CHANNELS in:*",
            "PUBSUB NUMSUB in:a",
            "PSUBSCRIBE in:*",
            "SUBSCRIBE +switch-master",
        ]);
        Client::of(node).run_all(["PUBLISH other x", "PUBLISH in:a y"]);
        client.expect_next("[pmessage in:* in:a y]");
    }
}

#[test]
fn a_revoked_grant_ends_subscriptions_and_queued_scripts() {
    let credentials = Credentials::new();
    let removed = credentials.add_token("removed", &["--read-all"]);
    let narrowed = credentials.add_token("narrowed", &["--read", "redis/channels/", "--script"]);
    let cluster = secured_site(&credentials, &credentials);
    let connections = [0, 1].map(|node| {
        [
            (removed.as_str(), ["HELLO 2", "SUBSCRIBE news"]),
            (&narrowed, ["HELLO 2", "PSUBSCRIBE n*"]),
            (credentials.token(), ["HELLO 3", "SUBSCRIBE news"]),
            (&narrowed, ["MULTI", "EVAL return 0"]),
        ]
        .map(|(token, commands)| {
            let mut client = holder(&cluster[node], token);
            client.run_all(commands);
            client
        })
    });
    credentials.remove_token("removed");
    let file = credentials.tokens_file();
    let lines = fs::read_to_string(file).unwrap();
    replace(
        file,
        lines
            .replace("channels/", "channels/own")
            .replace(" script", ""),
    );
    for node in cluster.iter() {
        until(TIMEOUT, "the node has the new grants", || {
            holder(node, &narrowed).call("EVAL return 0").code() == Some("NOPERM")
        });
    }
    let mut listeners = Vec::new();
    // The home checks a relayed transaction as it queues the commands again.
    for (clients, refusal) in connections.into_iter().zip(["[-NOPERM", "-EXECABORT"]) {
        let [by_name, by_pattern, mut changing, mut queueing] = clients;
        let reply = queueing.call("EXEC").to_string();
        assert!(reply.starts_with(refusal), "{reply}");
        changing.expect(&format!("AUTH {narrowed}"), "OK");
        listeners.extend([by_name, by_pattern, changing]);
    }
    Client::of(&cluster[0]).run_all(["PUBLISH news secret"]);
    for mut listener in listeners {
        assert!(listener.gets_closed());
    }
}

#[test]
fn the_status_names_a_call_that_lacks_its_grant() {
    let credentials = Credentials::new();
    let tokens = add_tokens(&credentials, &["--script"]);
    let cluster = secured_site(&credentials, &credentials);
    let source = "redis.pcall('INCR', 'foreign') redis.pcall('DEL', 'foreign') return 1";
    let reply = holder(&cluster[0], &tokens[0].1).eval(source, "0");
    assert_eq!(reply.number(), Some(1));
    await_refused(&cluster[0], "DEL and INCR");
    let logs = || cluster.iter().map(Replica::log).collect::<String>();
    until(TIMEOUT, "the log explains the second refusal too", || {
        logs().contains("(DEL) from")
    });
    assert!(!logs().contains("foreign"));
}
