//! Parsing of `--redis-site`, `--redis-global`, `--redis-global-site`, `--redis-home` and
//! `--redis-announce`.

use super::*;

const PORT: (&str, &str) = ("--redis-port", "6379");
const SITE: (&str, &str) = ("--redis-site", "East");

#[test]
fn a_site_has_a_name_in_lower_case_and_global_prefixes() {
    let global = ("CAUSET_REDIS_GLOBAL", "redis/0/job:, redis/2/");
    let settings = validated(&[ADDRESS, PORT, SITE, global]).unwrap();
    assert_eq!(settings.redis_site.unwrap().to_string(), "east");
    let expected = KeyPrefixes::new(["redis/0/job:", "redis/2/"]);
    assert_eq!(settings.redis_global, expected);
    assert_eq!(settings.redis_announce, None);
}

#[test]
fn prefixes_are_assigned_to_sites_unless_a_key_would_have_two_homes() {
    let homes = (
        "CAUSET_REDIS_HOME",
        "west=redis/3/, East = redis/2/,east=redis/0/q:",
    );
    let settings = validated(&[ADDRESS, PORT, SITE, homes]).unwrap();
    let expected = ["east=redis/0/q:", "east=redis/2/", "west=redis/3/"];
    assert_eq!(settings.redis_home.names().collect::<Vec<_>>(), expected);
    for (text, problem) in [
        ("redis/2/", "names no site"),
        ("=redis/2/", "does not begin with a site name"),
        ("east=redis/2/;west=redis/3/", "without a comma"),
        ("east=redis/2/ west=redis/3/", "without a comma"),
        ("east=", "such as redis/1/"),
        ("east=jobs", "matches no key"),
        ("east=redis/2/*", "has a wildcard"),
        (
            "east=redis/2/,west=redis/2/a",
            "overlaps the prefix of another site",
        ),
        ("east=redis/0/", "overlaps a prefix of --redis-global"),
    ] {
        let global = ("--redis-global", "redis/0/lock:");
        let error = refusal(&[PORT, SITE, global, ("--redis-home", text)]);
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn blank_values_are_unset() {
    let unset = validated(&[ADDRESS, PORT]);
    for flag in [
        "--redis-site",
        "--redis-global",
        "--redis-global-site",
        "--redis-home",
        "--redis-announce",
    ] {
        assert_eq!(validated(&[ADDRESS, PORT, (flag, " ''")]), unset, "{flag}");
    }
}

#[test]
fn a_redis_port_without_a_site_is_in_the_default_region_with_the_defaults_of_any_site() {
    let flags = [
        ADDRESS,
        PORT,
        ("--redis-global", "redis/0/job:"),
        ("--redis-home", "default=redis/2/"),
        ("--redis-db", "3=queue:default,4=global"),
        ("--redis-sentinel-port", "26379"),
        ("CAUSET_REDIS_ANNOUNCE", "example.org"),
    ];
    let named = [&flags[..], &[("--redis-site", "default")]].concat();
    assert_eq!(validated(&flags).unwrap(), validated(&named).unwrap());
    assert_eq!(validated(&[ADDRESS]).unwrap().redis_site, None);
}

#[test]
fn the_site_of_the_global_keys_is_unknown_unless_it_is_named() {
    let site = |flags: &[_]| validated(flags).unwrap().redis_global_site;
    assert_eq!(site(&[ADDRESS, PORT, SITE]), None);
    let named = site(&[ADDRESS, PORT, SITE, ("CAUSET_REDIS_GLOBAL_SITE", "West")]);
    assert_eq!(named.unwrap().to_string(), "west");
}

#[test]
fn a_site_is_accepted_without_a_redis_port() {
    let announce = ("--redis-announce", "example.org");
    let settings = validated(&[ADDRESS, SITE, announce]).unwrap();
    assert_eq!(settings.redis_port, None);
}

#[test]
fn an_announced_address_has_no_brackets_and_defaults_to_the_redis_port() {
    for (text, host, port) in [
        ("east-1.example.org", "east-1.example.org", 6379),
        ("203.0.113.7:7000", "203.0.113.7", 7000),
        ("2001:db8::7", "2001:db8::7", 6379),
        ("[2001:db8::7]", "2001:db8::7", 6379),
        ("[::1]:7000", "::1", 7000),
    ] {
        let settings = validated(&[ADDRESS, PORT, SITE, ("--redis-announce", text)]).unwrap();
        assert_eq!(settings.redis_announce, Some((host.to_owned(), port)));
    }
}

#[test]
fn bad_values_are_quoted_with_their_fault() {
    let assert_refused = |flag, text, problem: &str| {
        let error = refusal(&[PORT, (flag, text), SITE]);
        let start = format!("{flag}: {text:?} {problem}");
        assert!(error.starts_with(&start), "{error}");
    };
    assert_refused("--redis-site", "east,west", "is not a site name");
    assert_refused("--redis-global-site", "a b", "is not a site name");
    assert_refused("--redis-global", "job:", "matches no key");
    assert_refused("--redis-global", "redis/0/job:*", "has a wildcard");
    assert_refused("--redis-announce", "0.0.0.0:6379", "names no machine");
    for text in "6379 :6379 a: a:0 a:65536 a,b [a]:1 [::1 1.2.3 redis://a:1 $HOST".split(' ') {
        assert_refused("--redis-announce", text, "is not an address");
    }
}

#[test]
fn the_roles_of_databases_add_to_the_prefix_flags() {
    let roles = " 1=cache, 0 = Sessions,4=global,2=queue:East,3=queue: west,1=cache,";
    let flags = [
        ADDRESS,
        PORT,
        SITE,
        ("--redis-db", roles),
        ("--evict", "pages/"),
    ];
    let settings = validated(&flags).unwrap();
    assert!(settings.evict.iter().eq(["pages/", "redis/0/", "redis/1/"]));
    assert!(settings.redis_sessions.iter().eq(["redis/0/"]));
    assert!(settings.redis_global.iter().eq(["redis/4/"]));
    assert!(
        settings
            .redis_home
            .names()
            .eq(["east=redis/2/", "west=redis/3/"])
    );
    assert_eq!(settings.redis_home.queues().count(), 2);
}

#[test]
fn a_bad_role_or_one_that_contradicts_a_flag_is_refused_with_its_cause() {
    let flags = [
        ("--redis-home", "west=redis/5/a"),
        ("--redis-global", "redis/6/"),
        ("--evict", "redis/7/"),
    ];
    for (text, cause) in [
        ("cache", "has no '='"),
        ("16=cache", "from 0 to 15"),
        ("redis/1/=cache", "from 0 to 15"),
        ("1=cash", "unknown role"),
        ("1=cache 2=global", "without a comma"),
        ("1=cache,1=global", "a second role"),
        ("2=queue", "names no site"),
        ("2=queue:a b", "site name"),
        ("1=cache:east", "only a queue has"),
        ("5=queue:east", "another site"),
        ("5=global", "--redis-home"),
        ("6=queue:east", "--redis-global"),
        ("7=queue:east", "--evict"),
    ] {
        let error = refusal(&[&[PORT, SITE, ("--redis-db", text)], &flags[..]].concat());
        assert!(error.contains(cause), "{text}: {error}");
    }
}
