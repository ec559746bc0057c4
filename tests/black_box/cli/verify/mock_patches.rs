//! The counters and sets of the mock store.

use std::collections::{BTreeSet, HashMap};

use serde_json::{Value, json};

/// The way in which a mock store mishandles counters and sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PatchFault {
    /// Half of the patches get a 503 that leaves their outcome open, and half of those take effect.
    /// This is correct behaviour.
    OpenOutcomes,
    /// Every patch is acknowledged, but removals and half of the other patches have no effect.
    DropsPatches,
    /// An increment counts again when its ID is repeated.
    IgnoresIds,
    /// A GET shows each counter as 0.
    HidesCounts,
}

#[derive(Debug, Default)]
pub(super) struct PatchedKeys {
    patches: u64,
    counters: HashMap<String, u64>,
    ids: BTreeSet<String>,
    sets: HashMap<String, BTreeSet<String>>,
}

impl PatchedKeys {
    pub(super) fn respond(
        &mut self,
        fault: PatchFault,
        method: &str,
        key: &str,
        body: &Value,
    ) -> (u16, Value) {
        if method == "PATCH" {
            let changes = ["increment", "add", "remove"];
            if changes.iter().all(|it| body[it].is_null()) {
                return (400, json!({"error": "Patch is malformed"}));
            }
            self.patches += 1;
            let (is_applied, is_open) = match (fault, self.patches % 4) {
                (PatchFault::OpenOutcomes, turn @ (0 | 2)) => (turn == 0, true),
                (PatchFault::DropsPatches, 0 | 2) => (false, false),
                (PatchFault::DropsPatches, _) => (body["remove"].is_null(), false),
                _ => (true, false),
            };
            if is_applied {
                self.apply(fault, key, body);
            }
            if is_open {
                return (
                    503,
                    json!({"error": "Cannot forward request", "detail": ""}),
                );
            }
        }
        let value = if !key.contains("-counter") {
            json!(self.sets.entry(key.to_owned()).or_default())
        } else if fault == PatchFault::HidesCounts && method == "GET" {
            json!(0)
        } else {
            json!(self.counters.entry(key.to_owned()).or_default())
        };
        (200, json!({"value": value, "causal-metadata": 1}))
    }

    fn apply(&mut self, fault: PatchFault, key: &str, body: &Value) {
        let set = self.sets.entry(key.to_owned()).or_default();
        if let Some(member) = body["add"][0].as_str() {
            set.insert(member.to_owned());
        } else if let Some(member) = body["remove"][0].as_str() {
            set.remove(member);
        } else {
            let id = body["id"].as_str();
            let is_new = id.is_none_or(|id| self.ids.insert(id.to_owned()));
            let counts = is_new || fault == PatchFault::IgnoresIds;
            *self.counters.entry(key.to_owned()).or_default() += u64::from(counts);
        }
    }
}
