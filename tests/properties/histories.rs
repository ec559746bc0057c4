//! Replicas that have received the same writes hold the same data. The tests generate random
//! histories, and deliver the writes by pushes and repairs in different orders.

mod cluster;

use causet::core::sharding::slots::SlotSet;
use causet::core::wire::WriteBatch;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

use self::cluster::{Cluster, NodeState, OBSERVER, WRITERS, any_steps, empty_node};

/// Splits each node's writes into batches of random sizes, and duplicates every second batch.
/// Returns the batches of all nodes, interleaved. The batches of one node stay in order, as they do
/// on a real connection.
fn interleaved_batches(cluster: &Cluster, choices: &[Index]) -> Vec<WriteBatch> {
    let mut batches = Vec::new();
    let mut sent = [0; WRITERS];
    for (round, choice) in choices.iter().cycle().enumerate() {
        let unsent = (0..WRITERS).filter(|n| sent[*n] < cluster.logs[*n].len());
        let unsent: Vec<usize> = unsent.collect();
        if unsent.is_empty() {
            break;
        }
        let from = *choice.get(&unsent);
        let end = (sent[from] + 1 + round % 3).min(cluster.logs[from].len());
        let batch = cluster.batch(from, sent[from]..end);
        batches.extend(std::iter::repeat_n(batch, 1 + round % 2));
        sent[from] = end;
    }
    batches
}

/// Lets an empty node fetch its missing writes from each node in `order`, one after another.
/// Returns the resulting state of that node.
fn repaired_from(cluster: &mut Cluster, order: &[usize]) -> NodeState {
    cluster.nodes[OBSERVER] = empty_node(OBSERVER);
    for from in order {
        cluster.repair(*from, OBSERVER);
        cluster.check(OBSERVER);
    }
    cluster.state(OBSERVER)
}

/// Returns a proptest configuration with a quarter of the usual number of cases, because each case
/// builds several stores.
fn config() -> ProptestConfig {
    let config = crate::seeded();
    ProptestConfig {
        cases: config.cases.div_ceil(4),
        ..config
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn stores_match_their_clocks_after_every_step_and_repairs_make_them_converge(
        steps in any_steps(),
    ) {
        let mut cluster = Cluster::after(steps);
        for (from, to) in [(1, 0), (2, 0), (0, 1), (0, 2)] {
            cluster.repair(from, to);
        }
        for at in 0..WRITERS {
            prop_assert_eq!(cluster.state(at), cluster.expected_state(|_| true));
            prop_assert_eq!(cluster.nodes[at].replica.buffer().writes(), 0);
        }
    }

    #[test]
    fn any_interleaving_of_pushes_ends_in_the_same_state(
        steps in any_steps(), choices in vec(any::<Index>(), 1..30),
    ) {
        let mut cluster = Cluster::after(steps);
        for batch in interleaved_batches(&cluster, &choices) {
            cluster.nodes[OBSERVER].deliver(batch);
            cluster.check(OBSERVER);
        }
        prop_assert_eq!(cluster.state(OBSERVER), cluster.expected_state(|_| true));
        let buffer = cluster.nodes[OBSERVER].replica.buffer();
        prop_assert_eq!((buffer.writes(), buffer.bytes()), (0, 0));
    }

    #[test]
    fn repairs_are_commutative_associative_and_idempotent(
        steps in any_steps(), order in Just(vec![0, 1, 2]).prop_shuffle(),
    ) {
        let mut cluster = Cluster::after(steps);
        let expected = cluster.expected_state(|_| true);
        prop_assert_eq!(&repaired_from(&mut cluster, &order), &expected);
        prop_assert_eq!(&repaired_from(&mut cluster, &order.repeat(2)), &expected);
        cluster.repair(order[0], order[1]);
        prop_assert_eq!(&repaired_from(&mut cluster, &order[1..]), &expected);
    }

    #[test]
    fn a_late_or_repeated_repair_response_changes_nothing_newer(
        steps in any_steps(), from in 0..WRITERS, choices in vec(any::<Index>(), 1..30),
    ) {
        let mut cluster = Cluster::after(steps);
        let response = cluster.begin_repair(from, OBSERVER);
        for batch in interleaved_batches(&cluster, &choices) {
            cluster.nodes[OBSERVER].deliver(batch);
        }
        for (number, response) in [response.clone(), response].into_iter().flatten() {
            prop_assert_eq!(cluster.finish_repair(OBSERVER, number, response), 0);
            prop_assert_eq!(cluster.state(OBSERVER), cluster.expected_state(|_| true));
        }
    }

    #[test]
    fn a_mix_of_pushes_and_repairs_never_lowers_the_clock(
        steps in any_steps(),
        choices in vec(any::<Index>(), 1..30),
        repairs in vec((0..15_usize, 0..WRITERS), 0..4),
    ) {
        let mut cluster = Cluster::after(steps);
        for (round, batch) in interleaved_batches(&cluster, &choices).into_iter().enumerate() {
            let (before, _) = cluster.state(OBSERVER);
            cluster.nodes[OBSERVER].deliver(batch);
            for (_, from) in repairs.iter().filter(|(at, _)| *at == round) {
                cluster.repair(*from, OBSERVER);
            }
            cluster.check(OBSERVER);
            let (after, _) = cluster.state(OBSERVER);
            prop_assert!(after.covers_clock(&before, &SlotSet::all()));
        }
        prop_assert_eq!(cluster.state(OBSERVER), cluster.expected_state(|_| true));
        prop_assert_eq!(cluster.nodes[OBSERVER].replica.buffer().writes(), 0);
    }

    #[test]
    fn timestamps_extend_happens_before_whatever_the_wall_clocks_show(steps in any_steps()) {
        let cluster = Cluster::after(steps);
        for (id, causes) in &cluster.causes {
            prop_assert!(causes.iter().all(|cause| cause.timestamp < id.timestamp));
        }
        for log in &cluster.logs {
            prop_assert!(log.is_sorted_by(|a, b| a.id().timestamp < b.id().timestamp));
        }
    }
}
