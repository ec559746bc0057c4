//! Memory outside the Lua state that counts against a script's allowance.

use std::ops::Range;

use mlua::{Lua, Result};

use super::host::Host;
use super::memory::Need;

const STEPS_PER_TABLE: usize = 16;

/// Counts bytes against a script's memory allowance until this guard is dropped.
pub(super) struct Charge<'a> {
    host: &'a Host,
    lua: &'a Lua,
    bytes: usize,
}

impl<'a> Charge<'a> {
    pub(super) fn new(host: &'a Host, lua: &'a Lua) -> Self {
        Self {
            host,
            lua,
            bytes: 0,
        }
    }

    pub(super) fn add(&mut self, bytes: usize) -> Result<()> {
        self.host.provide(self.lua, Need::Room(bytes))?;
        self.host.memory.hold(self.lua, bytes);
        self.bytes += bytes;
        Ok(())
    }

    /// Consumes the charge without releasing its bytes, and returns the number of bytes. The bytes
    /// count against the script's memory until the caller releases them.
    pub(super) fn detach(mut self) -> usize {
        std::mem::take(&mut self.bytes)
    }
}

impl Drop for Charge<'_> {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.host.memory.release(self.lua, self.bytes);
        }
    }
}

/// An output buffer whose size depends on a script. Writing fails once the script reaches its
/// memory or time limit.
pub(super) struct Buffer<'a> {
    bytes: Vec<u8>,
    charge: Charge<'a>,
}

impl<'a> Buffer<'a> {
    pub(super) fn new(host: &'a Host, lua: &'a Lua) -> Self {
        Self {
            bytes: Vec::new(),
            charge: Charge::new(host, lua),
        }
    }

    /// Counts one step of work towards the script's limits, for work that produces no output.
    pub(super) fn tick(&self) -> Result<()> {
        self.charge.host.spend(self.charge.lua, 1)
    }

    /// Counts the traversal of a table towards the script's limits. A traversal costs several
    /// steps, because a table may have many empty slots.
    pub(super) fn tick_table(&self) -> Result<()> {
        self.charge.host.spend(self.charge.lua, STEPS_PER_TABLE)
    }

    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<()> {
        self.tick()?;
        let spare = self.bytes.capacity() - self.bytes.len();
        if bytes.len() > spare {
            let additional = bytes.len() + self.growth(bytes.len());
            self.charge.add(additional - spare)?;
            self.bytes.reserve_exact(additional);
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    /// Returns the spare capacity to add beyond `needed` bytes. The result is smaller near the
    /// script's memory limit, so that unused capacity does not make the script exceed that limit.
    fn growth(&self, needed: usize) -> usize {
        let Charge { host, lua, .. } = self.charge;
        let usual = self.bytes.len() / 4 + 64;
        if host.memory.try_provide(lua, Need::Room(needed + usual)) {
            return usual;
        }
        let spare = host.memory.spare(lua).saturating_sub(needed);
        (spare / 2).max(self.bytes.len() / 256).min(usual)
    }

    pub(super) fn new_charge(&self) -> Charge<'a> {
        Charge::new(self.charge.host, self.charge.lua)
    }

    /// Sorts the last items of the output in place. `items` are the byte ranges of those items, and
    /// adjacent items have one `separator` between them.
    pub(super) fn sort_last(&mut self, mut items: Vec<Range<usize>>, separator: u8) -> Result<()> {
        let [Range { start, .. }, _, ..] = items[..] else {
            return Ok(());
        };
        let length = self.bytes.len() - start;
        let mut charge = self.new_charge();
        charge.add(length)?;
        self.charge.host.spend(self.charge.lua, length)?;
        items.sort_unstable_by_key(|it| &self.bytes[it.clone()]);
        let mut sorted = Vec::with_capacity(length + 1);
        for item in items {
            sorted.extend_from_slice(&self.bytes[item]);
            sorted.push(separator);
        }
        self.bytes[start..].copy_from_slice(&sorted[..length]);
        Ok(())
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(super) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }
}
