//! `causet level`, and the level in `causet status`.

use serde_json::{Value, json};

use super::{await_output, scripted_node};
use crate::support::directories::upgraded_cluster_in;
use crate::support::files::temp_dir;
use crate::support::{Replica, causet, run};

const NOTE: &str = "\nnote: at level 1, ";

/// Returns the last cell of each row of the table, which is its level.
fn levels(status: &str) -> Vec<&str> {
    let rows = status.lines().filter(|line| line.starts_with("127."));
    rows.filter_map(|row| row.rsplit(' ').next()).collect()
}

#[test]
fn status_suggests_the_level_until_it_is_raised() {
    let dir = temp_dir();
    let cluster = upgraded_cluster_in(&dir, 2);
    let level = |arguments: &[&str]| cluster[0].cli(&[&["level"], arguments].concat());
    let status = await_output(&cluster[0], &["status"], 0, NOTE).stdout;
    assert!(status.ends_with("run causet level 5\n"), "{status}");
    assert_eq!(levels(&status), ["1", "1"]);
    assert_eq!(level(&[]).expect_code(0).stdout, "1\n");
    assert_eq!(level(&["1"]).stdout, "the level is already 1\n");

    let raised = level(&["2"]).expect_code(0);
    assert_eq!(raised.stdout, "the level is raised to 2\n");
    let read = await_output(&cluster[1], &["level", "--json"], 0, "2");
    assert_eq!(read.stdout, "{\"level\":2}\n");
    await_output(&cluster[0], &["status"], 0, "\nnote: at level 2, ");
    assert_eq!(level(&["3"]).stdout, "the level is raised to 3\n");
    await_output(&cluster[0], &["status"], 0, "\nnote: at level 3, ");
    assert_eq!(level(&["4"]).stdout, "the level is raised to 4\n");
    await_output(&cluster[0], &["status"], 0, "\nnote: at level 4, ");
    assert_eq!(level(&["5"]).stdout, "the level is raised to 5\n");
    let again: Value = serde_json::from_str(&level(&["2", "--json"]).stdout).unwrap();
    assert_eq!(again, json!({"result": "unchanged", "level": 5}));
    let status = await_output(&cluster[0], &["status"], 0, "well").stdout;
    assert!(!status.contains("note:"), "{status}");
    assert_eq!(levels(&status), ["5", "5"]);
    let status = cluster[1].fetch("/status").json();
    assert_eq!(
        [&status["level"], &status["notes"]],
        [&json!(5), &json!([])]
    );

    let lowered = level(&["1"]).expect_code(1);
    assert!(lowered.stderr.contains("cannot be lowered"), "{lowered:?}");
    for mistake in ["0", "6", "two"] {
        level(&[mistake]).expect_code(2);
    }
}

#[test]
fn a_member_that_is_down_is_named_and_keeps_the_level() {
    let dir = temp_dir();
    let mut cluster = upgraded_cluster_in(&dir, 3);
    cluster[2].kill();
    let status = await_output(&cluster[0], &["status"], 1, "is down").stdout;
    assert!(!status.contains("note:"), "{status}");
    let blocked = cluster[0].cli(&["level", "2"]).expect_code(1);
    let expected = format!("not raised: {} must be up and upgraded", cluster[2].name());
    assert!(blocked.stderr.contains(&expected), "{blocked:?}");
    assert_eq!(cluster[0].cli(&["level"]).stdout, "1\n");
}

#[test]
fn a_release_without_levels_has_level_1_but_another_server_has_none() {
    let old = scripted_node::without_routes();
    let read = run(causet(&["level", "--node", &old.url()])).expect_code(0);
    assert_eq!(read.stdout, "1\n");
    let raised = run(causet(&["level", "2", "--node", &old.url()])).expect_code(1);
    assert!(raised.stderr.contains("upgrade it"), "{raised:?}");
    let other = scripted_node::responding(404, "<html>");
    run(causet(&["level", "--node", &other.url()])).expect_code(1);
}

#[test]
fn status_shows_a_node_without_the_gauge_at_level_1_and_suggests_nothing() {
    let replica = Replica::start();
    let old = scripted_node::editing(&replica, "/metrics", |_, body| {
        *body = body.replace("causet_level", "unknown");
    });
    let status = replica.cli(&["status", "--node", &old.url()]).stdout;
    assert_eq!(levels(&status), ["1"]);
    assert!(!status.contains("note:"), "{status}");
}
