//! A minimum-cost flow, computed by successive shortest paths.
//!
//! Each unit takes the cheapest path in the residual network, where it may also undo the choices of
//! earlier units. After each unit, the flow is the cheapest one for the units sent so far. The
//! result depends only on the order of the calls.

use std::collections::VecDeque;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Vertex(usize);

#[derive(Debug, Clone, Copy)]
pub(super) struct EdgeId(usize);

impl EdgeId {
    /// Returns the edge in the opposite direction, which cancels flow on this edge. The two edges
    /// are stored next to each other.
    fn reverse(self) -> Self {
        Self(self.0 ^ 1)
    }
}

/// A directed edge of the residual network.
#[derive(Debug)]
struct FlowArc {
    to: Vertex,
    /// The capacity that is still unused.
    residual: usize,
    cost: i128,
}

/// A directed graph with capacities and costs, and a flow in it.
#[derive(Debug, Default)]
pub(super) struct Network {
    edges: Vec<FlowArc>,
    outgoing: Vec<Vec<EdgeId>>,
}

impl Network {
    pub(super) fn add_vertex(&mut self) -> Vertex {
        self.outgoing.push(Vec::new());
        Vertex(self.outgoing.len() - 1)
    }

    /// Adds an edge. The new edge must not create a cheaper path for flow that was already sent.
    pub(super) fn add_edge(
        &mut self,
        from: Vertex,
        to: Vertex,
        capacity: usize,
        cost: u128,
    ) -> EdgeId {
        let id = EdgeId(self.edges.len());
        let cost = i128::try_from(cost).expect("costs are far below 2^127");
        for (from, to, residual, cost) in [(from, to, capacity, cost), (to, from, 0, -cost)] {
            self.outgoing[from.0].push(EdgeId(self.edges.len()));
            self.edges.push(FlowArc { to, residual, cost });
        }
        id
    }

    /// Returns the number of units that pass `edge`.
    pub(super) fn flow(&self, edge: EdgeId) -> usize {
        self.edges[edge.reverse().0].residual
    }

    /// Sends one more unit from `source` to `sink`. The network must have capacity for that unit.
    pub(super) fn send_unit(&mut self, source: Vertex, sink: Vertex) {
        let last_edges = self.cheapest_paths(source);
        let mut vertex = sink;
        while let Some(edge) = last_edges[vertex.0] {
            self.edges[edge.0].residual -= 1;
            let reverse = &mut self.edges[edge.reverse().0];
            reverse.residual += 1;
            vertex = reverse.to;
        }
        debug_assert_eq!(vertex, source, "the sink is unreachable");
    }

    /// Returns for each vertex the last edge of a cheapest path from `source` (Bellman-Ford with a
    /// queue). The search ends, because a cheapest flow leaves no cycle of negative cost.
    fn cheapest_paths(&self, source: Vertex) -> Vec<Option<EdgeId>> {
        let mut costs = vec![i128::MAX; self.outgoing.len()];
        let mut last_edges = vec![None; self.outgoing.len()];
        let mut is_queued = vec![false; self.outgoing.len()];
        let mut queue = VecDeque::from([source]);
        costs[source.0] = 0;
        while let Some(Vertex(from)) = queue.pop_front() {
            is_queued[from] = false;
            for id in &self.outgoing[from] {
                let FlowArc { to, residual, cost } = self.edges[id.0];
                if residual > 0 && costs[from] + cost < costs[to.0] {
                    costs[to.0] = costs[from] + cost;
                    last_edges[to.0] = Some(*id);
                    if !std::mem::replace(&mut is_queued[to.0], true) {
                        queue.push_back(to);
                    }
                }
            }
        }
        last_edges
    }
}
