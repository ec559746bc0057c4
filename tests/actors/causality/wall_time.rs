//! Jumps of the wall clock, and clocks that disagree (protocol §15).

use causet::actors::causality::CausalityConfig;
use causet::core::clock::wall_time::PENDING_MAX_MS;
use causet::core::id::timestamp::Timestamp;
use causet::core::metadata::Metadata;
use causet::core::request::ClientRefusal;
use causet::messages::causality::{Drain, ExportSnapshot};

use super::fixtures::{HOUR_MS, get, id, member, metadata, only, put, refusal};
use super::harness::{CONFIG, Harness, Setup, ToStore};
use crate::support::{in_virtual_time, pass};

#[test]
fn after_a_clock_jump_a_write_waits_500_ms_and_then_uses_the_own_clock() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.wall.set_ahead(HOUR_MS);
        let _connected = node.request(put(), Metadata::default(), None);
        let disconnected = node.request(put(), Metadata::default(), None);
        pass(PENDING_MAX_MS - 1).await;
        assert_eq!(node.applied(), []);
        assert_eq!(node.metrics.parked_requests.get(), 2);

        drop(disconnected);
        pass(2).await;
        assert_eq!(node.applied(), [id(1, HOUR_MS + 1_001)]);
        assert_eq!(node.metrics.parked_requests.get(), 0);
    });
}

#[test]
fn a_request_that_may_not_wait_and_needs_a_repair_does_not_wait_for_the_time_either() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.wall.set_ahead(HOUR_MS);
        let mut hopeless = node.request(get(), metadata(&[id(9, 400)]), Some(0));
        let mut patient = node.request(get(), metadata(&[id(9, 400)]), Some(1_000));
        let mut satisfied = node.request(get(), Metadata::default(), Some(0));
        pass(1).await;
        assert!(matches!(
            refusal(hopeless.try_recv().unwrap()),
            ClientRefusal::UnmetDependencies { .. }
        ));
        assert!(patient.try_recv().is_err() && satisfied.try_recv().is_err());
        assert_eq!(node.metrics.parked_requests.get(), 2);
    });
}

#[test]
fn a_majority_overrules_the_own_clock_until_it_is_corrected() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.wall.set_ahead(HOUR_MS);
        let _response = node.submit(put(), &[]).await;
        node.hear(2, &[]).await;
        assert_eq!(node.applied(), [], "one peer is no majority");
        node.hear(3, &[]).await;
        assert_eq!(node.applied(), [id(1, 503)]);
        node.hear_for(1, &[2, 3], &[]).await;
        assert_eq!(node.metrics.clock_overruled.get(), 3_600);

        node.wall.set_ahead(0);
        node.hear_for(2, &[2, 3], &[]).await;
        assert_eq!(node.metrics.clock_overruled.get(), 0);
    });
}

#[test]
fn requests_that_wait_for_the_time_are_limited_and_refused_by_a_drain() {
    in_virtual_time(async {
        let config = CausalityConfig {
            parked_max: 1,
            ..CONFIG
        };
        let setup = Setup {
            config,
            ..Setup::default()
        };
        let node = setup.serve().await;
        node.wall.set_ahead(HOUR_MS);
        let waiting = node.submit(get(), &[]).await;
        assert_eq!(node.refused(get(), &[]).await, ClientRefusal::Overloaded);
        node.actor.ask(|reply| Drain { reply }).await;
        assert_eq!(refusal(waiting.await.unwrap()), ClientRefusal::Stopping);
    });
}

#[test]
fn an_export_treats_no_value_as_expired_while_the_time_is_pending() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.wall.set_ahead(HOUR_MS);
        let _export = node.actor.request(|reply| ExportSnapshot { reply });
        pass(1).await;
        let read = only(take!(node.store, ToStore::ReadSnapshot));
        assert_eq!(read.now, Timestamp::ZERO);
    });
}

#[test]
fn the_gauge_shows_the_largest_lead_of_a_peers_clock() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        for ahead_ms in [1_500, 200] {
            let mut heartbeat = node.heartbeat(2, node.report(2, &[]));
            heartbeat.raw_wall_ms += ahead_ms;
            node.receive(&heartbeat).await;
        }
        let metrics = &node.metrics;
        let peer = member(2).to_string();
        let seconds = metrics.clock_ahead.with_label_values(&[&peer]).get();
        assert!((seconds - 1.5).abs() < 1e-9, "{seconds}");
    });
}
