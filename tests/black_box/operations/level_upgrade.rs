//! One upgraded node raises a cluster of 0.7.0 from any lower level. `scripts/upgrade-check` runs
//! this test, and [`super::redis_upgrade`] has the same under load.

use super::earlier_release::{await_level, current, earlier, replace_redis_program};
use super::stored::{QUEUES, assert_has_keys, start_as};
use crate::support::directories::format_of;
use crate::support::files::{path_in, temp_dir};
use crate::support::redis::{self, Client};
use crate::support::{Metadata, Replica, TIMEOUT, timeouts, until};

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn the_first_upgraded_node_raises_a_stored_cluster_and_can_still_go_back() {
    // The two builds must work together with the timeouts that operators have.
    timeouts::use_defaults();
    for level in 1..=4 {
        let fixture = format!("directory-{}", level + 1);
        println!("{fixture}");
        let dir = temp_dir();
        // With a Redis port, 0.7.0 would raise the level to 3 by itself.
        let has_port = level >= 3;
        let node = || {
            if has_port {
                redis::node(QUEUES)
            } else {
                Replica::builder()
            }
        };
        let mut cluster = start_as(|| node().program(&earlier()), &fixture, &dir, 3);
        cluster.await_watermarks();
        await_level(&cluster, level);

        let mut metadata = Metadata::none();
        let mut count = 0;
        let mut sum = 0;
        for program in [current(), earlier()] {
            replace_redis_program(&mut cluster, 0, &program);
            await_level(&cluster, 5);
            until(TIMEOUT, "all directories have format 6", || {
                (1..=3).all(|n| format_of(&path_in(&dir, &format!("replica-{n}"))) == 6)
            });
            assert_has_keys(&fixture, &cluster);
            for (index, node) in cluster.iter().enumerate() {
                count += 1;
                let patched = node.patch("n", r#""increment":1,"expire":600"#, &metadata);
                assert_eq!(patched.json()["value"], count, "{patched:?}");
                metadata = patched.metadata();
                // An upgraded node refuses Redis commands beside 0.7.0.
                if has_port && (index > 0 || program == earlier()) {
                    sum += 1;
                    redis::await_home_among(&cluster, &[1, 2], "site");
                    Client::of(node).select(2).expect_all(&[
                        ("HINCRBYFLOAT sums f 1", sum.to_string().as_str()),
                        ("LPUSH queue job", "1"),
                        ("BRPOP queue 1", "[queue job]"),
                    ]);
                }
            }
        }
    }
}
