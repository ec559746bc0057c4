//! One node's `fsync` does not return.

use serde_json::json;

use crate::support::contents::{Contents, await_settled};
use crate::support::faulty_disk::{Fault, FaultyDisk};
use crate::support::outages::{await_caught_up, await_problem, await_well, start, until_slowly};
use crate::support::{Metadata, Replica, TIMEOUT};

const DISK_HUNG: &str = "Disk does not respond; try again later";

#[test]
fn a_node_whose_disk_hangs_goes_down_says_why_and_returns_with_the_disk() {
    let Some(disk) = FaultyDisk::new() else {
        return;
    };
    // The higher IP address makes it node 3, which shares its shard with node 1.
    let faulty = disk.replica().at([127, 0, 0, 2], Some([127, 0, 0, 2]));
    let healthy = (0..3).map(|_| Replica::builder());
    let cluster = start(
        healthy.chain([faulty.settings(&[("sync", "always")])]),
        &[""; 4],
    );
    let hung = &cluster[3];
    let fresh = Metadata::none();
    let mut contents = Contents::new();
    let mut write_through = |node: usize| {
        for number in contents.len()..contents.len() + 20 {
            cluster[node].create(&format!("key{number}"), "1");
            contents.insert(format!("key{number}"), json!(1));
        }
    };

    let log_start = hung.log().len();
    disk.begin(Fault::SyncHangs);
    write_through(1);
    until_slowly("the node is not ready", || {
        hung.fetch("/ready").status == 503
    });
    hung.fetch("/ready").expect_error(503, DISK_HUNG);
    cluster.await_views(TIMEOUT, &[0, 1, 2], &[0, 1, 2]);
    (0..3).for_each(&mut write_through);

    let is_owned = |key: &String| cluster[1].get(key, &fresh).json()["shard-id"] == "s1";
    let owned = (0..20).map(|n| format!("key{n}")).find(is_owned).unwrap();
    let refused = hung.put(&owned, "2", &fresh).expect_error(503, DISK_HUNG);
    assert!(refused.header("retry-after").is_some(), "{refused:?}");
    hung.await_gauge("causet_disk_hung", 1);
    await_problem(&cluster[0], &["disk", &hung.name()]);
    assert!(hung.log()[log_start..].contains("disk"), "{}", hung.log());

    disk.end(Fault::SyncHangs);
    await_caught_up(hung);
    hung.await_gauge("causet_disk_hung", 0);
    await_well(&cluster[0]);
    write_through(3);
    await_settled(&cluster, &contents);
}
