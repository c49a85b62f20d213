//! Running the application's code. A panic in it refuses the call, and never stops a member.

use std::panic::{AssertUnwindSafe, catch_unwind};

use aether_consensus::View;

use super::{Application, Ledger};
use crate::{
    host::{BlockInfo, Caller, Host},
    params::Params,
    refused::Refused,
    transaction::Transaction,
};

fn guarded<T, E>(run: impl FnOnce() -> Result<T, Refused<E>>) -> Result<T, Refused<E>> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or(Err(Refused::Failed))
}

impl<A: Application> Ledger<A> {
    /// Returns a transaction's call, and its units of work.
    pub(super) fn decode_call(
        &self,
        transaction: &Transaction,
    ) -> Result<(A::Call, u64), Refused<A::Error>> {
        guarded(|| {
            let Ok(call) = ciborium::from_reader(&transaction.call[..]) else {
                return Err(Refused::Unknown);
            };
            let units = self.application.cost(&call);
            Ok((call, units))
        })
    }

    /// Executes a call. After an error, the host must be dropped with its partial changes.
    pub(super) fn run_call(
        &self,
        call: A::Call,
        host: &mut Host<'_>,
    ) -> Result<(), Refused<A::Error>> {
        guarded(|| self.application.execute(call, host).map_err(Refused::Application))?;
        if !host.is_storable() {
            return Err(Refused::Failed);
        }
        host.take_misread().map_or(Ok(()), |key| Err(Refused::Misread { key }))
    }

    /// Tries the call of a transaction that isn't signed yet. Returns the key of a row that it
    /// would replace after failing to decode it.
    pub(crate) fn misread_by(&self, view: &View<'_>, transaction: &Transaction) -> Option<Vec<u8>> {
        let (call, units) = self.decode_call(transaction).ok()?;
        let caller = Caller { sender: transaction.sender(), id: transaction.id(&self.chain) };
        // No block would execute such a call, and it may take any time.
        if units > self.config.prices.most_work
            || self.price(transaction, units) > self.account(view, &caller.sender).coins
        {
            return None;
        }
        let block = BlockInfo { height: view.height() + 1, time: self.time.get() };
        let params = Params { is_dry_run: true, ..self.params() };
        match self.run_call(call, &mut Host::new(view, params, caller, block)) {
            Err(Refused::Misread { key }) => Some(key),
            _ => None,
        }
    }
}
