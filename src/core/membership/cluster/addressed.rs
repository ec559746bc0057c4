//! Members by their addresses: whoever reads of a member has to be able to reach it, also by a host name.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::core::id::Address;
use crate::core::id::writer::Member;

pub(super) fn serialize<T: Serialize, S: Serializer>(
    members: &BTreeMap<Member, T>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let members = members.iter();
    serializer.collect_map(members.map(|(member, its)| (member.address(), its)))
}

pub(super) fn deserialize<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<Member, T>, D::Error> {
    let members = BTreeMap::<Address, T>::deserialize(deserializer)?;
    let members = members.into_iter();
    Ok(members
        .map(|(address, its)| (Member::new(address), its))
        .collect())
}
