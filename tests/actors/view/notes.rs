//! The members' regions and the upgrade check, and what the actor stores of both.

use std::cell::RefCell;
use std::sync::Arc;

use causet::core::id::Zone;
use causet::core::membership::liveness::{Contact, LinkStatus, LivenessReport};
use causet::core::membership::regions::RegionReport;
use causet::core::membership::view::{MemberNotes, ROUND_MS};
use causet::core::redis::home::SiteNotes;
use causet::core::roles::RegionSettings;
use causet::core::wire::link::VersionRange;
use causet::disk::{Disk, PersistBatch, PersistOutcome};
use causet::messages::lifecycle::RegionsConfigured;
use causet::messages::peers::LivenessReported;
use futures::future::LocalBoxFuture;

use super::{Fixture, Setup};
use crate::builders::{address, generation, identity, member};
use crate::support::{in_virtual_time, pass};

/// A disk that holds only the last notes on the members.
#[derive(Debug, Default)]
pub(super) struct NotesDisk(RefCell<MemberNotes>);

impl Disk for NotesDisk {
    fn persist(&self, _: PersistBatch) -> LocalBoxFuture<'static, PersistOutcome> {
        unreachable!("`View` persists no batch")
    }

    fn sync(&self) -> LocalBoxFuture<'static, bool> {
        unreachable!("`View` syncs nothing")
    }

    fn store_notes(&self, notes: MemberNotes) {
        self.0.replace(notes);
    }

    fn store_site_notes(&self, _: SiteNotes) -> LocalBoxFuture<'static, ()> {
        unreachable!("`View` stores no notes on its site")
    }

    fn is_full(&self) -> bool {
        false
    }

    fn finish(&self) -> LocalBoxFuture<'static, ()> {
        unreachable!("`View` does not close the disk")
    }
}

fn region(name: &str) -> Zone {
    name.parse().unwrap()
}

impl Fixture {
    /// Connects `node` in the protocol `version`, and delivers its first heartbeat.
    async fn meet(&self, node: u8, version: u8) {
        let status = LinkStatus {
            contact: Contact::Steady,
            version: Some(version),
            ..LinkStatus::default()
        };
        self.set_link(node, Some(status)).await;
        self.heartbeat(identity(node), self.cluster()).await;
        pass(ROUND_MS).await;
    }

    async fn report_regions(&self, node: u8, regions: RegionReport) {
        let report = Arc::new(LivenessReport {
            regions: Some(regions.into()),
            ..LivenessReport::default()
        });
        let peer = address(node);
        self.actor.tell(LivenessReported { peer, report });
        pass(1).await;
    }

    /// Returns the regions of nodes 2 to 4: a name, `-` without a port, or `?` if unknown.
    fn regions(&self) -> [String; 3] {
        let topology = self.topology.get();
        [2, 3, 4].map(address).map(|it| {
            match (topology.sites.get(&it), topology.without_port.contains(&it)) {
                (Some(region), false) => region.to_string(),
                (None, true) => "-".to_owned(),
                (None, false) => "?".to_owned(),
                (Some(_), true) => panic!("{it} has both a region and no port"),
            }
        })
    }

    /// Starts the actor again, with its notes and a checkpoint of `run`. The notes are of run 1.
    async fn restarted(&self, size: u8, run: u8) -> Self {
        let view = Self::start(Setup {
            previous_identity: Some((member(1), generation(run))),
            notes: self.disk.0.borrow().clone(),
            ..Setup::of(size)
        });
        pass(1).await;
        view
    }

    fn has_passed(&self) -> bool {
        let has_passed = self.disk.0.borrow().is_upgraded;
        let oldest = if has_passed { 14 } else { 13 };
        let expected = VersionRange { oldest, latest: 14 };
        assert_eq!(*self.offered_versions.get(), expected);
        assert_eq!(self.metrics.upgrade_finished.get(), i64::from(has_passed));
        assert_eq!(self.membership().is_upgraded, has_passed);
        has_passed
    }
}

#[test]
fn a_members_own_report_overrides_the_table_and_a_peers_word() {
    in_virtual_time(async {
        let view = Fixture::start(Setup {
            regions: [2, 3].map(|it| (address(it), region("east"))).into(),
            ..Setup::of(4)
        });
        pass(1).await;
        assert_eq!(view.regions(), ["east", "east", "?"]);

        view.report_regions(3, RegionReport::default()).await;
        let mut report = RegionReport::of(region("west"));
        report.unheard = [3, 4].map(|it| (address(it), Some(region("north")))).into();
        view.report_regions(2, report).await;
        assert_eq!(view.regions(), ["west", "-", "north"]);

        view.report_regions(4, RegionReport::of(region("south")))
            .await;
        assert_eq!(view.regions(), ["west", "-", "south"]);
    });
}

#[test]
fn a_changed_table_names_the_regions_of_members_and_adds_no_member() {
    in_virtual_time(async {
        let view = Fixture::of(4).await;
        view.actor.tell(RegionsConfigured(RegionSettings {
            members: [3, 9].map(|it| (address(it), region("west"))).into(),
            ..RegionSettings::default()
        }));
        pass(ROUND_MS).await;
        assert_eq!(view.regions(), ["?", "west", "?"]);
        assert_eq!(view.membership().cluster.members().count(), 4);
    });
}

#[test]
fn the_regions_of_down_members_are_stored_and_passed_on_until_the_operator_forgets_them() {
    in_virtual_time(async {
        let view = Fixture::of(4).await;
        view.report_regions(2, RegionReport::of(region("west")))
            .await;
        view.report_regions(3, RegionReport::default()).await;
        view.crash(2).await;
        let announced = view.announcements.take().pop().unwrap().report;
        let unheard = &announced.regions.as_ref().unwrap().unheard;
        assert_eq!(*unheard, [(address(2), Some(region("west")))].into());

        let view = view.restarted(4, 1).await;
        assert_eq!(view.regions(), ["west", "-", "?"]);
        view.forget(2).await;
        pass(ROUND_MS).await;
        assert_eq!(view.regions(), ["?", "-", "?"]);
        assert_eq!(view.disk.0.borrow().regions, [(address(3), None)].into());
    });
}

#[test]
fn an_empty_node_passes_the_check_once_all_have_answered_or_after_ten_seconds() {
    in_virtual_time(async {
        let views = [2, 3].map(|size| Fixture::start(Setup::of(size)));
        pass(1).await;
        for view in &views {
            assert!(!view.has_passed());
            view.meet(2, 14).await;
        }
        assert_eq!(views.each_ref().map(Fixture::has_passed), [true, false]);
        // A restart of this release makes no member old.
        let restarted = views[1].restarted(3, 1).await;
        pass(10_000 + ROUND_MS).await;
        assert!(views[1].has_passed() && restarted.has_passed());
    });
}

#[test]
fn a_member_of_0_7_0_holds_the_check_up_through_a_restart_until_it_speaks_14() {
    in_virtual_time(async {
        let view = Fixture::start(Setup::of(2));
        view.meet(2, 13).await;
        view.crash(2).await;
        let view = view.restarted(2, 1).await;
        pass(20_000).await;
        assert!(!view.has_passed());
        view.meet(2, 14).await;
        assert!(view.has_passed());
        assert!(view.restarted(2, 1).await.has_passed());
    });
}

#[test]
fn a_directory_that_0_7_0_has_used_makes_all_members_old_until_they_speak_14_or_are_forgotten() {
    in_virtual_time(async {
        let view = Fixture::start(Setup::of(3));
        pass(1).await;
        let view = view.restarted(3, 2).await;
        view.meet(2, 14).await;
        pass(20_000).await;
        assert!(!view.has_passed());
        view.forget(3).await;
        pass(ROUND_MS).await;
        assert!(view.has_passed());
    });
}
