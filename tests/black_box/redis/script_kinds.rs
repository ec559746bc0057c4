//! Kinds of scripts that libraries run at Redis: those that read a whole backlog, try a newer
//! command, compute with a cursor, or declare no key.

use super::name_in;
use super::reference::RedisServer;
use crate::support::Cluster;
use crate::support::redis::{self, Client, Reply, await_home, await_home_among};

/// So many jobs exceed 32 MiB, but not 48 MiB.
const JOBS: usize = 2_100;
const JOB_BYTES: usize = 16_000;

const QUEUES: (&str, &str) = ("redis-home", "east=redis/2/");

fn job(number: usize) -> String {
    format!("{number:05}{}", "j".repeat(JOB_BYTES))
}

/// Adds all jobs by a command in which `#` stands for a job's number, and `JOB` for the job.
fn add_jobs(client: &mut Client, command: &str) {
    let numbered = |it: usize| command.replace('#', &it.to_string());
    client.run_all((0..JOBS).map(|it| numbered(it).replace("JOB", &job(it))));
}

/// Asserts that `reply` has exactly the jobs with these numbers.
#[track_caller]
fn assert_jobs(reply: &Reply, numbers: impl Iterator<Item = usize>) {
    assert_eq!(reply.code(), None, "{reply}");
    let found = reply.items().iter().map(Reply::bytes);
    assert!(found.eq(numbers.map(|it| job(it).into_bytes())));
}

#[track_caller]
fn assert_names_setting(reply: &Reply) {
    assert_eq!(reply.code(), Some("UNSUPPORTED"));
    assert!(reply.to_string().contains("--bodies-max-bytes"), "{reply}");
}

#[track_caller]
fn assert_no_link_broke(cluster: &Cluster) {
    for node in cluster.iter() {
        assert!(node.metrics().sum(&["causet_link_breaks_total"]) < 1.0);
    }
}

#[test]
fn a_range_beyond_32_mib_is_read_and_removed_alone_in_a_transaction_and_in_a_script() {
    let cluster = redis::site(2, &[QUEUES]);
    let relaying = &cluster[1 - await_home(&cluster)];
    let mut client = Client::of(relaying).select(2);
    add_jobs(&mut client, "ZADD due # JOB");
    assert_jobs(&client.call("ZRANGEBYSCORE due -inf +inf"), 0..JOBS);
    let replies = client.pipeline(["MULTI", "ZREVRANGE due 0 -1", "EXEC"]);
    assert_jobs(&replies[2].items()[0], (0..JOBS).rev());

    let migrate = "local jobs = redis.call('ZRANGEBYSCORE', KEYS[1], '-inf', '+inf')
        redis.call('ZREMRANGEBYRANK', KEYS[1], 0, #jobs - 1)
        for i = 1, #jobs, 100 do
            redis.call('RPUSH', KEYS[2], unpack(jobs, i, math.min(i + 99, #jobs)))
        end
        return #jobs";
    let count = JOBS.to_string();
    assert_eq!(client.eval(migrate, "2 due ready").to_string(), count);
    client.expect("EXISTS due", "0");
    assert_jobs(&client.call("LRANGE ready 0 -1"), 0..JOBS);
    assert_jobs(&client.call(&format!("LPOP ready {count}")), 0..JOBS);
    client.expect("EXISTS ready", "0");
    assert_no_link_broke(&cluster);
}

#[test]
fn a_read_beyond_the_limit_names_the_setting_and_removes_nothing() {
    let small = [
        ("bodies-max-bytes", "16777216"),
        ("body-max-bytes", "2097152"),
    ];
    let cluster = redis::site(1, &[QUEUES, small[0], small[1]]);
    let mut client = Client::of(&cluster[0]).select(2);
    add_jobs(&mut client, "RPUSH ready JOB");
    assert_names_setting(&client.call("LRANGE ready 0 -1"));
    assert_names_setting(&client.call("RPOP ready 9999"));
    assert_names_setting(&client.eval("return #redis.call('LRANGE', KEYS[1], 0, -1)", "1 ready"));
    client.expect("LLEN ready", &JOBS.to_string());
    client.expect("LTRIM ready 1 0", "OK");
    client.expect("EXISTS ready", "0");
}

/// Writes, and then returns the error of the call in its arguments, or `ran`.
const TRY_AFTER_WRITE: &str = "redis.call('SET', KEYS[1], 'v')
    local reply = redis.pcall(unpack(ARGV))
    return type(reply) == 'table' and reply.err or 'ran'";

/// Commands, subcommands and options of later releases, of Valkey and of modules.
const LATER_CALLS: &[&str] = &[
    "HEXPIRE h 10 FIELDS 1 f",
    "HPEXPIRE h 10 FIELDS 1 f",
    "HEXPIREAT h 10 FIELDS 1 f",
    "HGETDEL h FIELDS 1 f",
    "HGETEX h FIELDS 1 f",
    "HSETEX h FIELDS 1 f v",
    "HTTL h FIELDS 1 f",
    "WAITAOF 0 0 0",
    "COMMANDLOG LEN slow",
    "DELIFEQ k v",
    "XACKDEL s g IDS 1 1-1",
    "JSON.GET k",
    "CLIENT SETINFO lib-name x",
    "CLIENT NO-TOUCH on",
    "SCRIPT SHOW 0",
    "MEMORY LATER",
    "OBJECT LATER k",
    "XINFO LATER s",
    "XGROUP LATER s",
    "SET k v IFEQ v",
    "ZRANK z m WITHSCORE",
    "BITOP DIFF a b c",
    "XTRIM s MAXLEN 1 ACKED",
    "XADD s KEEPREF * f v",
    "XREAD STREAMS s +",
];

#[test]
fn a_call_that_redis_7_0_rejects_can_be_caught_before_and_after_a_write() {
    let cluster = redis::site(1, &[QUEUES]);
    let mut client = Client::of(&cluster[0]).select(2);
    let before_write = TRY_AFTER_WRITE.replace("redis.call('SET', KEYS[1], 'v')", "");
    let others = ["CONFIG SET save x", "FCALL f 0", "PFADD", "OBJECT ENCODING"];
    for call in LATER_CALLS.iter().chain(&others) {
        for source in [&before_write, TRY_AFTER_WRITE] {
            let reply = client.eval(source, &format!("1 k {call}"));
            assert!(reply.to_string().starts_with("ERR "), "{call}: {reply}");
        }
    }

    client.expect("MULTI", "OK");
    client.eval(TRY_AFTER_WRITE, "1 k HTTL h FIELDS 1 f");
    client.expect("EXEC", "[ERR Unknown Redis command called from script]");

    let served_by_redis = client.eval(TRY_AFTER_WRITE, "1 k PFADD h a");
    assert_eq!(served_by_redis.code(), Some("INDOUBT"));
    client.expect("HEXPIRE h 10 FIELDS 1 f", "-UNSUPPORTED");
    client.expect("CONFIG SET save x", "-UNSUPPORTED");
}

/// Returns calls of a command from the reply of COMMAND, and of its subcommands, with up to eight
/// arguments. It leaves out those that Redis would begin to run in a script.
fn rejected_calls(command: &Reply) -> Vec<String> {
    let facts = command.items();
    let name = facts[0].to_string().replace('|', " ");
    let arity = facts[1].number().unwrap();
    let is_denied = facts[2].to_string().contains("noscript");
    let subcommands = facts[9].items();
    let words = name.split(' ').count();
    let is_rejected = |count: &usize| {
        let count = i64::try_from(*count).unwrap();
        let has_arity = count == arity || arity < 0 && count >= -arity;
        is_denied || !has_arity || !subcommands.is_empty() && count > 1
    };
    (words..=8)
        .filter(is_rejected)
        .map(|count| format!("{name}{}", " x".repeat(count - words)))
        .chain(subcommands.iter().flat_map(rejected_calls))
        .collect()
}

#[test]
fn a_script_gets_the_error_of_redis_for_every_name_and_arity_that_redis_rejects() {
    let Some(server) = RedisServer::start(&[]) else {
        return;
    };
    let cluster = redis::site(1, &[]);
    let mut ours = Client::of(&cluster[0]);
    let mut theirs = server.client();
    let commands = theirs.call("COMMAND");
    for call in commands.items().iter().flat_map(rejected_calls) {
        let arguments = format!("1 k {call}");
        let [found, expected] =
            [&mut ours, &mut theirs].map(|it| it.eval(TRY_AFTER_WRITE, &arguments).to_string());
        if call.starts_with("cluster") {
            assert!(found.starts_with("ERR "), "{call}: {found}");
        } else {
            assert_eq!(found, expected, "{call}");
        }
    }
}

#[test]
fn a_cursor_survives_the_conversions_of_lua() {
    let cluster = redis::site(1, &[]);
    let mut client = Client::of(&cluster[0]);
    for adding in ["SET k# v", "HSET h f# v", "SADD s m#", "ZADD z 1 m#"] {
        client.run_all((0..600).map(|it| adding.replace('#', &it.to_string())));
    }
    let conversions = [
        "tostring(tonumber(text))",
        "(text + 0.0) .. ''",
        "string.format('%d', text)",
        "cjson.encode(tonumber(text))",
        "cjson.decode(cjson.encode({tonumber(text)}))[1]",
    ];
    let scans = [
        ("'SCAN'", 603),
        ("'HSCAN', 'h'", 1_200),
        ("'SSCAN', 's'", 600),
        ("'ZSCAN', 'z'", 1_200),
    ];
    for conversion in conversions {
        for (scan, items) in scans {
            let source = format!(
                "local text, count = '0', 0
                repeat
                    local page = redis.call({scan}, {conversion}, 'COUNT', 100)
                    text = page[1]
                    count = count + #page[2]
                until text == '0'
                return count"
            );
            let reply = client.eval(&source, "0");
            assert_eq!(
                reply.number(),
                Some(items),
                "{scan} by {conversion}: {reply}"
            );
        }
    }
}

#[test]
fn a_script_without_keys_runs_at_the_global_site_if_its_database_is_global() {
    for prefix in ["redis/3/", "redis/"] {
        let nodes = ["east", "west"].map(|it| {
            redis::site_node(
                it,
                &[("redis-global", prefix), ("redis-global-site", "east")],
            )
        });
        let cluster = Cluster::spawn(nodes.into());
        cluster.await_connected();
        await_home_among(&cluster, &[0, 1], "global");
        let count = "return(redis.call('INCR',ARGV[1]))";
        let read = "return(redis.call('GET',ARGV[1]))";
        for (before, node) in [0, 3].into_iter().zip(cluster.iter()) {
            let mut client = Client::of(node).select(3);
            let [count_hash, read_hash] =
                [count, read].map(|it| client.call(&format!("SCRIPT LOAD {it}")));
            let [first, second, third] = [1, 2, 3].map(|it| (before + it).to_string());
            client.expect(&format!("EVAL {count} 0 n"), &first);
            client.expect(&format!("EVALSHA {count_hash} 0 n"), &second);
            client.expect(&format!("EVAL_RO {read} 0 n"), &second);
            client.expect(&format!("EVALSHA_RO {read_hash} 0 n"), &second);
            client.select(0).expect_all(&[
                ("MULTI", "OK"),
                ("SELECT 3", "QUEUED"),
                (&format!("EVAL {count} 0 n"), "QUEUED"),
                ("EXEC", &format!("[OK {third}]")),
            ]);
        }
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn a_range_in_another_shard_follows_the_limit_of_the_node_that_reads_it() {
        let nodes = ["50331648", "33554432", "33554432", "33554432"]
            .map(|limit| redis::node(&[("shard-count", "2"), ("bodies-max-bytes", limit)]));
        let cluster = Cluster::spawn(redis::in_own_regions(nodes));
        cluster.await_connected();
        let [mut large, mut small] = [0, 1].map(|it| Client::of(&cluster[it]).select(2));
        for shard in ["s0", "s1"] {
            let key = name_in(&cluster[0], shard, "due");
            add_jobs(&mut large, &format!("ZADD {key} # JOB"));
            let range = format!("ZREVRANGEBYSCORE {key} +inf -inf LIMIT 1 {}", JOBS - 2);
            assert_jobs(&large.call(&range), (1..JOBS - 1).rev());
            assert_names_setting(&small.call(&range));
        }
        assert_no_link_broke(&cluster);
    }

    #[test]
    #[ignore = "second tier"]
    fn sets_streams_and_fields_beyond_32_mib_are_read_stored_and_removed() {
        let cluster = redis::site(1, &[QUEUES]);
        let mut client = Client::of(&cluster[0]).select(2);
        let count = JOBS.to_string();
        add_jobs(&mut client, "SADD set JOB");
        assert_jobs(&client.call("SUNION set absent"), 0..JOBS);
        client.expect("SUNIONSTORE copy set absent", &count);
        assert_eq!(client.call("SPOP copy 9999").items().len(), JOBS);

        client.expect("ZUNIONSTORE ranked 1 set", &count);
        client.expect("ZRANGESTORE copy ranked 0 -1", &count);
        assert_eq!(client.call("ZPOPMIN copy 9999").items().len(), 2 * JOBS);
        client.expect("ZREMRANGEBYSCORE ranked -inf +inf", &count);

        add_jobs(&mut client, "XADD stream 1-# job JOB");
        assert_eq!(client.call("XRANGE stream - +").items().len(), JOBS);
        client.expect("XTRIM stream MAXLEN 0", &count);

        client.expect(&format!("HSET hash f {}", job(0)), "1");
        let fields = client.call(&format!("HMGET hash{}", " f".repeat(JOBS)));
        assert_jobs(&fields, std::iter::repeat_n(0, JOBS));
    }
}
