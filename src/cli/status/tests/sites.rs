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
Redis home of site west: none yet
Redis home of the global keys: 10.0.0.2:1
";
    assert!(text.ends_with(expected), "{text}");
}
