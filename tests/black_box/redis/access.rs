//! TLS, tokens and grants, for every command that the port lists.

mod scripts_and_channels;

use self::scripts_and_channels::{FOR_CHANNELS, FOR_SCRIPTS};
use super::refusals::await_refused;
use super::sites::move_home_to;
use crate::support::redis::{self, Client};
use crate::support::{Cluster, Credentials, Replica, TIMEOUT, until};

/// The valid forms of each command for keys, after the grants that they need.
const FOR_KEYS: &[(&str, &str)] = &[
    (
        "r",
        "GET k; MGET own k; STRLEN k; EXISTS own k; TOUCH own k; TYPE k; TTL k; PTTL k; SCAN 0; \
         SCAN 0 MATCH ow*; SCAN 0 MATCH own* MATCH *; KEYS *; KEYS [o]wn*; DBSIZE; HGET k f; HMGET k f; \
         HGETALL k; HKEYS k; HVALS k; HEXISTS k f; HLEN k; HSCAN k 0; SMEMBERS k; SISMEMBER k m; \
         SMISMEMBER k m; SCARD k; SSCAN k 0; SUNION own k; SINTER own k; SDIFF own k; SRANDMEMBER k; \
         HSTRLEN k f; GETRANGE k 0 1; SUBSTR k 0 1; EXPIRETIME k; PEXPIRETIME k; MEMORY USAGE k; \
         ZSCORE k m; ZMSCORE k m; ZCARD k; ZCOUNT k 0 1; ZLEXCOUNT k - +; ZRANK k m; ZREVRANK k m; \
         ZRANGE k 0 1; ZREVRANGE k 0 1; ZRANGEBYSCORE k 0 1; ZREVRANGEBYSCORE k 1 0; \
         ZRANGEBYLEX k - +; ZREVRANGEBYLEX k + -; ZSCAN k 0; RANDOMKEY; HRANDFIELD k; \
         ZRANDMEMBER k; SINTERCARD 2 own k; ZINTERCARD 2 own k; ZUNION 2 own k; ZINTER 2 own k; \
         ZDIFF 2 own k; GETBIT k 0; BITCOUNT k; BITPOS k 0; BITFIELD_RO k; LLEN k; LRANGE k 0 1; LINDEX k 0; \
         LPOS k v; XLEN k; XRANGE k - +; XREVRANGE k + -; XREAD STREAMS own k 0 0",
    ),
    (
        "w",
        "SET k v; SET k v XX EX 900; SETEX k 900 v; PSETEX k 900000 v; MSET own v k v; SETNX k v; \
         DEL own k; UNLINK own k; EXPIRE k 900; PEXPIRE k 900000; EXPIREAT k 1; PEXPIREAT k 1; HMSET k f v; \
         MSETNX own v k v",
    ),
    (
        "rw",
        "SET k v GET; GETEX k EX 900; GETSET k v; GETDEL k; INCR k; DECR k; INCRBY k 0; DECRBY k 0; \
         RENAME k own; RENAME own k; EXPIRE k 900 GT; PERSIST k; HSET k f v; HDEL k f; SADD k m; \
         SREM k m; ZADD k 1 m; ZREM k m; ZREMRANGEBYSCORE k 0 1; ZREMRANGEBYRANK k 0 1; \
         ZREMRANGEBYLEX k - +; INCRBYFLOAT k 0; HINCRBYFLOAT k f 0; APPEND k v; SETRANGE k 0 v; \
         COPY k own; COPY own k; COPY own own DB 2; MOVE own 2; RENAMENX own k; SMOVE own k m; SPOP k; \
         ZPOPMIN k; ZPOPMAX k; ZMPOP 2 own k MIN; ZUNIONSTORE k 1 own; ZINTERSTORE own 1 k; \
         ZDIFFSTORE own 2 own k; ZRANGESTORE own k 0 1; SETBIT k 0 0; BITOP OR own k; BITFIELD k; \
         LPUSH k v; RPUSH k v; LPUSHX k v; RPUSHX k v; LSET k 0 v; LINSERT k AFTER a b; LREM k 0 v; \
         LTRIM k 0 1; \
         FLUSHDB; FLUSHALL",
    ),
];

/// Like [`FOR_KEYS`], for the commands that need a site.
const IN_A_SITE: &[(&str, &str)] = &[
    ("r", "WATCH own k"),
    ("rw", "HSETNX k f v; HINCRBY k f 0; ZINCRBY k 0 m"),
    (
        "rw",
        "SUNIONSTORE k own; SINTERSTORE own k; SDIFFSTORE own own k",
    ),
    (
        "rw",
        "LPOP k; RPOP k; LMPOP 1 k LEFT; LMOVE k own LEFT LEFT; RPOPLPUSH k own; BLPOP k 1; \
         BRPOP k 1; BLMPOP 1 1 k LEFT; BLMOVE k own LEFT LEFT 1; BRPOPLPUSH k own 1; BZPOPMIN k 1; \
         BZPOPMAX k 1; BZMPOP 1 1 k MIN; XADD k * f v; XDEL k 1; XTRIM k MAXLEN 0",
    ),
];

const WITHOUT_KEYS: &str = "HELLO 2; SELECT 0; PING; ECHO x; CLIENT ID; TIME; INFO; COMMAND COUNT; \
                            CONFIG GET *; MULTI; EXEC; DISCARD; UNWATCH; CAUSET.TOKEN; CAUSET.AWAIT null 0; \
                            WAIT 0 0; CLUSTER INFO; READONLY; READWRITE; ASKING; ROLE; SENTINEL MASTERS";

const FOR_OPERATORS: &str = "SLOWLOG GET; CLIENT LIST; CLIENT INFO; CLIENT KILL TYPE normal";

fn secured(credentials: &Credentials) -> Replica {
    redis::node(&credentials.settings()).start()
}

/// Starts a site in which node 1 has `credentials`, and relays to a home with other tokens.
fn secured_site(credentials: &Credentials, of_home: &Credentials) -> Cluster {
    let nodes = [of_home, credentials].map(|own| {
        redis::site_node("east", &[("redis-global", "redis/0/k")])
            .settings(&credentials.secret_settings())
            .settings(&own.tls_settings())
            .settings(&own.token_settings())
    });
    let mut cluster = redis::site_of(nodes);
    move_home_to(&mut cluster, 0);
    cluster
}

fn anonymous(node: &Replica) -> Client {
    Client::open(&redis::endpoint(node).without_token(), TIMEOUT).unwrap()
}

#[test]
fn no_listed_command_works_before_auth() {
    let credentials = Credentials::new();
    check_commands_before_auth(&secured(&credentials), &credentials);
}

fn check_commands_before_auth(node: &Replica, credentials: &Credentials) {
    let lists = FOR_KEYS
        .iter()
        .chain(IN_A_SITE)
        .map(|(_, commands)| *commands)
        .chain([
            WITHOUT_KEYS,
            FOR_OPERATORS,
            FOR_SCRIPTS,
            FOR_CHANNELS,
            "PUBSUB NUMPAT",
        ]);
    let commands = lists.flat_map(|it| it.split("; ")).collect::<Vec<_>>();
    for name in Client::of(node).call("COMMAND LIST").items() {
        let name = name.to_string().to_uppercase();
        let is_tested = commands
            .iter()
            .any(|it| it.split(' ').next() == Some(&name));
        assert!(
            is_tested || ["AUTH", "QUIT", "RESET"].contains(&name.as_str()),
            "{name}"
        );
    }

    let mut client = anonymous(node);
    client.expect("AUTH wrong", "-WRONGPASS");
    client.expect("HELLO 3 AUTH default wrong", "-WRONGPASS");
    for command in commands
        .into_iter()
        .chain(["PFADD k x", credentials.token()])
    {
        client.expect(command, "-NOAUTH");
    }
    client.expect(&format!("SET k {}", "x".repeat(100_000)), "-NOAUTH");
    assert_eq!(
        client
            .call(&format!("HELLO 3 AUTH anyone {}", credentials.token()))
            .code(),
        None
    );
    client.expect("DBSIZE", "0");
    client.expect(credentials.token(), "-UNSUPPORTED");
    assert!(!(node.log() + node.fetch("/metrics").text()).contains(&credentials.token()[7..30]));

    let mut plain = Client::open(
        &redis::endpoint(node).without_tls().without_token(),
        TIMEOUT,
    )
    .unwrap();
    plain.expect("PING", "-NOPERM this node requires TLS");
    assert!(plain.gets_closed());
}

#[test]
fn no_command_reads_writes_counts_or_lists_a_key_without_its_grant() {
    let credentials = Credentials::new();
    let tokens = add_tokens(&credentials, &[]);
    check_grants(&secured(&credentials), &tokens, FOR_KEYS);
}

#[test]
fn a_relayed_command_has_the_grants_that_its_own_node_knows() {
    let [credentials, of_home] = [(); 2].map(|()| Credentials::new());
    let tokens = add_tokens(&credentials, &[]);
    let namesake = of_home.add_token("none", &["--read-all", "--write-all"]);
    let cluster = secured_site(&credentials, &of_home);
    anonymous(&cluster[1]).expect(&format!("AUTH {namesake}"), "-WRONGPASS");
    check_commands_before_auth(&cluster[1], &credentials);
    check_grants(&cluster[1], &tokens, &[FOR_KEYS, IN_A_SITE].concat());
    let writes = |node: usize| {
        cluster[node]
            .metrics()
            .value(r#"causet_redis_commands_total{command="MSET"}"#)
    };
    assert!(writes(0) > Some(0.0) && writes(1) == Some(0.0));
}

/// Returns tokens for the key `own`, each after its grants for the other keys.
fn add_tokens(credentials: &Credentials, common: &[&str]) -> [(&'static str, String); 4] {
    let own = ["--read", "redis/0/own", "--write", "redis/0/own"];
    let further: [(&str, &[&str]); 4] = [
        (
            "none",
            &["--admin", "--read", "redis/1/", "--write", "redis/1/"],
        ),
        ("r", &["--read", "redis/"]),
        ("w", &["--write", "redis/"]),
        ("rw", &["--read", "redis/", "--write", "redis/"]),
    ];
    further.map(|(name, grants)| {
        (
            name,
            credentials.add_token(name, &[&own, common, grants].concat()),
        )
    })
}

fn check_grants(node: &Replica, tokens: &[(&str, String)], lists: &[(&str, &str)]) {
    let mut admin = Client::of(node);
    for (granted, token) in tokens {
        let mut client = anonymous(node);
        client.expect(&format!("AUTH {token}"), "OK");
        for (needed, commands) in lists {
            for command in commands.split("; ") {
                admin.expect("MSET k 7 own 1", "OK");
                if granted.contains(needed) {
                    assert!(
                        matches!(client.call(command).code(), None | Some("WRONGTYPE")),
                        "{command}"
                    );
                    continue;
                }
                client.send(format!("{command}\n").repeat(3)).unwrap();
                for _ in 0..3 {
                    assert_eq!(
                        client.receive().unwrap().code(),
                        Some("NOPERM"),
                        "{granted}: {command}"
                    );
                }
                client.expect("MULTI", "OK");
                assert!(
                    format!("{} {}", client.call(command), client.call("EXEC")).contains("-NOPERM")
                );
                admin.expect("MGET k own", "[7 1]");
                admin.expect("TTL k", "-1");
            }
        }
        admin.expect("SET own 1", "OK");
        client.expect("KEYS own*", "[own]");
    }
}

#[test]
fn a_removed_token_fails_on_its_open_connections_and_in_their_transactions() {
    let credentials = Credentials::new();
    let token = credentials.add_token("app", &["--read-all", "--write-all"]);
    let node = secured(&credentials);
    let open = || Client::open(&redis::endpoint(&node).with_token(&token), TIMEOUT).unwrap();
    let mut reader = open();
    let mut writer = open();
    writer.expect("MULTI", "OK");
    writer.expect("SET k v", "QUEUED");
    credentials.remove_token("app");
    until(TIMEOUT, "the token is refused", || {
        reader.call("GET k").code() == Some("NOAUTH")
    });
    writer.expect("EXEC", "-NOAUTH");
    Client::of(&node).expect("GET k", "nil");
}

#[test]
fn the_status_names_the_command_of_a_removed_token_but_no_probe_and_no_anonymous_client() {
    let credentials = Credentials::new();
    let token = credentials.add_token("app", &["--read", "redis/0/own"]);
    let node = secured(&credentials);
    let mut client = anonymous(&node);
    client.expect("TTL own", "-NOAUTH");
    client.expect(&format!("AUTH {token}"), "OK");
    client.expect("GET __Booksleeve_TieBreak", "-NOPERM");
    credentials.remove_token("app");
    until(TIMEOUT, "the node has dropped the token", || {
        client.call("STRLEN own").code() == Some("NOAUTH")
    });
    await_refused(&node, "STRLEN");
}
