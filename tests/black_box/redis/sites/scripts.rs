//! Scripts run at the home, and every node knows them.

use std::collections::BTreeSet;
use std::thread;

use super::held_script::HeldScript;
use super::{GLOBAL, SMALL_BUDGETS, clients, home_first, restart_home, two_sites};
use crate::support::redis::{self, Client, await_home_among};
use crate::support::{Cluster, TIMEOUT, bad_scripts, slots, timeouts, until};

const COUNT: &str = "return redis.call('INCR', KEYS[1])";

/// Returns the script's hash.
fn load(client: &mut Client, source: &str) -> String {
    let reply = client.try_call(&["SCRIPT", "LOAD", source]).unwrap();
    assert_eq!(reply.code(), None, "{reply}");
    reply.to_string()
}

#[test]
fn a_script_reaches_the_global_site_within_its_pipeline_and_must_declare_a_global_key() {
    let nodes = ["east", "east", "west"].map(|it| redis::site_node(it, GLOBAL));
    let cluster = Cluster::spawn(nodes.into());
    cluster.await_connected();
    await_home_among(&cluster, &[0, 1, 2], "global");
    for (count, mut client) in (1..).zip(cluster.iter().map(Client::of)) {
        let source = format!("return(redis.call('INCR',KEYS[1]))--{count}");
        let hash = client.eval("return redis.sha1hex(ARGV[1])", &format!("0 {source}"));
        client.expect_all(&[
            (format!("SCRIPT LOAD {source}"), &hash.to_string()),
            (format!("EVALSHA {hash} 1 global:n"), &count.to_string()),
        ]);
        let undeclared = client.eval("return redis.pcall('INCR', 'global:n')", "1 other");
        assert_eq!(undeclared.code(), Some("UNSUPPORTED"));
    }
}

#[test]
fn scripts_on_different_keys_overlap() {
    let cluster = redis::site(2, &[]);
    let first = HeldScript::start(&cluster[0], "a", "", "return redis.call('GET', 'b')");
    assert_eq!(Client::of(&cluster[1]).eval(COUNT, "1 b").number(), Some(1));
    assert_eq!(first.finish(&cluster[0]).number(), Some(1));
}

#[test]
fn scripts_are_isolated_at_declared_keys_and_from_each_other_at_undeclared_ones() {
    slots::HEAVY.take_slot();
    let cluster = redis::site(4, &[("shard-count", "2")]);
    let rewrite = "for _, key in ipairs(ARGV) do
                     redis.call('SET', key, (redis.call('GET', key) or 0) + 1)
                   end";
    // Each of the last two also uses the key whose turn the other holds.
    let arguments = ["2 a b a b", "2 b a b a", "1 c d c", "1 d c d"];
    thread::scope(|scope| {
        for (mut client, arguments) in clients::<4>(&cluster).into_iter().zip(arguments) {
            scope.spawn(move || {
                for _ in 0..25 {
                    assert_eq!(client.eval(rewrite, arguments).to_string(), "nil");
                    client.run_all(["INCR a"]);
                }
            });
        }
    });
    Client::of(&cluster[0]).expect("MGET a b c d", "[150 50 50 50]");
}

#[test]
fn no_key_expires_within_a_script() {
    let cluster = redis::site(4, &[("shard-count", "2")]);
    let [_, mut client] = clients(&cluster);
    let outlasts = "for _, key in ipairs(KEYS) do redis.call('SET', key, 1, 'PX', 1) end
                    for _ = 1, 200000 do end
                    local counts = {}
                    for at, key in ipairs(KEYS) do counts[at] = redis.call('INCR', key) end
                    return counts";
    assert_eq!(
        client.eval(outlasts, "6 a b c d e f").to_string(),
        "[2 2 2 2 2 2]"
    );
    until(TIMEOUT, "the counters expire", || {
        client.call("EXISTS a b c d e f").number() == Some(0)
    });
}

#[test]
fn a_counter_that_scripts_create_at_both_sites_keeps_the_counts_of_both() {
    let sites = two_sites();
    let limiters = [
        (
            "a",
            "if not redis.call('GET', k) then redis.call('SET', k, 0, 'EX', 1000) end",
        ),
        (
            "b",
            "if redis.call('EXISTS', k) < 1 then redis.call('SETEX', k, 1000, 0) end",
        ),
        (
            "c",
            "if redis.call('TTL', k) < 0 then redis.call('SET', k, 0, 'PX', 1000000) end",
        ),
    ];
    sites.cut();
    for mut client in sites.clients(0) {
        for (key, creation) in limiters {
            let source = format!("local k = KEYS[1] {creation} {COUNT}");
            for count in 1..=5 {
                assert_eq!(
                    client.eval(&source, &format!("1 {key}")).to_string(),
                    count.to_string()
                );
            }
        }
    }
    sites.heal();
    for mut client in sites.clients(0) {
        client.expect("MGET a b c", "[10 10 10]");
        client.expect_ttl("a", 1_000);
    }
}

#[test]
fn a_refusal_ends_a_script_even_in_pcall_and_tells_whether_it_has_written() {
    let cluster = redis::site(2, &[("evict", "redis/0/jobs")]);
    let queue = "pcall(redis.pcall, 'LPOP', 'jobs') redis.call('SET', 'after', 1)";
    for mut client in clients::<2>(&cluster) {
        let refusal = client.eval(queue, "0");
        assert_eq!(refusal.code(), Some("UNSUPPORTED"));
        assert!(refusal.to_string().contains("--redis-db"), "{refusal}");
        let halfway = client.eval(&format!("redis.call('INCR', 'before') {queue}"), "0");
        assert_eq!(halfway.code(), Some("INDOUBT"));
        client.expect_all(&[("GETDEL before", "1"), ("GET after", "nil")]);
    }
}

#[test]
fn generated_scripts_displace_each_other_but_none_that_is_called_by_its_hash() {
    let mut cluster = redis::site(2, SMALL_BUDGETS);
    let [_, mut client] = clients(&cluster);
    let call = format!("EVALSHA {} 1 n", load(&mut client, COUNT));
    client.expect(&call, "1");
    let unused = load(&mut client, "return 0");
    let padding = "-".repeat(10_000);
    for number in 0..100 {
        client.run_all([
            format!("EVAL return({number}){padding} 0"),
            format!("SCRIPT LOAD return(-{number}){padding}"),
        ]);
    }
    client.expect(&format!("SCRIPT EXISTS {unused}"), "[0]");
    client.expect(
        &format!("SCRIPT LOAD {}", padding.repeat(14)),
        "-UNSUPPORTED",
    );
    restart_home(&mut cluster);
    client.expect(&call, "2");
}

/// The replies to its calls count as part of the transaction's, and are no larger than in RESP.
#[test]
fn a_script_works_in_the_last_kilobytes_of_the_budget_for_replies() {
    let cluster = redis::site(
        1,
        &[
            ("bodies-max-bytes", "8388608"),
            ("body-max-bytes", "4194304"),
        ],
    );
    let mut client = Client::of(&cluster[0]);
    client.expect("SADD one a", "1");
    for (key, bytes) in [(b"large", 1_045_000), (b"small", 30_000)] {
        client
            .try_call(&[&b"SET"[..], key, &redis::noise(bytes)])
            .unwrap();
    }
    client.expect("MULTI", "OK");
    client.run_all(["GET large"; 8]);
    client.eval("return #redis.call('GET', 'small')", "0");
    client.eval("return #redis.call('SRANDMEMBER', 'one', -4000)", "0");
    let results = client.call("EXEC");
    assert_eq!(
        [8, 9].map(|it| results.items()[it].to_string()),
        ["30000", "4000"]
    );
}

#[test]
fn a_sliding_window_whose_members_are_times_admits_exactly_its_limit() {
    let cluster = redis::site(1, &[]);
    let mut client = Client::of(&cluster[0]);
    let hash = load(
        &mut client,
        "if redis.call('ZCARD', KEYS[1]) >= 100 then return 0 end
        local time = redis.call('TIME')
        assert(time[2] == redis.call('TIME')[2])
        redis.call('ZADD', KEYS[1], time[1], time[1] .. '.' .. time[2])
        return 1",
    );
    let replies = client.pipeline(vec![format!("EVALSHA {hash} 1 window"); 400]);
    assert_eq!(
        replies.iter().map(|it| it.number().unwrap()).sum::<i64>(),
        100
    );
}

#[test]
fn a_script_after_one_that_was_ended_draws_new_numbers_and_encodes_a_table_alike() {
    let cluster = redis::site(1, &[]);
    let mut client = Client::of(&cluster[0]);
    let mut numbers = BTreeSet::new();
    let mut texts = BTreeSet::new();
    for round in 0..10 {
        numbers.insert(client.eval("return math.random(2^52)", "0").number());
        let encode = "return cjson.encode({d = 1, b = 2, c = 3, a = 4})";
        texts.insert(client.eval(encode, "0").to_string());
        // A limit ends the interpreter's state.
        client.eval(&format!("string.rep('{round}', 2^30)"), "0");
    }
    assert_eq!((numbers.len(), texts.len()), (10, 1));
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn each_bad_script_gets_an_error_and_frees_its_key_while_other_clients_are_served() {
        slots::HEAVY.take_slot();
        let cluster = redis::site(2, SMALL_BUDGETS);
        let [_, node] = home_first(&cluster).map(|it| &cluster[it]);
        let mut user = Client::of(node);
        let mut served = 0;
        for sources in [bad_scripts::SLOW, bad_scripts::LARGE] {
            thread::scope(|scope| {
                let start = |(key, source): (usize, &&'static str)| {
                    let source = *source;
                    let mut client = Client::of(node);
                    scope.spawn(move || {
                        bad_scripts::expect_failure(&mut client, source, &key.to_string());
                        client.expect(&format!("SET {key} free"), "OK");
                    })
                };
                let runs: Vec<_> = sources.iter().enumerate().map(start).collect();
                until(4 * TIMEOUT, "the bad scripts end", || {
                    served += 1;
                    assert_eq!(user.eval(COUNT, "1 n").to_string(), served.to_string());
                    user.expect("GET n", &served.to_string());
                    runs.iter().all(thread::ScopedJoinHandle::is_finished)
                });
            });
        }
        for node in cluster.iter() {
            node.await_gauge("causet_redis_scripts_running", 0);
        }
    }

    #[test]
    #[ignore = "second tier"]
    fn a_script_from_any_node_runs_at_all_through_a_rolling_restart_and_a_crash_until_it_is_flushed()
     {
        timeouts::detect_silence();
        let mut cluster = redis::site(3, &[]);
        let calls = [0, 1, 2].map(|node| {
            let hash = load(
                &mut Client::of(&cluster[node]),
                &format!("return 'ran' -- {node}"),
            );
            (format!("EVALSHA {hash} 0"), "ran")
        });
        for _ in 0..3 {
            for node in cluster.iter() {
                Client::of(node).expect_all(&calls);
            }
            restart_home(&mut cluster);
        }
        let [home, second, third] = home_first(&cluster);
        cluster[home].kill();
        await_home_among(&cluster, &[second, third], "site");
        for node in [second, third] {
            Client::of(&cluster[node]).expect_all(&calls);
        }

        Client::of(&cluster[third]).expect("SCRIPT FLUSH", "OK");
        let home = await_home_among(&cluster, &[second, third], "site");
        cluster[home].stop();
        Client::of(&cluster[second + third - home]).expect(&calls[0].0, "-NOSCRIPT");
    }
}
