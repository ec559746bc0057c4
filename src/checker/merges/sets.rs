//! Checks that each read of a set returns all required members, and no impossible members.

use std::collections::BTreeMap;

use fixedbitset::FixedBitSet;

use super::{Attempts, Fate, Finding, MergeKind, MergedValue, Past};

#[derive(Debug)]
struct Member {
    name: String,
    addition: Attempts,
    removal: Attempts,
    /// The writes that the session which added this member had seen. Every session that reads this
    /// member must see those writes too.
    causes: Past,
}

/// The additions and removals of one set. Members are numbered in the order of their additions.
#[derive(Debug, Default)]
pub(super) struct Set {
    /// The set's index in a [`Past`], the record of what one session has seen.
    slot: usize,
    members: Vec<Member>,
    numbers: BTreeMap<String, usize>,
}

impl Set {
    pub(super) fn new(slot: usize) -> Self {
        Self {
            slot,
            ..Self::default()
        }
    }

    pub(super) fn start_add(&mut self, name: &str, past: &mut Past) {
        let number = self.members.len();
        past.set(self.slot).added.grow_and_insert(number);
        self.numbers.insert(name.to_owned(), number);
        self.members.push(Member {
            name: name.to_owned(),
            addition: Attempts {
                unrefused: 1,
                is_certain: false,
            },
            removal: Attempts::default(),
            causes: past.clone(),
        });
    }

    pub(super) fn start_remove(&mut self, name: &str, past: &mut Past) {
        if let Some(&number) = self.numbers.get(name) {
            self.members[number].removal.unrefused += 1;
            past.set(self.slot).removed.grow_and_insert(number);
        }
    }

    pub(super) fn settle_add(&mut self, name: &str, fate: Fate) {
        if let Some(&number) = self.numbers.get(name) {
            self.members[number].addition.settle(fate);
        }
    }

    pub(super) fn settle_remove(&mut self, name: &str, fate: Fate) {
        if let Some(&number) = self.numbers.get(name) {
            self.members[number].removal.settle(fate);
        }
    }

    pub(super) fn check_read(&mut self, value: &MergedValue, past: &mut Past) -> Vec<Finding> {
        let shown = match self.possible_members(value) {
            Ok(shown) => shown,
            Err(finding) => return vec![finding],
        };
        for number in shown.ones() {
            self.members[number].addition.is_certain = true;
            if !past.set(self.slot).added.contains(number) {
                past.join(&self.members[number].causes);
            }
        }
        let seen = past.set(self.slot);
        let mut findings = Vec::new();
        for number in shown.intersection(&seen.removed) {
            let name = &self.members[number].name;
            let text = format!("returned {name} to a session that has seen its removal");
            findings.push((MergeKind::StaleRead, text));
        }
        let expected = seen.added.difference(&seen.removed);
        let missing: Vec<usize> = expected.filter(|it| !shown.contains(*it)).collect();
        for number in missing {
            let Member { name, removal, .. } = &mut self.members[number];
            if removal.is_possible() {
                removal.is_certain = true;
                seen.removed.grow_and_insert(number);
            } else {
                let text = format!("lacked {name} for a session that has seen its addition");
                findings.push((MergeKind::StaleRead, text));
            }
        }
        findings
    }

    pub(super) fn check_final(&self, value: &MergedValue) -> Vec<Finding> {
        let shown = match self.possible_members(value) {
            Ok(shown) => shown,
            Err(finding) => return vec![finding],
        };
        let check = |(number, member): (usize, &Member)| {
            let name = &member.name;
            if shown.contains(number) {
                member.removal.is_certain.then(|| {
                    let text = format!("ends with {name}, whose removal was acknowledged or read");
                    (MergeKind::ReturnedMember, text)
                })
            } else {
                (member.addition.is_certain && !member.removal.is_possible()).then(|| {
                    let text = format!("ends without {name}, which was added and never removed");
                    (MergeKind::LostMember, text)
                })
            }
        };
        self.members.iter().enumerate().filter_map(check).collect()
    }

    /// Returns the indexes of the members in `value`. Fails if `value` is not a sorted set, or has
    /// a member that no request can have added.
    fn possible_members(&self, value: &MergedValue) -> Result<FixedBitSet, Finding> {
        let names: &[String] = match value {
            MergedValue::Absent => &[],
            MergedValue::Members(names) if names.is_sorted_by(|a, b| a < b) => names,
            _ => {
                let text = format!("has {value}, and no sorted set of distinct members");
                return Err((MergeKind::ThinAir, text));
            }
        };
        let number_of = |name: &String| match self.numbers.get(name) {
            Some(&number) if self.members[number].addition.is_possible() => Ok(number),
            _ => Err((
                MergeKind::ThinAir,
                format!("has {name}, which nobody added"),
            )),
        };
        names.iter().map(number_of).collect()
    }
}
