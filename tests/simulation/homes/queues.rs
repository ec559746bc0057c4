//! The west of 2 + 2 nodes drains a queue of the east.

use super::{Sites, layout, sharded, sleep_ms};
use crate::cluster::run;

#[test]
fn a_drained_job_does_not_return_after_restarts_at_the_site_that_took_it() {
    for layout in [layout(&[2, 2]), sharded(&[2, 2])] {
        run(async move {
            let sites = Sites::with_queue(layout).await;
            assert_eq!(sites.call(0, "RPUSH jobs a b").await, "2");
            sleep_ms(1_000).await;
            sites.separate(&[0, 1], &[2, 3]);
            sleep_ms(5_000).await;
            sites.take_over(2, 0).await.unwrap();
            assert_eq!(sites.call(2, "LPOP jobs").await, "a");
            sleep_ms(2_000).await;
            for node in [2, 3] {
                sites.crash(node, false);
                sites.start(node);
                sleep_ms(15_000).await;
            }
            sites.take_many_locks(2, "").await;
            sites.network.heal();
            // The links are up by then, and the repair has barely begun.
            sleep_ms(2_000).await;
            assert_eq!(sites.call(0, "BLPOP jobs 0").await, "[jobs b]");
        });
    }
}
