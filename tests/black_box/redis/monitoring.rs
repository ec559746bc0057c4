//! SLOWLOG, CLIENT LIST and KILL, and INFO's figures, at the node that a client uses (ADR 62).

use crate::support::redis::{self, Client, Reply};
use crate::support::{Cluster, Credentials, TIMEOUT, until};

const LOG_ALL: &[(&str, &str)] = &[("redis-slow-ms", "0")];

/// Returns a site, and the indexes of its home and of the node that relays.
fn site(settings: &[(&str, &str)]) -> (Cluster, usize, usize) {
    let cluster = redis::site(2, settings);
    let home = redis::await_home(&cluster);
    (cluster, home, 1 - home)
}

/// Returns the arguments of each entry, the oldest first.
fn slow_log(client: &mut Client) -> Vec<String> {
    let log = client.call("SLOWLOG GET -1");
    let arguments = |entry: &Reply| entry.items()[3].to_string();
    log.items().iter().rev().map(arguments).collect()
}

#[track_caller]
fn assert_has_all(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part} in {text}");
    }
}

/// Returns the line of the connection with this name.
fn line_of(operator: &mut Client, name: &str) -> Option<String> {
    let list = operator.call("CLIENT LIST").to_string();
    let line = list
        .lines()
        .find(|it| it.contains(&format!(" name={name} ")));
    line.map(str::to_owned)
}

#[test]
fn a_relayed_script_is_in_the_slow_log_of_its_clients_node_without_its_values() {
    let (cluster, home, other) = site(LOG_ALL);
    let mut client = Client::of(&cluster[other]);
    let hash = client.call("SCRIPT LOAD return(ARGV[1])").to_string();
    let other_hash = client.call("SCRIPT LOAD return(1)").to_string();
    client.run_all(["CLIENT SETNAME shop", "SLOWLOG RESET"]);
    for command in [
        "AUTH default secret",
        "SET session secret",
        "EVAL return(ARGV[1]) 1 cart secret",
    ] {
        client.run_all([command]);
    }
    client.run_all([
        "MULTI",
        "GET a",
        "EVAL return(1) 0",
        &format!("EVALSHA {hash} 0 secret"),
        "EXEC",
    ]);

    let latest = client.call("SLOWLOG GET 1");
    assert_eq!(latest.items()[0].items()[5].to_string(), "shop");
    let log = slow_log(&mut client);
    assert_eq!(
        log[1..6],
        [
            "[AUTH ... (2 more arguments)]".to_owned(),
            "[SET session ... (1 more arguments)]".to_owned(),
            format!("[EVAL {hash} cart ... (2 more arguments)]"),
            "[MULTI]".to_owned(),
            format!(
                "[EVAL {other_hash} ... (1 more arguments) EVALSHA {hash} ... (2 more arguments) \
                 ... (2 more commands)]"
            ),
        ]
    );
    assert!(!cluster[other].fetch("/redis").text().contains("secret"));
    Client::of(&cluster[home]).expect("SLOWLOG LEN", "0");
}

#[test]
fn the_slow_log_keeps_its_latest_entries_and_none_below_the_threshold() {
    let node = redis::node(LOG_ALL).start();
    let mut client = Client::of(&node);
    for number in 0..200 {
        client.expect(&format!("GET k{number}"), "nil");
    }
    assert_eq!(slow_log(&mut client)[0], "[GET k72]");
    client.expect("SLOWLOG LEN", "128");

    let patient = redis::node(&[("redis-slow-ms", "3600000")]).start();
    Client::of(&patient).expect_all(&[("GET k", "nil"), ("SLOWLOG LEN", "0")]);
}

#[test]
fn commands_and_errors_count_at_the_clients_node_also_in_pipelines_and_transactions() {
    let (cluster, home, other) = site(&[]);
    let mut client = Client::of(&cluster[other]);
    client.pipeline(["SET s -ERR", "GET s", "HGET s f", "INCR s", "GET s"]);
    client.pipeline(["MULTI", "GET s", "INCR s", "EXEC"]);
    client.pipeline(["MULTI", "GET s", "DISCARD", "PFADD s x"]);
    client.eval("return redis.error_reply('secret text')", "0");

    let info = client.call("INFO everything").to_string();
    let calls = |name: &str| {
        let line = info
            .lines()
            .find(|it| it.starts_with(&format!("cmdstat_{name}:")));
        let counts = line
            .unwrap()
            .split([':', ','])
            .filter(|it| it.contains("calls="));
        counts.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(calls("get"), "calls=3 rejected_calls=0 failed_calls=0");
    assert_eq!(calls("incr"), "calls=2 rejected_calls=0 failed_calls=2");
    assert_eq!(calls("pfadd"), "calls=0 rejected_calls=1 failed_calls=0");
    assert_has_all(
        &info,
        &[
            "errorstat_ERR:count=2\r\n",
            "errorstat_WRONGTYPE:count=1\r\n",
            "errorstat_UNSUPPORTED:count=1\r\n",
            "errorstat_OTHER:count=1\r\n",
            "total_error_replies:5\r\n",
        ],
    );
    assert!(!client.call("INFO").to_string().contains("cmdstat_"));
    let timed = r#"causet_redis_command_seconds_count{command="GET"}"#;
    assert_eq!(cluster[other].metrics().value(timed), Some(3.0));
    assert_eq!(cluster[home].metrics().value(timed), None);
    until(TIMEOUT, "the rates show the commands", || {
        let stats = client.call("INFO stats").to_string();
        !stats.contains("ops_per_sec:0\r") && !stats.contains("output_kbps:0.00\r")
    });
}

#[test]
fn the_commands_of_a_transaction_each_wait_for_all_but_share_its_time() {
    let node = redis::node(&[]).start();
    let mut client = Client::of(&node);
    client.pipeline([&["MULTI"][..], &["GET k"; 99], &["EXEC"]].concat());
    client.expect("PING", "PONG");
    let totals = &node.fetch("/redis").json()["redis"]["commands"]["GET"];
    let [waited, shared] = ["seconds", "microseconds"].map(|it| totals[it].as_f64().unwrap());
    assert_eq!(totals["calls"], 99);
    assert!(shared <= waited * 1e6 / 99.0, "{totals}");
}

#[test]
fn the_list_shows_what_each_client_does_and_a_kill_closes_it_in_any_state() {
    let (cluster, _, other) = site(&[("redis-home", "east=redis/2/")]);
    let node = &cluster[other];
    let named = |name: &str| {
        let mut client = Client::of(node).select(2);
        client.run_all([format!("CLIENT SETNAME {name}")]);
        client
    };
    let [mut operator, mut worker, mut listener, mut writer] =
        ["operator", "worker", "listener", "writer"].map(named);
    worker.send("BLPOP jobs 0\r\n").unwrap();
    listener.run_all(["SUBSCRIBE news"]);
    writer.run_all(["MULTI", "SET k v"]);
    until(TIMEOUT, "the worker is blocked", || {
        line_of(&mut operator, "worker").is_some_and(|it| it.contains("flags=b db=2"))
    });
    let line = line_of(&mut operator, "listener").unwrap();
    assert_has_all(&line, &["flags=P", "sub=1", "cmd=subscribe"]);
    let line = line_of(&mut operator, "writer").unwrap();
    assert_has_all(&line, &["flags=x", "multi=1", "cmd=set"]);
    let own = operator.call("CLIENT INFO").to_string();
    assert_has_all(&own, &["name=operator", "cmd=client"]);

    let address = line.split(' ').find_map(|it| it.strip_prefix("addr="));
    operator.expect(&format!("CLIENT KILL {}", address.unwrap()), "OK");
    operator.expect("CLIENT KILL TYPE pubsub", "1");
    operator.expect("CLIENT KILL TYPE normal", "1");
    for mut client in [writer, listener, worker] {
        assert!(client.gets_closed());
    }
    operator.expect_all(&[
        ("RPUSH jobs a", "1"),
        ("LPOP jobs", "a"),
        ("GET k", "nil"),
        ("CLIENT KILL 127.0.0.1:1", "-ERR"),
        ("CLIENT KILL TYPE other", "-ERR"),
        ("CLIENT KILL ID 0", "-ERR"),
        ("MULTI", "OK"),
        ("CLIENT KILL TYPE normal", "-UNSUPPORTED"),
        ("EXEC", "-EXECABORT"),
    ]);
    operator.expect("CLIENT KILL TYPE normal SKIPME no", "1");
    assert!(operator.gets_closed());
}

#[test]
fn other_clients_and_their_keys_need_an_operators_grant() {
    let credentials = Credentials::new();
    let grants: [(&str, &[&str]); 3] = [
        ("shop", &["--read", "redis/0/", "--write", "redis/0/"]),
        ("exporter", &["--monitor"]),
        ("operator", &["--admin"]),
    ];
    let tokens = grants.map(|(name, flags)| credentials.add_token(name, flags));
    let node = redis::node(&credentials.settings())
        .settings(LOG_ALL)
        .start();
    let [mut shop, mut exporter, mut operator] = tokens.map(|token| {
        let mut client = Client::open(&redis::endpoint(&node).without_token(), TIMEOUT).unwrap();
        client.expect(&format!("AUTH {token}"), "OK");
        client
    });
    shop.expect("GET session:7", "nil");

    let sees = |client: &mut Client, command, text| client.call(command).to_string().contains(text);
    assert!(sees(&mut shop, "CLIENT LIST", "user=shop"));
    assert!(!sees(&mut shop, "CLIENT LIST", "user=exporter"));
    assert!(sees(&mut exporter, "CLIENT LIST", "user=shop"));
    shop.expect("SLOWLOG GET", "-NOPERM");
    assert!(sees(&mut exporter, "SLOWLOG GET -1", "[GET ... (1 more"));
    assert!(sees(&mut operator, "SLOWLOG GET -1", "[GET session:7]"));
    for command in ["CLIENT KILL USER shop", "SLOWLOG RESET"] {
        exporter.expect(command, "-NOPERM");
    }
    operator.expect("CLIENT KILL USER shop", "1");
    assert!(shop.gets_closed());
}
