//! Patches and their turns.

use std::sync::Arc;

use causet::core::gate::{ClientOutcome, Operation};
use causet::core::id::timestamp::Timestamp;
use causet::core::request::{ClientRefusal, ClientWrite, KeyOutcome, KeyResult};
use causet::core::store::WritePlan;
use causet::core::write::Content;
use causet::core::write::patch::{Patch, PatchError};
use causet::core::write::plan::{PatchPlan, RunningTotal};
use causet::messages::causality::StoreLimitCrossed;
use causet::messages::store::{CheckWrites, WritesChecked};

use super::eviction::evict;
use super::fixtures::{approved, id, key, only, write};
use super::harness::{Harness, ToStore};
use crate::support::in_virtual_time;

fn patch(patch: Patch) -> ClientWrite {
    ClientWrite::patch(key("k"), patch)
}

fn increment() -> Operation {
    Operation::from(patch(Patch::Increment {
        amount: 1,
        id: None,
    }))
}

impl Harness {
    pub(super) fn checks(&self) -> Vec<CheckWrites> {
        take!(self.store, ToStore::CheckWrites)
    }

    /// Approves the one check that `Store` has got, and returns the number of resulting writes.
    async fn approve(&self) -> usize {
        self.send(approved(only(self.checks()))).await;
        self.committed().len()
    }

    /// Approves the one check with a total of `amount`, and returns the totals that are written.
    async fn approve_total(&self, amount: i128) -> Vec<i128> {
        let total = Some(RunningTotal {
            first: id(1, 1),
            amount,
            counter: amount,
            valid: Timestamp::ZERO..Timestamp::MAX,
        });
        let CheckWrites(check) = only(self.checks());
        let verdict = Ok(WritePlan {
            fits_in_place: true,
            patch: PatchPlan {
                total,
                ..PatchPlan::default()
            },
            ..WritePlan::default()
        });
        self.send(WritesChecked {
            check,
            verdicts: vec![verdict],
        })
        .await;
        let written = self.committed();
        let changes = (written.iter()).map(|it| it.version.content.cell_changes().unwrap());
        changes.map(|it| it[0].cell().unwrap().amount()).collect()
    }
}

#[test]
fn patches_of_one_key_take_turns_from_check_to_write() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let _first = node.submit(increment(), &[]).await;
        let _second = node.submit(increment(), &[]).await;
        assert_eq!(node.metrics.patches_waiting.get(), 1);
        assert_eq!([node.approve().await, node.approve().await], [1, 1]);
        assert!(node.checks().is_empty());
        assert_eq!(node.metrics.patches_waiting.get(), 0);
    });
}

#[test]
fn increments_share_a_check_only_if_they_waited_when_it_began() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let mut responses = Vec::new();
        for _ in 0..4 {
            responses.push(node.submit(increment(), &[]).await);
        }
        assert_eq!(node.approve_total(0).await, [1]);
        responses.push(node.submit(increment(), &[]).await);
        assert_eq!(node.approve_total(1).await, [2, 3, 4]);
        assert_eq!(node.approve_total(4).await, [5]);
        assert!(node.checks().is_empty());
    });
}

#[test]
fn a_patch_that_the_plan_does_not_serve_gets_its_own_check() {
    in_virtual_time(async {
        let by = |amount, id: Option<&str>| {
            let id = id.map(Arc::from);
            patch(Patch::Increment { amount, id })
        };
        let conditional = ClientWrite {
            if_unchanged: Some(7),
            ..by(1, None)
        };
        for (third, is_abandoned) in [
            (conditional, false),
            (by(1, Some("order")), false),
            (by(i64::MAX, None), false),
            (patch(Patch::Members(vec![("a".into(), true)])), false),
            (by(1, None), true),
        ] {
            let node = Harness::serving().await;
            let _first = node.submit(increment(), &[]).await;
            let _second = node.submit(increment(), &[]).await;
            let response = node.submit(Operation::from(third), &[]).await;
            let _kept = (!is_abandoned).then_some(response);
            let _fourth = node.submit(increment(), &[]).await;
            assert_eq!(node.approve_total(0).await, [1]);
            assert_eq!(node.approve_total(1).await, [2]);
            assert_eq!(only(node.checks()).0.keys[0].followers, 1);
        }
    });
}

#[test]
fn a_rejected_or_abandoned_patch_passes_its_turn_on() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let rejected = node.submit(increment(), &[]).await;
        drop(node.submit(increment(), &[]).await);
        let _last = node.submit(increment(), &[]).await;
        let wrong_type = KeyOutcome::Rejected(PatchError::WrongType);
        let verdict = Err(KeyResult {
            outcome: wrong_type,
            state: None,
        });
        let CheckWrites(check) = only(node.checks());
        node.send(WritesChecked {
            check,
            verdicts: vec![verdict],
        })
        .await;
        let outcome = rejected.await.unwrap().outcome;
        assert!(matches!(outcome, ClientOutcome::Key(it, None) if it == wrong_type));
        assert_eq!([node.approve().await, node.approve().await], [0, 1]);
    });
}

#[test]
fn a_new_version_of_the_key_repeats_the_check() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let _response = node.submit(increment(), &[]).await;
        node.put(&[]).await;
        assert_eq!(node.approve().await, 0);
        let _acknowledgement = node.push(write(id(2, 500), &[])).await;
        assert_eq!([node.approve().await, node.approve().await], [0, 1]);
    });
}

#[test]
fn an_eviction_of_the_key_repeats_the_check() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let _response = node.submit(increment(), &[]).await;
        assert_eq!(evict(&node, &["k"]).await.len(), 1);
        assert_eq!([node.approve().await, node.approve().await], [0, 1]);
    });
}

#[test]
fn a_peers_patch_repeats_only_the_check_of_a_conditional_patch() {
    in_virtual_time(async {
        for (if_unchanged, writes) in [(None, 1), (Some(7), 0)] {
            let node = Harness::serving().await;
            let patch = Patch::Increment {
                amount: 1,
                id: None,
            };
            let mut pushed = write(id(2, 500), &[]);
            let changes = PatchPlan::default().changes(Some(&patch), pushed.id());
            Arc::make_mut(&mut pushed.version).content = Content::Patch(changes);
            let request = ClientWrite {
                if_unchanged,
                ..self::patch(patch)
            };
            let _response = node.submit(Operation::from(request), &[]).await;
            let _acknowledgement = node.push(pushed).await;
            assert_eq!(node.approve().await, writes);
        }
    });
}

#[test]
fn a_full_disk_takes_only_patches_that_remove() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.send(StoreLimitCrossed {
            full: true,
            disk_full: true,
        })
        .await;
        assert_eq!(
            node.refused(increment(), &[]).await,
            ClientRefusal::StoreFull
        );
        let removal = patch(Patch::Members(vec![("a".into(), false)]));
        let _response = node.submit(Operation::from(removal), &[]).await;
        assert_eq!(node.approve().await, 1);
    });
}
