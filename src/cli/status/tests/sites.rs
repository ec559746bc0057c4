//! The sites and homes of the Redis port.

use super::*;

#[test]
fn the_homes_follow_the_table() {
    let metrics = [
        r#"causet_redis_site{site="east"} 1
causet_redis_global_prefix{prefix="redis/2/"} 1
causet_redis_home{scope="site",home="10.0.0.1:1"} 1
causet_redis_home{scope="global",home="10.0.0.2:1"} 1"#,
        r#"causet_redis_site{site="west"} 1"#,
    ];
    let snapshot = cluster_of(2, |n| metrics[n].to_owned());
    let text = text_of(&snapshot, LinkDetail::Unsteady);
    let expected = "
REPLICA     STATE  SITE
10.0.0.1:1  up     east
10.0.0.2:1  up     west

Redis home of site east: 10.0.0.1:1
Redis home of site west: none
Redis home of the global keys: 10.0.0.2:1
";
    assert!(text.ends_with(expected), "{text}");
}

#[test]
fn the_roster_follows_its_home() {
    let site = |name: &str, home: u8| {
        format!(
            r#"causet_redis_site{{site="{name}"}} 1
causet_redis_has_home 1
causet_redis_home{{scope="site",home="10.0.0.{home}:1"}} 1
"#
        )
    };
    let east = r#"causet_redis_protected 1
causet_redis_roster{node="10.0.0.1:1",role="member"} 1
causet_redis_roster{node="10.0.0.2:1",role="member"} 1
causet_redis_roster{node="10.0.0.3:1",role="witness"} 1"#;
    let west = r#"causet_redis_protected 0
causet_redis_roster{node="10.0.0.3:1",role="member"} 1"#;
    let metrics = [
        site("east", 1) + east,
        site("east", 1),
        site("west", 3) + west,
    ];
    let text = text_of(&cluster_of(3, |n| metrics[n].clone()), LinkDetail::Unsteady);
    let expected = "
Redis home of site east: 10.0.0.1:1
  roster: 10.0.0.1:1, 10.0.0.2:1 and the witness 10.0.0.3:1; protected
Redis home of site west: 10.0.0.3:1
  roster: 10.0.0.3:1; not protected: add 1 node to the site
";
    assert!(text.starts_with("well: "), "{text}");
    assert!(text.ends_with(expected), "{text}");
}
