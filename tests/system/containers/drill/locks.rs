//! Workers add to a balance under a lock, through the regions' balancers and without tokens.
//!
//! A lock's *epoch* is odd while a fault suspends the promise of one holder, and each epoch has its
//! own keys. In an even epoch, no command may fail, and each holder must read the last one's write.
//! Only a kill in its region suspends a site's lock, so it must hold through cuts and rolling
//! restarts. The global lock is judged from a settled cluster until the next fault.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use causet_simulator::site::{Region, Situation, Timer};

use super::faults::Epoch;
use super::redis::Resp;
use crate::support::waiting::sleep;
use crate::support::{TIMEOUT, until};

pub(super) const GLOBAL_PREFIX: &str = "global:";
const PAUSE: Duration = Duration::from_millis(30);

pub(super) struct Lock<'a> {
    prefix: &'static str,
    epoch: &'a Epoch,
    /// The number of grants in each epoch.
    grants: Mutex<BTreeMap<u64, i64>>,
}

impl<'a> Lock<'a> {
    pub(super) fn new(prefix: &'static str, epoch: &'a Epoch) -> Self {
        Self {
            prefix,
            epoch,
            grants: Mutex::default(),
        }
    }

    /// Competes for the lock until the drill ends.
    pub(super) fn work(&self, mut pool: Resp, region: Region, situation: &Situation) {
        while !situation.is_over() {
            let epoch = self.epoch.get();
            if let Err(error) = self.deposit(&mut pool, region, epoch) {
                assert!(
                    !self.epoch.is_calm_since(epoch),
                    "at {} ms in {region:?}: {error}",
                    pool.now_ms()
                );
            }
            sleep(PAUSE);
        }
    }

    fn deposit(&self, pool: &mut Resp, region: Region, epoch: u64) -> Result<(), String> {
        let lock = format!("{}lock:{epoch}", self.prefix);
        let balance = format!("balance:{lock}");
        // During a fault, a holder may fail to release the lock.
        let ttl = if epoch.is_multiple_of(2) { 900 } else { 1 };
        if pool
            .call(region, &format!("SET {lock} me NX EX {ttl}"))?
            .to_string()
            != "OK"
        {
            return Ok(());
        }
        let earlier = self.count_grant(epoch);
        let found = pool.call(region, &format!("GET {balance}"))?.number();
        pool.call(region, &format!("SET {balance} {}", earlier + 1))?;
        let released = pool.call(region, &format!("DEL {lock}"))?;
        if found.unwrap_or(0) != earlier || released.number() != Some(1) {
            return Err(format!(
                "{balance} is {found:?} after {earlier} grants, and DEL gave {released}"
            ));
        }
        Ok(())
    }

    /// Returns the number of earlier grants.
    fn count_grant(&self, epoch: u64) -> i64 {
        let mut grants = self.grants.lock().unwrap();
        let count = grants.entry(epoch).or_default();
        *count += 1;
        *count - 1
    }

    /// Waits for ten more grants, unless a fault has suspended the lock or the drill ends.
    pub(super) fn await_grants(&self, situation: &Situation) {
        let epoch = self.epoch.get();
        let count = || *self.grants.lock().unwrap().entry(epoch).or_default();
        let goal = count() + 10;
        until(
            4 * TIMEOUT,
            &format!("{}lock is granted", self.prefix),
            || count() >= goal || !self.epoch.is_calm_since(epoch) || situation.is_over(),
        );
    }

    pub(super) fn print_grants(&self) {
        println!(
            "grants of {}lock by epoch: {:?}",
            self.prefix,
            self.grants.lock().unwrap()
        );
    }
}
