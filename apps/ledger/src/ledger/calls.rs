//! Running the application's code. A panic in it refuses the call, and never stops a member.

use std::{
    error::Error,
    iter::successors,
    panic::{AssertUnwindSafe, catch_unwind},
};

use aether_ledger_client::Transaction;
use serde::{Deserialize, Deserializer, de::Error as _};
use serde_ignored::Path;

use super::{Application, Ledger};
use crate::{host::Host, records::CallEffects, refused::Refused};

/// The number of an error's causes that are tried.
const MAX_CAUSES: usize = 16;

/// Runs application code. Returns `None` if it panics.
pub(crate) fn guarded<T>(run: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(run)).ok()
}

/// A decoded call, and its units of work.
pub(super) struct Decoded<C> {
    /// Taken when it is executed.
    call: Option<C>,
    pub(super) units: u64,
}

impl<C> Drop for Decoded<C> {
    fn drop(&mut self) {
        guarded(|| drop(self.call.take()));
    }
}

/// A call of which the application has used every field. Its signer may rely on any of them, except
/// for a `memo`, which is a note for people.
struct Whole<C>(C);

impl<'de, C: Deserialize<'de>> Deserialize<'de> for Whole<C> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut is_whole = true;
        let call = serde_ignored::deserialize(from, |path| {
            is_whole &= matches!(path, Path::Map { key, .. } if key == "memo");
        })?;
        if is_whole { Ok(Self(call)) } else { Err(D::Error::custom("unknown field")) }
    }
}

/// Runs a call or a hook. After an error, the host must be dropped with its partial changes.
pub(super) fn run<E: Error + 'static>(
    host: &mut Host<'_>,
    code: impl FnOnce(&mut Host<'_>) -> Result<(), E>,
) -> Result<(), Refused<E>> {
    let result = guarded(|| code(host).inspect_err(|error| try_printing(error)));
    // An error or a panic after a misread row is likely its consequence.
    if let Some(key) = host.take_misread() {
        return Err(Refused::Misread { key });
    }
    result.ok_or(Refused::Failed)?.map_err(Refused::Application)?;
    if host.is_storable() { Ok(()) } else { Err(Refused::Failed) }
}

/// Prints an error in each way, so that it panics here rather than in the task that reports it.
fn try_printing(error: &(dyn Error + 'static)) {
    for cause in successors(Some(error), |&error| error.source()).take(MAX_CAUSES) {
        drop(format!("{cause} {cause:?}"));
    }
}

impl<A: Application> Ledger<A> {
    /// Returns a transaction's call under a version of the rules.
    pub(super) fn decode_call(
        &self,
        transaction: &Transaction,
        rules: u32,
    ) -> Result<Decoded<A::Call>, Refused<A::Error>> {
        let decoded = guarded(|| {
            let call = if crate::rules::is_second_edition::<A>(&self.start, rules) {
                ciborium::from_reader(&transaction.call[..]).ok().map(|Whole(call)| call)?
            } else {
                ciborium::from_reader(&transaction.call[..]).ok()?
            };
            if self.application.introduced_in(&call) > rules {
                return None;
            }
            Some(Decoded { units: self.application.cost_under(&call, rules), call: Some(call) })
        });
        decoded.ok_or(Refused::Failed)?.ok_or(Refused::Unknown)
    }

    /// Returns what a transaction's call does if it succeeds, as far as the application tells.
    pub(crate) fn effects_of(transaction: &Transaction) -> Option<CallEffects> {
        guarded(|| {
            let call = ciborium::from_reader(&transaction.call[..]).ok()?;
            Some(A::effects_of(&transaction.sender(), &call))
        })?
    }

    pub(super) fn run_call(
        &self,
        mut decoded: Decoded<A::Call>,
        host: &mut Host<'_>,
    ) -> Result<(), Refused<A::Error>> {
        let call = decoded.call.take().expect("only this function takes the call");
        run(host, |host| self.application.execute(call, host))
    }
}
