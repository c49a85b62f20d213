//! The senders whose clients may still reuse a `pending` nonce that they have asked for.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use alloy_primitives::Address;
use tokio::time::Instant;

/// A little longer than ethers reuses an answer.
pub(crate) const HOLD: Duration = Duration::from_millis(260);
/// The maximum number of holds. Other nodes may start half of them.
const MAX_HOLDS: usize = 16_384;

#[derive(Debug, Default)]
pub(crate) struct Holds(Mutex<Table>);

#[derive(Debug, Default)]
struct Table {
    until: BTreeMap<Address, Instant>,
    next_sweep: Option<Instant>,
}

impl Holds {
    pub(super) fn start(&self, sender: Address, now: Instant, is_own: bool) {
        let mut table = self.0.lock().expect("no panic holds the lock");
        if table.next_sweep <= Some(now) {
            table.until.retain(|_, until| *until > now);
            table.next_sweep = Some(now + HOLD);
        }
        if table.until.len() < if is_own { MAX_HOLDS } else { MAX_HOLDS / 2 } {
            table.until.insert(sender, now + HOLD);
        }
    }

    /// Returns the end of a sender's latest hold, which may be past.
    pub(crate) fn until(&self, sender: &Address) -> Option<Instant> {
        self.0.lock().expect("no panic holds the lock").until.get(sender).copied()
    }
}
