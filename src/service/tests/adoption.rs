//! Tests of tokens that a node accepts for the home of its site.

use super::*;
use crate::core::id::timestamp::Timestamp;
use crate::core::testing::write_id;
use crate::core::wire::forward::{Part, PartKind};
use crate::service::{NodeSession, SharedMetadata};

#[actix_rt::test]
async fn a_token_is_not_adopted_while_the_home_takes_its_write_for_lost() {
    let node = Fixture::new();
    let write = write_id(5, 1);
    let mut token = Metadata::default();
    std::sync::Arc::make_mut(&mut token.deps)
        .clock
        .raise(write.writer, write.timestamp);
    node.peers_will([Ok(ForwardResponse::Part(Box::new(Part {
        kind: PartKind::Changes,
        entries: Vec::new(),
        now: write.timestamp,
        metadata: Metadata::default(),
        lost: LossReport {
            writes: [(write.writer, (Timestamp::ZERO, write.timestamp))].into(),
            base: None,
        },
    })))]);
    let client = NodeSession::new(node.router.clone(), SharedMetadata::default());
    let home = write_id(3, 1).writer.member.address();
    assert_eq!(
        client
            .adopt_for(Some(home), token, 0, write.timestamp)
            .await,
        Ok(false)
    );
    assert_eq!(client.metadata(), Metadata::default());
    let asked = node.peers.calls.take().into_iter().map(|it| it.0);
    assert_eq!(asked.collect::<Vec<_>>(), [home]);
}
