//! Pins the bytes that peer protocol 13 adds.

use causet::core::compat;
use causet::core::id::timestamp::Timestamp;
use causet::core::wire::ForwardResponse;
use causet::core::wire::forward::OwnerError;
use causet::core::wire::relay::{Callback, DELAYED};
use causet::core::write::Dependencies;

use crate::fixture::Fixtures;

const FIXTURES: Fixtures = Fixtures { version: 13 };

#[test]
fn the_refusals_in_a_long_span_keep_their_bytes_and_reach_no_earlier_release() {
    let missing = Dependencies {
        base: Timestamp::from_ms(7),
        ..Dependencies::default()
    };
    let refusals =
        [None, Some(missing.clone())].map(|it| ForwardResponse::Failed(OwnerError::LongSpan(it)));
    FIXTURES.assert_call("long-spans", &refusals);
    assert_eq!(
        refusals.clone().map(|it| compat::response_in(13, it)),
        refusals
    );

    let unmet = OwnerError::UnmetDependencies {
        missing,
        on_their_way: false,
    };
    assert_eq!(
        refusals.map(|it| compat::response_in(12, it)),
        [OwnerError::Overloaded, unmet].map(ForwardResponse::Failed)
    );
    assert_eq!(DELAYED, "DELAYED");
}

#[test]
fn the_question_for_a_kill_keeps_its_bytes() {
    FIXTURES.assert_call("callbacks", &[Callback::CheckKill]);
}
