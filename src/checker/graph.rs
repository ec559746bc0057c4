//! Topological sorting and cycle search on directed graphs.

use std::collections::VecDeque;

/// A directed graph, as the list of predecessors of each node.
pub(super) type Graph = Vec<Vec<usize>>;

/// The search stops after this many cycles; the first few are enough to diagnose a failure.
const CYCLES_MAX: usize = 10;

/// Returns the nodes in topological order, or `None` if the graph has a cycle.
pub(super) fn topological(graph: &Graph) -> Option<Vec<usize>> {
    let mut after: Graph = vec![Vec::new(); graph.len()];
    let mut unplaced: Vec<usize> = graph.iter().map(Vec::len).collect();
    for (node, before) in graph.iter().enumerate() {
        for earlier in before {
            after[*earlier].push(node);
        }
    }
    let mut order: Vec<usize> = (0..graph.len()).filter(|n| unplaced[*n] == 0).collect();
    let mut done = 0;
    while done < order.len() {
        for later in &after[order[done]] {
            unplaced[*later] -= 1;
            if unplaced[*later] == 0 {
                order.push(*later);
            }
        }
        done += 1;
    }
    (order.len() == graph.len()).then_some(order)
}

/// Returns up to [`CYCLES_MAX`] node-disjoint cycles, shortest first. In each cycle, every node
/// precedes the next, and the last precedes the first.
pub(super) fn cycles(graph: &Graph) -> Vec<Vec<usize>> {
    let mut graph = graph.clone();
    let mut found = Vec::new();
    while found.len() < CYCLES_MAX {
        remove_sources(&mut graph);
        let shortest = (0..graph.len())
            .filter_map(|n| cycle_through(&graph, n))
            .min_by_key(Vec::len);
        let Some(cycle) = shortest else { break };
        for node in &cycle {
            graph[*node].clear();
        }
        found.push(cycle);
    }
    found
}

/// Removes edges that cannot be part of a cycle. It removes the outgoing edges of every node
/// without predecessors, and repeats this until nothing changes.
fn remove_sources(graph: &mut Graph) {
    loop {
        let is_source: Vec<bool> = graph.iter().map(Vec::is_empty).collect();
        let mut changed = false;
        for before in graph.iter_mut() {
            let length = before.len();
            before.retain(|n| !is_source[*n]);
            changed |= before.len() != length;
        }
        if !changed {
            return;
        }
    }
}

fn cycle_through(graph: &Graph, start: usize) -> Option<Vec<usize>> {
    let mut next = vec![None; graph.len()];
    let mut queue = VecDeque::from([start]);
    while let Some(node) = queue.pop_front() {
        for earlier in &graph[node] {
            if next[*earlier].is_none() {
                next[*earlier] = Some(node);
                if *earlier == start {
                    let along = |n: &usize| next[*n].filter(|n| *n != start);
                    return Some(std::iter::successors(Some(start), along).collect());
                }
                queue.push_back(*earlier);
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_acyclic_graph_is_sorted_with_predecessors_first() {
        assert_eq!(
            topological(&vec![vec![2], vec![0], vec![]]),
            Some(vec![2, 0, 1])
        );
    }

    #[test]
    fn cycles_are_found_shortest_first_without_the_nodes_outside_them() {
        // 0 → 1 → 2 → 0, 3 → 4 → 3, 2 → 5, 6 → 3
        let graph = vec![
            vec![2],
            vec![0],
            vec![1],
            vec![4, 6],
            vec![3],
            vec![2],
            vec![],
        ];
        assert_eq!(topological(&graph), None);
        let cycles = cycles(&graph);
        assert_eq!(cycles[0], [3, 4]);
        assert_eq!(cycles[1], [0, 1, 2]);
        assert_eq!(cycles.len(), 2);
    }
}
