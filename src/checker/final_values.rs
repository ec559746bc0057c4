//! Checks the replicas' final values.
//!
//! All replicas must hold the same value for a key. That value must have been written to the key,
//! and no acknowledged or observed write may supersede it.

use std::collections::{BTreeMap, HashSet};

use fixedbitset::FixedBitSet;

use super::conflicts::ConflictOrder;
use super::history::{Absence, Held, Outcome};
use super::order::CausalOrder;
use super::reads::{filtered, remove_forgiven};
use super::render;
use super::report::{Counts, Kind, Violation};
use super::traced::{ReadSource, Role, TracedHistory};

const ABSENT: Held = Held::Absent(Absence::Unnamed);

/// Returns a violation for each key on which replicas differ, and counts the values compared.
pub(super) fn divergence(traced: &TracedHistory<'_>, counts: &mut Counts) -> Vec<Violation> {
    let states = &traced.history.final_states;
    let mut keys: Vec<&str> = states
        .iter()
        .flat_map(|s| s.held.keys())
        .map(String::as_str)
        .collect();
    keys.extend(&traced.keys);
    keys.sort_unstable();
    keys.dedup();
    counts.final_cells = (keys.len() * states.len()) as u64;
    let mut violations = Vec::new();
    for key in keys {
        let values: Vec<&Held> = states
            .iter()
            .map(|s| s.held.get(key).unwrap_or(&ABSENT))
            .collect();
        if values.iter().any(|a| values.iter().any(|b| !agree(a, b))) {
            let cells = states.iter().zip(&values);
            let cells: Vec<String> = cells
                .map(|(s, h)| format!("\n    {}: {h}", s.replica))
                .collect();
            violations.push(violation(
                Kind::Divergence,
                Vec::new(),
                format!(
                    "the replicas' final values of {key} differ{}",
                    cells.concat()
                ),
            ));
        }
    }
    violations
}

fn agree(a: &Held, b: &Held) -> bool {
    match (a, b) {
        (Held::Absent(Absence::Unnamed), Held::Absent(_))
        | (Held::Absent(_), Held::Absent(Absence::Unnamed)) => true,
        (a, b) => a == b,
    }
}

/// Checks each distinct final value of each key against the writes of that key.
pub(super) fn check_final_values(
    traced: &TracedHistory<'_>,
    order: &CausalOrder,
    conflicts: &ConflictOrder,
) -> Vec<Violation> {
    if traced.history.final_states.is_empty() {
        return Vec::new();
    }
    let confirmed = confirmed_writes(traced);
    let mut violations = Vec::new();
    let mut values_by_key: BTreeMap<&str, Vec<(&str, &Held)>> = BTreeMap::new();
    for state in &traced.history.final_states {
        let keys = state
            .held
            .keys()
            .map(String::as_str)
            .chain(traced.keys.iter().copied());
        for key in keys {
            let value = state.held.get(key).unwrap_or(&ABSENT);
            let of_key = values_by_key.entry(key).or_default();
            if of_key.iter().all(|(_, known)| *known != value) {
                of_key.push((&state.replica, value));
            }
        }
    }
    for (key, cells) in values_by_key {
        for (replica, value) in cells {
            let cell = FinalCell {
                traced,
                order,
                conflicts,
                confirmed: &confirmed,
                key,
                replica,
                value,
            };
            violations.extend(cell.check());
        }
    }
    violations
}

/// Returns the graph node indexes of the writes that certainly took effect: those that the store
/// acknowledged or that a read returned.
fn confirmed_writes(traced: &TracedHistory<'_>) -> HashSet<usize> {
    let mut confirmed = HashSet::new();
    for (index, node) in traced.nodes.iter().enumerate() {
        match node.role {
            Role::Read(ReadSource::Write(writer)) => {
                confirmed.insert(writer);
            }
            Role::Put | Role::Delete => {
                let is_acknowledged = traced
                    .operation(index)
                    .is_some_and(|o| matches!(o.outcome, Outcome::Acknowledged { .. }));
                if is_acknowledged {
                    confirmed.insert(index);
                }
            }
            Role::Read(_) => {}
        }
    }
    confirmed
}

/// The final value of one key at one replica.
struct FinalCell<'a, 'h> {
    traced: &'a TracedHistory<'h>,
    order: &'a CausalOrder,
    conflicts: &'a ConflictOrder,
    confirmed: &'a HashSet<usize>,
    key: &'a str,
    replica: &'a str,
    value: &'a Held,
}

impl FinalCell<'_, '_> {
    fn check(&self) -> Option<Violation> {
        let Some(key) = self.traced.key(self.key) else {
            let is_absent = matches!(
                self.value,
                Held::Absent(Absence::Initial | Absence::Unnamed)
            );
            return (!is_absent).then(|| self.thin_air("that key was never written"));
        };
        let writer = match self.value {
            Held::Value(value) => self.traced.put_of_value(value),
            Held::Absent(Absence::By(name)) => self.traced.write_with_identity(name),
            Held::Absent(Absence::Initial) => return self.lost_all(key),
            Held::Absent(Absence::Unnamed) => return self.lost_unless_deleted(key),
        };
        let is_value = matches!(self.value, Held::Value(_));
        match writer {
            None if !is_value && self.has_anonymous_delete(key) => None,
            None => Some(self.thin_air("no operation wrote that")),
            Some(w) if self.traced.nodes[w].key != key => {
                Some(self.thin_air("that was written to another key"))
            }
            Some(w) if (self.traced.nodes[w].role == Role::Put) != is_value => {
                Some(self.thin_air("that identity belongs to a different kind of write"))
            }
            Some(w) => self.overwritten(key, self.order.rank[w]),
        }
    }

    /// True if the key has a DELETE whose write ID is unknown. Such a DELETE may have written the
    /// key's final tombstone.
    fn has_anonymous_delete(&self, key: usize) -> bool {
        let mut nodes = self.traced.nodes.iter().enumerate();
        nodes.any(|(index, node)| node.key == key && self.traced.is_anonymous_delete(index))
    }

    /// Returns the ranks (topological positions) of the key's writes that took effect and that the
    /// store was not allowed to lose.
    fn required_writes(&self, key: usize) -> FixedBitSet {
        let is_confirmed = |rank| self.confirmed.contains(&self.order.node[rank]);
        let mut writes = filtered(&self.order.writes[key], is_confirmed);
        remove_forgiven(self.traced, self.order, &mut writes);
        writes
    }

    fn overwritten(&self, key: usize, final_write: usize) -> Option<Violation> {
        let mut causally = self.required_writes(key);
        causally.intersect_with(&self.order.future[final_write]);
        if let Some(by) = causally.maximum() {
            let path = self.order.path(final_write, by, false);
            let trace = render::chain(self.traced, self.order, &path);
            return Some(self.lost(by, &path, "which comes after it", &trace));
        }
        let mut seen_to_win = self.required_writes(key);
        seen_to_win.intersect_with(&self.conflicts.later_writes(self.order, final_write, key));
        let by = seen_to_win.maximum()?;
        let lines = [final_write, by].map(|rank| ("", self.traced.describe(self.order.node[rank])));
        Some(self.lost(
            by,
            &[final_write, by],
            "which reads saw win over it",
            &render::lines(&lines),
        ))
    }

    fn lost_all(&self, key: usize) -> Option<Violation> {
        let by = self.required_writes(key).maximum()?;
        let trace = render::chain(self.traced, self.order, &[by]);
        Some(self.lost(by, &[by], "which was acknowledged or read", &trace))
    }

    /// Checks a key that is absent in a replica's final state, when no delete is named as the
    /// cause. Returns a violation if the store has lost a required write: a write that took effect
    /// and that the store had to keep.
    ///
    /// The absence is valid if the key has no required write, or if the key has a delete that no
    /// required write causally follows. That delete need not have been acknowledged.
    fn lost_unless_deleted(&self, key: usize) -> Option<Violation> {
        let required = self.required_writes(key);
        let mut deletes = self.order.deletes[key].ones();
        if deletes.any(|rank| self.order.future[rank].is_disjoint(&required)) {
            return None;
        }
        self.lost_all(key)
    }

    fn lost(&self, by: usize, ranks: &[usize], reason: &str, trace: &str) -> Violation {
        let lost = render::version(self.traced, self.order.node[by]);
        let message = format!(
            "in the end, {} held {} for {}, not {lost}, {reason}{trace}",
            self.replica, self.value, self.key
        );
        violation(
            Kind::LostWrite,
            self.traced.ids(&self.order.nodes(ranks)),
            message,
        )
    }

    fn thin_air(&self, why: &str) -> Violation {
        let message = format!(
            "in the end, {} held {} for {}: {why}",
            self.replica, self.value, self.key
        );
        violation(Kind::ThinAirFinal, Vec::new(), message)
    }
}

fn violation(
    kind: Kind,
    operations: Vec<super::history::OperationId>,
    explanation: String,
) -> Violation {
    Violation {
        kind,
        guarantee: None,
        operations,
        explanation,
    }
}
