//! Serializes a map whose keys are members, and writes each key as a full address with its host
//! name. The receiver needs the host names to contact members that it does not know yet.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::core::collect::CollectTree;
use crate::core::id::Address;
use crate::core::id::writer::Member;

pub(super) fn serialize<T: Serialize, S: Serializer>(
    members: &BTreeMap<Member, T>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let members = members.iter();
    serializer.collect_map(members.map(|(member, value)| (member.address(), value)))
}

pub(super) fn deserialize<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<Member, T>, D::Error> {
    let members = BTreeMap::<Address, T>::deserialize(deserializer)?;
    let members = members.into_iter();
    Ok(members
        .map(|(address, value)| (Member::new(address), value))
        .collect_map())
}
