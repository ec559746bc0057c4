//! The checker's input: the operations that clients recorded, and the replicas' final values.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Identifies an operation within its history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OperationId(pub u64);

impl fmt::Display for OperationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}", self.0)
    }
}

/// The request of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Writes a value. No other PUT in the history may write the same value, unless that other PUT
    /// was refused.
    Put {
        /// The value's text.
        value: String,
    },
    /// Deletes the key. The checker treats this as writing a special value, "absent".
    Delete,
    /// Reads the key.
    Get,
}

/// The reported reason for a key's absence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Absence {
    /// The replica knew of no write of the key.
    Initial,
    /// The delete with this write ID removed the key.
    By(String),
    /// The response gives no reason. The key may have been deleted, or never written.
    /// [`check`](super::check) describes how the checker infers the reason. A DELETE with this
    /// response may or may not have written a tombstone.
    Unnamed,
}

/// The response to an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The PUT or DELETE took effect.
    Acknowledged {
        /// The write's unique ID; `None` if the response does not reveal it.
        identity: Option<String>,
    },
    /// The GET read this value.
    Found {
        /// The value's text, as in the [`Action::Put`] that wrote it.
        value: String,
    },
    /// The GET or DELETE found no value. The checker treats such a DELETE as a read. If the reason
    /// is [`Absence::Unnamed`], the DELETE may also have written a tombstone: a concurrent DELETE
    /// may have removed the value just before this DELETE was applied.
    Absent(Absence),
    /// The request was refused (503). It had no effect and is not part of the causal order.
    Refused,
    /// No response arrived, so the operation may or may not have taken effect.
    Unknown,
}

impl Outcome {
    /// True if the response carried metadata that later requests can use.
    pub fn gives_metadata(&self) -> bool {
        !matches!(self, Self::Refused | Self::Unknown)
    }
}

/// One client request and its outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// The operation's ID, which is unique within the history.
    pub id: OperationId,
    /// The client's name; used only in reports.
    pub client: String,
    /// The replica that received the request; used only in reports.
    pub replica: String,
    /// When the request was sent, in milliseconds; used only in reports.
    pub start_ms: u64,
    /// When the response arrived, in milliseconds, or `None` if it never did; used only in reports.
    pub end_ms: Option<u64>,
    /// The key that was read or written.
    pub key: String,
    /// The request.
    pub action: Action,
    /// The response.
    pub outcome: Outcome,
    /// The operations whose response metadata this request carried: none for a new session, two for
    /// a merge of sessions. Each of these operations must come earlier in [`History::operations`]
    /// and have returned metadata.
    pub parents: Vec<OperationId>,
    /// The metadata that the request carried, or empty if it was not recorded; used only in
    /// reports.
    pub metadata: String,
}

impl Operation {
    /// Creates an operation with no parents, client, replica or times.
    pub fn new(id: u64, key: &str, action: Action, outcome: Outcome) -> Self {
        Self {
            id: OperationId(id),
            client: String::new(),
            replica: String::new(),
            start_ms: 0,
            end_ms: None,
            key: key.to_owned(),
            action,
            outcome,
            parents: Vec::new(),
            metadata: String::new(),
        }
    }

    /// Sets the IDs of the operation's parents: the operations whose response metadata this
    /// operation's request carried.
    #[must_use]
    pub fn after(mut self, parents: &[u64]) -> Self {
        self.parents = parents.iter().copied().map(OperationId).collect();
        self
    }

    /// True if the operation is a PUT or DELETE that was acknowledged or got no response.
    pub(super) fn may_write(&self) -> bool {
        match self.action {
            Action::Get => false,
            Action::Put { .. } | Action::Delete => {
                matches!(
                    self.outcome,
                    Outcome::Acknowledged { .. } | Outcome::Unknown
                )
            }
        }
    }
}

/// Prints one line: ID, request, client, replica, times, response, and the metadata sent.
impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.id)?;
        match &self.action {
            Action::Put { value } => write!(f, "PUT {}={value}", self.key)?,
            Action::Delete => write!(f, "DELETE {}", self.key)?,
            Action::Get => write!(f, "GET {}", self.key)?,
        }
        if !self.client.is_empty() || !self.replica.is_empty() {
            write!(f, " by {} at {}", self.client, self.replica)?;
        }
        match self.end_ms {
            Some(end) => write!(f, " [{}–{end} ms]", self.start_ms)?,
            None => write!(f, " [{} ms –]", self.start_ms)?,
        }
        match &self.outcome {
            Outcome::Acknowledged {
                identity: Some(name),
            } => write!(f, " → acknowledged as {name}")?,
            Outcome::Acknowledged { identity: None } => write!(f, " → acknowledged")?,
            Outcome::Found { value } => write!(f, " → {value}")?,
            Outcome::Absent(Absence::Initial) => write!(f, " → absent, never written")?,
            Outcome::Absent(Absence::By(name)) => write!(f, " → absent, deleted by {name}")?,
            Outcome::Absent(Absence::Unnamed) => write!(f, " → absent")?,
            Outcome::Refused => write!(f, " → refused")?,
            Outcome::Unknown => write!(f, " → no response")?,
        }
        if !self.metadata.is_empty() {
            write!(f, ", sent {}", self.metadata)?;
        }
        Ok(())
    }
}

/// A group of reads that one response returned together. Each read must reflect the causal past of
/// every write that the group returned.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Snapshot {
    /// The IDs of the reads. Each must have got a response, and they must be consecutive in
    /// [`History::operations`].
    pub reads: Vec<OperationId>,
}

/// The state of one key at one replica after all activity has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Held {
    /// The key has this value.
    Value(String),
    /// The key is absent.
    Absent(Absence),
}

impl fmt::Display for Held {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Value(value) => f.write_str(value),
            Self::Absent(Absence::Initial) => f.write_str("nothing, never written"),
            Self::Absent(Absence::By(name)) => write!(f, "nothing, deleted by {name}"),
            Self::Absent(Absence::Unnamed) => f.write_str("nothing"),
        }
    }
}

/// The contents of one replica after all activity has ended.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FinalState {
    /// The replica's name, for reports.
    pub replica: String,
    /// The final value of each key. A key that is not listed counts as [`Absence::Unnamed`].
    pub held: BTreeMap<String, Held>,
}

/// The record of one test run.
///
/// The history must contain every write to the keys that appear in it. Otherwise a read of an
/// unrecorded write is reported as returning a value that was never written.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct History {
    /// The operations. If a request carried the metadata from another operation's response, that
    /// other operation must come first. Sorting by start time or by end time satisfies this rule.
    pub operations: Vec<Operation>,
    /// The replicas' final contents. If empty, the final state is not checked.
    pub final_states: Vec<FinalState>,
    /// The writes that the store was allowed to lose, for example because every replica that had
    /// those writes lost its memory. The checker reports no violation if a read or a final state
    /// lacks these writes.
    pub forgiven: BTreeSet<OperationId>,
}
