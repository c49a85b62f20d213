//! Keeping changes of the stakes from halting a ledger together.
//!
//! Only members know which validators run, so a member checks a change just before it submits it.
//! Two changes could each pass that check against the same validators. So in the second edition, a
//! block [refuses](crate::Refused::Changing) a change that comes soon after another, free of
//! charge, and its member checks it again.
//!
//! The pause is three seconds. So two changes can't halt the ledger together, unless one takes
//! longer than that from its member's check to its block.

use std::time::Duration;

use aether_consensus::{Group, ReadRows, State, SubmitError, View};
use aether_ledger_client::Transaction;
use aether_light::{Validator, Validators};

use super::{Application, Ledger};
use crate::{
    host::{Caller, Host},
    staking,
};

/// The key of the row with the time of the last change.
const CHANGED: &[u8] = b"V";
/// For how long after a change the next one waits, in milliseconds. It is far above the time from
/// a member's check to the block.
const SETTLING: u64 = 3000;
/// The pause before a change that had to wait is checked again.
pub(crate) const RETRY: Duration = Duration::from_secs(1);

pub(super) fn note_change(state: &mut State<'_>, now: u64) {
    state.put(CHANGED, now.to_be_bytes().to_vec());
}

pub(super) fn is_settling(rows: &dyn ReadRows, now: u64) -> bool {
    let changed = rows.get(CHANGED).and_then(|row| row.try_into().ok()).map(u64::from_be_bytes);
    changed.is_some_and(|changed| now < changed.saturating_add(SETTLING))
}

/// Checks that a quorum would be running after a transaction, and after all changes before it.
pub(crate) async fn check_quorum<A: Application>(
    group: &Group<Ledger<A>>,
    transaction: &Transaction,
) -> Result<(), SubmitError> {
    let asked = transaction.clone();
    let next = group.query_local(move |ledger, view| ledger.validators_after(view, &asked));
    let Some(next) = next.await? else { return Ok(()) };
    let absent = group.health_by_links().await?.absent;
    let is_up = |validator: &&Validator| !absent.contains(&validator.key);
    let up: u64 = next.iter().filter(is_up).map(|validator| validator.stake).sum();
    if up >= next.quorum() {
        return Ok(());
    }
    let reason = format!(
        "this change would halt the ledger: the validators connected to this node would have a \
         stake of {up}, but a quorum needs {}; start the others first, or expel them",
        next.quorum()
    );
    Err(SubmitError::Refused { reason })
}

impl<A: Application> Ledger<A> {
    /// Tries a call. Returns the validators after it, if it succeeds and changes them.
    fn validators_after(&self, view: &View<'_>, transaction: &Transaction) -> Option<Validators> {
        let rules = self.next_rules(view);
        let call = self.decode_call(transaction, rules.version).ok()?;
        let caller = Caller { sender: transaction.sender(), id: transaction.id(&self.chain) };
        self.read(view, |rows| {
            let mut host = Host::new(rows, self.dry_run(rules), caller, self.next_block(view));
            self.run_call(call, &mut host).ok()?;
            staking::elect(&host).filter(|next| staking::elect(rows).as_ref() != Some(next))
        })
    }
}
