//! The frames of a link in protocols 13 and 14, and the refusal of 13 after the upgrade check.

use std::sync::Arc;

use causet::core::membership::liveness::{Contact, LivenessReport};
use causet::core::membership::regions::RegionReport;
use causet::core::wire::link::{Frame, Hello, VersionRange};
use causet::messages::peers::HeartbeatTick;

use super::Fixture;
use crate::builders::identity;
use crate::fake_link::{announcement, heartbeat, hello};
use crate::support::{in_virtual_time, pass};

fn hello_up_to(latest: u8) -> Hello {
    Hello {
        versions: VersionRange { oldest: 12, latest },
        ..hello(identity(2))
    }
}

fn report_of(region: &str) -> Arc<RegionReport> {
    RegionReport::of(region.parse().unwrap()).into()
}

impl Fixture {
    async fn speaking(version: u8) -> Self {
        let mut link = Self::dialling().await;
        link.answer_dial_with(hello_up_to(version)).await;
        link
    }

    fn take_regions(&self) -> Vec<Arc<RegionReport>> {
        let reports = self.liveness.take().into_iter();
        reports.filter_map(|it| it.report.regions.clone()).collect()
    }
}

#[test]
fn only_protocol_14_has_relay_channels_and_carries_this_nodes_region() {
    in_virtual_time(async {
        for (version, count) in [(13, 0), (14, 1)] {
            let mut link = Fixture::speaking(version).await;
            assert_eq!(link.relays.len(), count);
            for _ in 0..2 {
                let mut announcement = announcement(&heartbeat(identity(1), 7));
                announcement.liveness = Arc::new(LivenessReport {
                    regions: Some(report_of("east")),
                    ..LivenessReport::default()
                });
                link.actor.tell(HeartbeatTick { announcement });
                pass(1).await;
            }
            let mut frames = link.remote().take_frames();
            frames.retain(|it| *it == Frame::Regions(report_of("east")));
            assert_eq!(frames.len(), count);
        }
    });
}

#[test]
fn a_peer_of_protocol_14_is_in_the_region_that_it_reports_and_in_none_before() {
    in_virtual_time(async {
        let mut link = Fixture::speaking(14).await;
        link.run(2_000).await;
        link.send(Frame::Regions(report_of("west"))).await;
        assert_eq!(link.take_regions(), [report_of("west")]);
    });
}

#[test]
fn a_peer_of_protocol_13_is_in_the_default_region_after_a_second_until_it_names_a_site() {
    in_virtual_time(async {
        let mut link = Fixture::speaking(13).await;
        link.run(900).await;
        assert_eq!(link.take_regions(), []);
        link.run(300).await;
        assert_eq!(link.take_regions(), [report_of("default")]);

        // An unknown relay frame, and a report whose end this build cannot decode.
        let frames = b"\0\0\0\x02\x0c\x7f\0\0\0\x08\x0c\0\x04east\xff";
        link.remote().send_bytes(frames).await;
        link.run(2_000).await;
        assert_eq!(link.take_regions(), [report_of("east")]);
        assert_eq!(link.contacts(), [Contact::Steady]);
    });
}

#[test]
fn after_the_upgrade_check_a_link_of_protocol_13_ends_and_only_14_is_accepted() {
    in_virtual_time(async {
        let mut link = Fixture::speaking(13).await;
        link.run(300).await;
        link.offered_versions.set(VersionRange::UPGRADED);
        link.tick().await;
        let mut remote = link.transport.accept_dial();
        assert_eq!(remote.read_hello().await.versions, VersionRange::UPGRADED);
        remote.send_bytes(&hello_up_to(13).encode()).await;
        pass(1).await;
        assert_eq!(link.contacts().last(), Some(&Contact::Incompatible));
        link.interrupt(250).await;
        assert!(link.contacts().last().unwrap().is_heard());
    });
}
