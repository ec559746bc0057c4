//! The findings for evictable keys.

use super::*;

fn evict(reports: &mut Reports, node: usize, prefix: &str) {
    reports.set(node, &format!("evictable_prefix{{prefix=\"{prefix}\"}}"), 1);
    reports.set(node, "store_evictable_bytes", 900);
}

#[test]
fn equal_prefixes_are_shown_and_cause_no_finding() {
    let status = status(|it| (0..4).for_each(|node| evict(it, node, "cache/")));
    assert_findings(&status["problems"], &[]);
    assert_findings(&status["warnings"], &[]);
    assert_eq!(status["replicas"][3]["evict"], json!(["cache/"]));
    assert_eq!(status["replicas"][3]["evictable-bytes"], 900);
}

#[test]
fn different_prefixes_get_a_warning_that_names_the_nodes() {
    let status = status(|it| {
        (0..3).for_each(|node| evict(it, node, "cache/"));
        evict(it, 2, "page/");
    });
    let expected = "the nodes have different evictable prefixes (none at n3:1; cache/ at n0:1 and \
                    n1:1; cache/ and page/ at n2:1)";
    assert_findings(&status["warnings"], &[expected]);
    assert_eq!(status["replicas"][3]["evictable-bytes"], Value::Null);
}
