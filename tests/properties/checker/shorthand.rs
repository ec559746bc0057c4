//! Short constructors for operations and histories.

use causet::checker::{Absence, Action, FinalState, Held, History, Operation, Outcome};

pub(crate) fn put(id: u64, key: &str, value: &str) -> Operation {
    let action = Action::Put {
        value: value.to_owned(),
    };
    Operation::new(id, key, action, acknowledged(&format!("A#{id}")))
}

pub(crate) fn delete(id: u64, key: &str) -> Operation {
    Operation::new(id, key, Action::Delete, acknowledged(&format!("A#{id}")))
}

pub(crate) fn get(id: u64, key: &str, value: &str) -> Operation {
    let value = value.to_owned();
    Operation::new(id, key, Action::Get, Outcome::Found { value })
}

pub(crate) fn absent(id: u64, key: &str, absence: Absence) -> Operation {
    Operation::new(id, key, Action::Get, Outcome::Absent(absence))
}

/// Returns a read that found `key` absent and names operation `by` as the DELETE that removed it.
pub(crate) fn deleted(id: u64, key: &str, by: u64) -> Operation {
    absent(id, key, Absence::By(format!("A#{by}")))
}

pub(crate) fn acknowledged(identity: &str) -> Outcome {
    Outcome::Acknowledged {
        identity: Some(identity.to_owned()),
    }
}

pub(crate) fn with(mut operation: Operation, outcome: Outcome) -> Operation {
    operation.outcome = outcome;
    operation
}

pub(crate) fn history(operations: &[Operation]) -> History {
    History {
        operations: operations.to_vec(),
        ..History::default()
    }
}

/// Returns a replica's final state from pairs of key and value; `None` means absent.
pub(crate) fn final_state(replica: &str, cells: &[(&str, Option<&str>)]) -> FinalState {
    let cell = |(key, value): &(&str, Option<&str>)| {
        let final_value = match value {
            Some(value) => Held::Value((*value).to_owned()),
            None => Held::Absent(Absence::Unnamed),
        };
        ((*key).to_owned(), final_value)
    };
    FinalState {
        replica: replica.to_owned(),
        held: cells.iter().map(cell).collect(),
    }
}
