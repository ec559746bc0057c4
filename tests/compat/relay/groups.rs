//! The messages of transactions and scripts.

use causet::core::id::timestamp::Timestamp;
use causet::core::metadata::{GroupRole, Metadata};
use causet::core::wire::link::Frame;
use causet::core::wire::relay::{Callback, Chunk, RelayFrame, RelayedHistory};

use crate::variants::every_variant_before;
use crate::{fixture, samples};

#[test]
fn the_frames_of_groups_keep_their_bytes() {
    let callback = RelayFrame::Callback(
        7,
        Chunk {
            id: 1,
            offset: 2,
            rest: 3,
            bytes: "x".into(),
        },
    );
    fixture::assert_call(
        "group-frames",
        &[vec![
            Frame::SpanMarks(vec![true, false]),
            Frame::Relay(callback),
        ]],
    );
}

#[test]
fn the_callbacks_of_groups_keep_their_bytes() {
    let callbacks = every_variant_before(
        [
            Callback::Claim {
                script: [9; 20],
                keys: vec![samples::key()],
                may_restart: true,
            },
            Callback::CountSubscribers("news".into()),
            Callback::Publish(
                RelayedHistory::default(),
                vec![("news".into(), "text".into())],
            ),
        ],
        &["CheckKill"],
    );
    fixture::assert_call("callbacks", &[callbacks.collect::<Vec<_>>()]);
}

#[test]
fn the_question_for_a_kill_keeps_its_bytes() {
    fixture::assert_call("kill-callback", &[Callback::CheckKill]);
}

#[test]
fn the_roles_in_a_group_keep_their_bytes() {
    let roles = [
        GroupRole::Trial,
        GroupRole::Admitted,
        GroupRole::InSteps,
        GroupRole::InSpan,
    ];
    let histories = roles.map(|role| RelayedHistory {
        metadata: Metadata {
            as_of: Some(Timestamp::from_ms(150)),
            role,
            ..Metadata::default()
        },
        ..RelayedHistory::default()
    });
    fixture::assert_call("group-roles", &[histories]);
}
