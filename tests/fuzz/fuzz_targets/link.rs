//! Checks that a link accepts or rejects any bytes without a panic: as a hello, and as frames.
//!
//! The first byte of the input sets the size of the pieces in which the rest arrives. The size must
//! make no difference, and encoding and decoding again must not change a frame.

#![no_main]

use std::sync::Arc;

use causet::core::id::writer::{Generation, Member};
use causet::core::link::outbox::OutboxLimits;
use causet::core::link::session::{LinkEffect, LinkSession, Reception};
use causet::core::link::{Link, LinkRules};
use causet::core::membership::cluster::ClusterState;
use causet::core::sharding::map::ShardMap;
use causet::core::wire::envelope::EnvelopeIdentity;
use causet::core::wire::link::{ClusterTable, Frame, FrameDecoder, Hello};
use causet_fuzz::harness::address;
use libfuzzer_sys::fuzz_target;

const RULES: LinkRules = LinkRules {
    break_ms: 500,
    outage_long_ms: 1_000,
    settle_ms: 2_500,
    settle_at_most_ms: 5_000,
};

const LIMITS: OutboxLimits = OutboxLimits {
    writes: 3,
    bytes: 1_024,
    batch_writes: 2,
    batch_bytes: 512,
};

fn check_hello(bytes: &[u8]) {
    let _ = bytes.first_chunk().map(Hello::fields_length);
    if let Ok(hello) = Hello::decode(bytes) {
        let own = EnvelopeIdentity::new(Some("prod"), address(0));
        let _ = hello.check_request(&own);
        let _ = hello.check_answer(&Hello::new(&own, hello.generation, address(1)));
    }
}

fn check_frames(bytes: &[u8]) {
    let mut decoder = FrameDecoder::default();
    decoder.extend(bytes);
    while let Ok(Some(frame)) = decoder.next_frame() {
        let mut encoded = Vec::new();
        let mut again = FrameDecoder::default();
        frame.encode(&mut encoded);
        again.extend(&encoded);
        assert_eq!(again.next_frame(), Ok(Some(frame)));
    }
}

/// Returns the effects of `bytes` on a session with node 1, and whether the session accepted them.
fn run_session(bytes: &[u8], piece: usize) -> (Vec<LinkEffect>, bool) {
    let peer = Member::new(address(1));
    let generation = Generation::new(1_000, 0);
    let cluster = ClusterState::new(peer, generation, &[], ShardMap::unsharded());
    let own_table = &ClusterTable::new(Arc::new(cluster));
    let reception = Reception {
        own_table,
        refusal: None,
        now_us: 1_000,
    };
    let mut session = LinkSession::new(peer, causet::core::wire::PROTOCOL, LIMITS, false);
    let mut link = Link::new(RULES, 0);
    link.record_connection(generation, 0, 0);
    // A table comes first, so that the input can start with a heartbeat.
    let mut table = Vec::new();
    Frame::Table(own_table.bytes().clone()).encode(&mut table);
    let mut pieces = [&table[..]].into_iter().chain(bytes.chunks(piece));
    let is_accepted = pieces.all(|it| session.receive(it, &mut link, reception).is_ok());
    let _ = link.status(1);
    (
        std::iter::from_fn(|| session.next_effect()).collect(),
        is_accepted,
    )
}

fuzz_target!(|input: &[u8]| {
    let Some((piece, bytes)) = input.split_first() else {
        return;
    };
    check_hello(bytes);
    check_frames(bytes);
    assert_eq!(
        run_session(bytes, usize::from(*piece) + 1),
        run_session(bytes, usize::MAX)
    );
});
