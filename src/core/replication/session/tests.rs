use super::*;
use crate::core::causality::buffer::PushedWrite;
use crate::core::id::timestamp::Timestamp;
use crate::core::membership::cluster::ClusterState;
use crate::core::replication::link::LinkRules;
use crate::core::sharding::map::ShardMap;
use crate::core::testing::{batch, bootstrapped, heartbeat, member, write_after, write_id, writer};
use crate::core::wire::PushResponse;

const LIMITS: OutboxLimits = OutboxLimits {
    writes: 10_000,
    bytes: 64 << 20,
    batch_writes: 1,
    batch_bytes: 1 << 20,
};

/// One end of a link between members 1 and 2.
struct End {
    session: LinkSession,
    link: Link,
    heartbeat: Heartbeat,
    announcement: Announcement,
}

impl End {
    fn new(own: u16) -> Self {
        let heartbeat = Heartbeat::clone(&heartbeat(&bootstrapped(own, &[3 - own]), 10));
        let rules = LinkRules {
            break_ms: 500,
            outage_long_ms: 1_000,
            settle_ms: 0,
            settle_at_most_ms: 0,
        };
        Self {
            session: LinkSession::new(member(3 - own), 8, LIMITS, false),
            link: Link::new(rules, 0),
            announcement: announce(&heartbeat),
            heartbeat,
        }
    }

    fn beat(&mut self, now_us: u64) -> Vec<u8> {
        self.session.send_heartbeat(&self.announcement, now_us);
        let bytes = self.session.output().to_vec();
        self.session.consume_output(bytes.len());
        bytes
    }

    fn receive(&mut self, bytes: &[u8], now_us: u64) -> Result<Vec<LinkEffect>, WireError> {
        let reception = Reception {
            own_table: &self.announcement.heartbeat.table,
            refusal: None,
            now_us,
        };
        self.session.receive(bytes, &mut self.link, reception)?;
        Ok(std::iter::from_fn(|| self.session.next_effect()).collect())
    }
}

fn announce(heartbeat: &Heartbeat) -> Announcement {
    let table = ClusterTable::new(heartbeat.cluster.clone());
    Announcement {
        heartbeat: Arc::new(table.encode_heartbeat(heartbeat)),
        liveness: Arc::default(),
        stride: 1,
    }
}

fn encoded(frame: &Frame) -> Vec<u8> {
    let mut bytes = Vec::new();
    frame.encode(&mut bytes);
    bytes
}

#[test]
fn the_cluster_state_and_the_report_are_sent_once_and_apply_to_later_heartbeats() {
    let (mut one, mut other) = (End::new(1), End::new(2));
    let heartbeat = LinkEffect::Heartbeat(one.heartbeat.clone());
    let first = other.receive(&one.beat(0), 0).unwrap();
    assert_eq!(
        first,
        [heartbeat.clone(), LinkEffect::Liveness(Arc::default())]
    );
    assert_eq!(other.receive(&one.beat(0), 0).unwrap(), [heartbeat]);
}

#[test]
fn an_idle_heartbeat_does_not_grow_with_the_cluster() {
    let size = |nodes: u16| {
        let (mut end, members) = (End::new(1), (1..=nodes).map(member).collect::<Vec<_>>());
        let (generation, map) = (writer(1).generation, ShardMap::unsharded());
        end.heartbeat.cluster = Arc::new(ClusterState::new(member(1), generation, &members, map));
        let uniform = members.iter().map(|it| (*it, Timestamp::from_ms(9)));
        Arc::make_mut(&mut end.heartbeat.report).watermark = uniform.collect();
        end.announcement = announce(&end.heartbeat);
        let effects = End::new(2).receive(&end.beat(0), 0).unwrap();
        assert_eq!(effects[0], LinkEffect::Heartbeat(end.heartbeat.clone()));
        end.beat(0).len()
    };
    assert_eq!(size(2), size(200));
}

#[test]
fn the_round_trip_excludes_the_time_for_which_the_peer_held_the_heartbeat() {
    let (mut one, mut other) = (End::new(1), End::new(2));
    other.receive(&one.beat(1_000), 7_000_000).unwrap();
    one.receive(&other.beat(7_200_000), 241_000).unwrap();
    assert_eq!(one.link.round_trip().median_us(), 40_000);
}

#[test]
fn a_heartbeat_that_overtakes_queued_writes_names_them_first() {
    let (mut one, mut other) = (End::new(1), End::new(2));
    for ms in 1..=2_000 {
        let pushed = PushedWrite {
            write: write_after(1, ms, &[]),
            previous_timestamp: Timestamp::from_ms(ms - 1),
        };
        one.session.outbox.push(pushed, 0).unwrap();
    }
    let effects = other.receive(&one.beat(0), 0).unwrap();
    let [
        pushes @ ..,
        LinkEffect::Delayed(Some(delayed)),
        LinkEffect::Heartbeat(_),
        _,
    ] = &effects[..]
    else {
        panic!("{:?}", &effects[effects.len() - 3..]);
    };
    let is_push = |effect: &&LinkEffect| matches!(effect, LinkEffect::Push(..));
    let delivered = pushes.iter().filter(is_push).count() as u64;
    assert_eq!(delayed.first, write_id(1, delivered + 1));
    let effects = other.receive(&one.beat(0), 0).unwrap();
    assert!(effects.contains(&LinkEffect::Delayed(None)));
}

#[test]
fn a_frame_that_violates_the_protocol_is_an_error_and_has_no_effect() {
    let heartbeat_of = |n, stride| {
        Frame::Heartbeat(HeartbeatFrame {
            sent_at_us: 0,
            echo_us: None,
            stride,
            queued: None,
            progress: End::new(n).announcement.heartbeat.progress.clone(),
        })
    };
    assert!(
        End::new(2)
            .receive(&encoded(&heartbeat_of(1, 1)), 0)
            .is_err(),
        "no table"
    );
    for frame in [
        heartbeat_of(2, 1),
        heartbeat_of(1, 0),
        heartbeat_of(1, SLOW_STRIDE + 1),
        Frame::Table("nonsense".into()),
        Frame::Push(batch(0, vec![write_after(3, 1, &[])])),
        Frame::Push(batch(1, vec![write_after(1, 1, &[])])),
        Frame::LargeWrite(ArrivingWrites {
            first: write_id(3, 1),
            previous_timestamp: Timestamp::ZERO,
        }),
        Frame::Acknowledgement(Acknowledgement {
            pushes: 1,
            writer: writer(2),
            response: PushResponse::Admitted(Timestamp::ZERO),
        }),
    ] {
        let mut end = End::new(2);
        end.receive(&End::new(1).beat(0), 0).unwrap();
        assert!(end.receive(&encoded(&frame), 0).is_err(), "{frame:?}");
        assert_eq!(end.session.next_effect(), None, "{frame:?}");
    }
}

#[test]
fn nothing_follows_a_goodbye() {
    let mut one = End::new(1);
    one.session.send_goodbye();
    assert_eq!(one.beat(0), encoded(&Frame::Goodbye));
}
