//! Compares messages with their fixtures, by the functions with which a node encodes and decodes
//! each kind of message.

use std::fmt::Debug;
use std::fs;
use std::sync::Arc;

use bytes::Bytes;
use causet::core::membership::cluster::ClusterState;
use causet::core::wire::envelope::{EnvelopeIdentity, OpenedPacket, Rejection};
use causet::core::wire::link::{ClusterTable, Frame, FrameDecoder, Hello};
use causet::core::wire::{self, Heartbeat, large_write};
use causet::core::write::Write;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::samples::address;
use crate::samples::link::{table, unsharded_table};

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures");

/// The fixtures of one version of the protocol.
#[derive(Clone, Copy)]
pub(crate) struct Fixtures {
    pub(crate) version: u8,
}

impl Fixtures {
    pub(crate) fn read(self, file: &str) -> String {
        let path = format!("{DIRECTORY}/protocol-{}/{file}", self.version);
        fs::read_to_string(&path).expect(&path)
    }

    /// Returns the messages in `NAME.hex`.
    pub(crate) fn messages(self, name: &str) -> Vec<Vec<u8>> {
        let text = self.read(&format!("{name}.hex"));
        text.lines().map(|it| hex::decode(it).unwrap()).collect()
    }

    /// Asserts that the lines of `NAME.hex` decode to `messages`, and are their encodings.
    #[track_caller]
    fn assert_pinned<M: Debug + PartialEq>(
        self,
        name: &str,
        messages: &[M],
        encode: impl Fn(&M) -> Vec<u8>,
        decode: impl Fn(&[u8]) -> M,
    ) {
        let released = self.messages(name);
        assert_eq!(released.len(), messages.len(), "messages in {name}.hex");
        let changed: Vec<usize> = (0..messages.len())
            .filter(|&index| encode(&messages[index]) != released[index])
            .collect();
        if let Some(&first) = changed.first() {
            let lines: Vec<usize> = changed.iter().map(|index| index + 1).collect();
            panic!(
                "the lines {lines:?} of {name}.hex have changed; the first is {:?}\n\
                 released: {}\n     now: {}",
                messages[first],
                hex::encode(&released[first]),
                hex::encode(encode(&messages[first])),
            );
        }
        for (bytes, message) in released.iter().zip(messages) {
            assert_eq!(decode(bytes), *message, "{name}.hex");
        }
    }

    /// Compares the requests or responses of a call with `NAME.hex`.
    #[track_caller]
    pub(crate) fn assert_call<M>(self, name: &str, messages: &[M])
    where
        M: Debug + PartialEq + Serialize + DeserializeOwned,
    {
        let encode = |message: &M| wire::encode_in(self.version, message);
        self.assert_pinned(name, messages, encode, |it| wire::decode(it).unwrap());
    }

    /// Asserts that `NAME.json` decodes to `message`, and is its encoding.
    #[track_caller]
    pub(crate) fn assert_json<M>(self, name: &str, message: &M)
    where
        M: Debug + PartialEq + Serialize + DeserializeOwned,
    {
        let text = self.read(&format!("{name}.json"));
        assert_eq!(serde_json::to_string(message).unwrap(), text);
        assert_eq!(serde_json::from_str::<M>(&text).unwrap(), *message);
    }

    /// Checks the envelope of an empty request, with each form of a cluster's name.
    pub(crate) fn assert_envelopes(self) {
        let long_name = "ü".repeat(40);
        for (file, cluster) in [
            ("envelope", Some("prod")),
            ("envelope-unnamed", None),
            ("envelope-long-name", Some(long_name.as_str())),
        ] {
            let sender = EnvelopeIdentity::new(cluster, address(2));
            let receiver = EnvelopeIdentity::new(cluster, address(3));
            let seal = |payload: &Vec<u8>| sender.seal(address(3), payload);
            let open = |bytes: &[u8]| match receiver.open(bytes) {
                Ok(OpenedPacket::Accepted(payload)) => payload.to_vec(),
                other => panic!("{other:?}"),
            };
            self.assert_pinned(file, &[vec![self.version]], seal, open);
        }
    }

    pub(crate) fn assert_rejection(self, rejection: Rejection) {
        let decode = |bytes: &[u8]| Rejection::decode(bytes).unwrap();
        self.assert_pinned("rejection", &[rejection], Rejection::encode, decode);
    }

    pub(crate) fn assert_write_responses(self, responses: &[Option<Write>]) {
        self.assert_pinned(
            "write-response",
            responses,
            |write| large_write::encode(self.version, write.as_ref(), None).concat(),
            |bytes| large_write::decode(&Bytes::copy_from_slice(bytes)).unwrap(),
        );
    }

    pub(crate) fn assert_hellos(self, hellos: &[Hello]) {
        self.assert_pinned("hello", hellos, Hello::encode, |bytes| {
            let (head, fields) = bytes.split_first_chunk().unwrap();
            assert_eq!(Hello::fields_length(head), Ok(fields.len()));
            Hello::decode(fields).unwrap()
        });
    }

    pub(crate) fn assert_frames(self, frames: &[Frame]) {
        let encode = |frame: &Frame| {
            let mut bytes = Vec::new();
            frame.encode(&mut bytes);
            bytes
        };
        self.assert_pinned("frames", frames, encode, |bytes| {
            let mut decoder = FrameDecoder::default();
            decoder.extend(bytes);
            decoder.next_frame().unwrap().unwrap()
        });
    }

    pub(crate) fn assert_tables(self, states: &[Arc<ClusterState>]) {
        let encode = |state: &Arc<ClusterState>| ClusterTable::new(state.clone()).bytes().to_vec();
        self.assert_pinned("table", states, encode, |bytes| {
            let table = ClusterTable::decode(Bytes::copy_from_slice(bytes), &unsharded_table(1));
            table.unwrap().cluster().clone()
        });
    }

    /// Checks the progress of heartbeats whose cluster state is that of [`table`].
    pub(crate) fn assert_progress(self, heartbeats: &[Heartbeat]) {
        self.assert_pinned(
            "progress",
            heartbeats,
            |heartbeat| table().encode_heartbeat(heartbeat).progress.to_vec(),
            |bytes| table().decode_heartbeat(bytes).unwrap(),
        );
    }
}
