//! The causal metadata of a group of clients, and the answers from which it stems.

use causet::core::metadata::Metadata;

use crate::plan::{CLIENTS, MetadataSource};

/// A client's causal metadata, and the indexes of the answers that supplied it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Session {
    pub(crate) metadata: Metadata,
    pub(crate) parents: Vec<usize>,
}

impl Session {
    pub(crate) fn merge(&mut self, other: &Self) {
        self.metadata.merge(&other.metadata);
        self.parents.extend(&other.parents);
        self.parents.sort_unstable();
        self.parents.dedup();
    }
}

#[derive(Debug, Default)]
pub(crate) struct Sessions {
    /// The latest session of each client.
    newest: [Session; CLIENTS],
    /// The session after each response so far.
    issued: Vec<Session>,
}

impl Sessions {
    /// Returns the session in which a client sends its next request.
    pub(crate) fn select(&self, client: usize, source: MetadataSource) -> Session {
        let mut own = self.newest[client].clone();
        match source {
            MetadataSource::Own => own,
            MetadataSource::Fresh => Session::default(),
            MetadataSource::Borrowed(other) => self.newest[other].clone(),
            MetadataSource::Merged(other) => {
                own.merge(&self.newest[other]);
                own
            }
            MetadataSource::Replayed(n) => {
                let index = n.checked_rem(self.issued.len());
                index.map_or_else(Session::default, |index| self.issued[index].clone())
            }
        }
    }

    /// Records a client's session after a response.
    pub(crate) fn advance(&mut self, client: usize, session: Session) {
        self.issued.push(session.clone());
        self.newest[client] = session;
    }

    /// Returns the metadata of every response so far.
    pub(crate) fn issued(&self) -> impl Iterator<Item = &Metadata> {
        self.issued.iter().map(|session| &session.metadata)
    }
}
