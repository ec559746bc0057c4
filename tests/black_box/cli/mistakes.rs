//! Settings that are valid but probably wrong cause warnings, and change no verdict.

use super::await_output;
use crate::support::files::{path_in, temp_dir};
use crate::support::{Cluster, Credentials, Replica, TIMEOUT, eventually};

#[test]
fn a_misspelled_variable_is_named_in_the_log_and_in_the_status_of_every_node() {
    let variables = [
        ("CAUSET_TOKEN_FILE", "/etc/tokens"),
        ("CAUSET_DATADIR", "/data"),
        ("CAUSET_SERVICE_HOST", "10.0.0.1"),
        ("CAUSET_PORT_8090_TCP_ADDR", "10.0.0.1"),
    ];
    let cluster = Cluster::spawn(vec![
        Replica::builder(),
        Replica::builder().variables(&variables),
    ]);
    cluster.await_connected();
    let node = cluster[1].name();
    let warning = format!("warning: at {node}, the variable CAUSET_DATADIR is not a setting");
    let status = await_output(&cluster[0], &["status"], 0, &warning).stdout;
    for text in [status, cluster[1].log()] {
        assert!(text.contains("CAUSET_TOKEN_FILE is for clients"), "{text}");
        assert!(text.contains("did you mean CAUSET_DATA_DIR?"), "{text}");
        assert!(
            !text.contains("SERVICE_HOST") && !text.contains("TCP"),
            "{text}"
        );
    }
}

#[test]
fn a_comment_behind_a_value_causes_a_warning_and_its_directory_still_opens() {
    let dir = temp_dir();
    let path = path_in(&dir, "data # ssd");
    let mut node = Replica::builder()
        .variables(&[("CAUSET_DATA_DIR", &path)])
        .start();
    let metadata = node.create("lunch", "1");
    node.stop();
    node.restart();
    node.await_ready();
    node.get("lunch", &metadata).expect_status(200);
    await_output(&node, &["status"], 0, "a comment needs a line of its own");
    assert!(node.log().contains("the whole value of CAUSET_DATA_DIR"));
}

#[test]
fn the_status_names_a_node_that_lacks_the_tokens_or_the_directory_of_its_peers() {
    let dir = temp_dir();
    let [credentials, other] = [(); 2].map(|()| Credentials::new());
    let node = || Replica::builder().settings(&credentials.secret_settings());
    let cluster = Cluster::spawn(vec![
        node().settings(&[("data-dir", &path_in(&dir, "0"))]),
        node().settings(&[
            ("data-dir", &path_in(&dir, "1")),
            ("tokens-file", credentials.tokens_file()),
        ]),
        node().settings(&[("tokens-file", other.tokens_file())]),
    ]);
    let expected = [
        format!("(CAUSET_TOKENS_FILE) is missing at {},", cluster[0].name()),
        format!("(CAUSET_DATA_DIR) is missing at {},", cluster[2].name()),
        "the nodes have different tokens files".to_owned(),
    ];
    cluster[0].await_ready();
    eventually(TIMEOUT, "the status has each warning", || {
        let warnings = cluster[0].fetch("/status").json()["warnings"].to_string();
        let has_all = expected.iter().all(|it| warnings.contains(it));
        has_all.ok_or(warnings)
    });
}
