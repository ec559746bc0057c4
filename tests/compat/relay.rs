//! The frames between the Redis ports of release 0.7.0, of which a node reads only the region.

use causet::core::membership::regions::RegionReport;
use causet::core::wire::PREVIOUS_PROTOCOL;
use causet::core::wire::link::{Frame, FrameDecoder};

use crate::fixture;

/// The first byte of a relay frame.
const RELAY: u8 = 12;

/// The fixtures that hold a list of frames, and the length of each frame. The lists have no lengths
/// of their own, and this build does not know the shapes.
const LISTS: [(&str, &[usize]); 4] = [
    ("relay-frames", &[22, 22, 22, 22, 22, 9, 4, 9, 3, 3]),
    ("detour-frames", &[39, 39, 39, 42, 39, 10, 5]),
    ("queue-frames", &[16, 16, 19, 12, 4, 2, 4]),
    ("group-frames", &[4, 8]),
];

fn split(name: &str, lengths: &[usize]) -> Vec<Vec<u8>> {
    let message = fixture::messages(name).remove(0);
    let [_version, count, list @ ..] = &message[..] else {
        panic!("{name}.hex is empty");
    };
    assert_eq!(usize::from(*count), lengths.len(), "{name}.hex");
    let mut rest = list;
    let frames = lengths
        .iter()
        .map(|it| rest.split_off(..*it).unwrap().to_vec());
    let frames = frames.collect();
    assert!(rest.is_empty(), "{name}.hex");
    frames
}

#[test]
fn each_relay_frame_is_skipped_except_for_the_region_in_a_report() {
    let listed = LISTS
        .iter()
        .flat_map(|(name, lengths)| split(name, lengths));
    let stand_ins = fixture::messages("stand-ins").remove(0).split_off(1);
    let queues = fixture::messages("queues").into_iter();
    let queues = queues.map(|it| [&[RELAY], &it[1..]].concat());

    let mut decoder = FrameDecoder::new(PREVIOUS_PROTOCOL);
    for frame in listed.chain([stand_ins]).chain(queues) {
        decoder.extend(&u32::try_from(frame.len()).unwrap().to_be_bytes());
        decoder.extend(&frame);
    }
    let mut goodbye = Vec::new();
    Frame::Goodbye.encode(&mut goodbye);
    decoder.extend(&goodbye);

    let east = Frame::Regions(RegionReport::of("east".parse().unwrap()).into());
    let mut expected = vec![east; 5];
    expected.extend([Frame::SpanMarks(vec![true, false]), Frame::Goodbye]);
    let frames: Vec<_> = std::iter::from_fn(|| decoder.next_frame().unwrap()).collect();
    assert_eq!(frames, expected);
}
