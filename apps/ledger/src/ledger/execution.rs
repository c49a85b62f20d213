//! Checking and executing a transaction: its signatures, its nonce, its fee and its work.
//!
//! What a refused call leaves in a strict ledger doesn't depend on why it was refused, nor on its
//! cost. So a program that can't decode a call has the same rows as a later one that refuses it,
//! unless the block runs out of work. [`Application::introduced_in`] covers that case too.
//!
//! In a strict ledger, a transaction whose fee covers it, but not its call's work, pays that fee
//! and uses its nonce. One that doesn't fit into the block changes nothing. In a lenient ledger, a
//! row that the application fails to decode reads as missing.

use std::cmp::Ordering;

use aether_consensus::{ReadRows, View};
use aether_ledger_client::{Account, Address, Receipt, Transaction, refusal_row};

use super::{
    Application, Ledger, MAX_AHEAD, account,
    blocks::{BlockUsage, WriteRows},
    calls::{Decoded, guarded},
    is_far_future,
};
use crate::{
    genesis::Start,
    host::{BlockInfo, Caller, Host},
    params::Params,
    records::{self, Movement, Stamp},
    refused::Refused,
    rules::Rules,
};

/// The number of characters that are remembered of the reason for a refusal.
const MAX_REASON: usize = 500;

impl<A: Application> Ledger<A> {
    /// Executes a transaction of the block that has [begun](Self::begin_block).
    pub(crate) fn execute(
        &self,
        transaction: &Transaction,
        rows: &mut impl WriteRows,
        block: BlockInfo,
        proposer: &Address,
    ) -> Result<Receipt, Refused<A::Error>> {
        let rules = self.block_rules.get();
        let must_pay = rules.charges_refusal(transaction);
        let caller = self.check_signed(transaction, block.time)?;
        let call = match self.paid_call(transaction, rules.version) {
            Err(refused) if !must_pay || transaction.fee < self.price(transaction, 0) => {
                return Err(refused);
            }
            call => call,
        };
        let units = call.as_ref().map_or(0, |call| call.units);
        let mut usage = BlockUsage::of(rows, block.height);
        let fits = usage.has_room(units, self.config.prices.most_work);
        let params = Self::params(&self.config, rules);
        let payee = match &self.start {
            Start::Strict { fee_recipient: Some(recipient), .. } => recipient,
            _ => proposer,
        };
        let charged = || {
            charge::<A::Error>(Host::new(&*rows, params, caller, block), transaction, fits, payee)
        };
        let mut host = charged()?;
        let receipt = Receipt { id: caller.id, height: block.height, time: block.time };
        let result = call.and_then(|call| self.run_call(call, &mut host)).map(|()| receipt);
        match &result {
            Ok(_) if host.stakes_changed && rows.must_wait(&host) => return Err(Refused::Changing),
            Ok(_) => {
                host.set_row(Receipt::row(&caller.id), Some(receipt.value()));
                usage.units += units;
            }
            Err(refused) if must_pay => {
                host = charged()?;
                host.set_row(refusal_row(&caller.id), Some(receipt.value()));
                usage.refused += units;
                if let Some(reason) = guarded(|| refused.to_string()) {
                    self.reasons.insert(caller.id, reason.chars().take(MAX_REASON).collect());
                }
            }
            Err(_) => return result,
        }
        let request = records::of_request(transaction, &caller.sender, &caller.id);
        let order = self.executed.replace(self.executed.get() + 1);
        let BlockInfo { height, time } = block;
        let stamp = Stamp { height, events: usage.events, order, id: caller.id, number: 0, time };
        let mut records = records::of_movements(stamp, std::mem::take(&mut host.movements));
        records.extend(request.filter(|_| result.is_ok()));
        let effects = usage.record(&caller.id, host.finish());
        rows.commit(effects);
        rows.keep(records, params.is_second_edition);
        result
    }

    /// Whether the next block would charge a transaction whose call it refuses.
    pub(crate) fn would_charge(&self, view: &View<'_>, transaction: &Transaction) -> bool {
        self.next_rules(view).charges_refusal(transaction)
    }

    /// Checks, by trying its call, that a transaction may be proposed, either now or after its
    /// account's earlier transactions. Returns the account's next nonce.
    pub(crate) fn check_admission(
        &self,
        view: &View<'_>,
        transaction: &Transaction,
    ) -> Result<u64, Refused<A::Error>> {
        self.read(view, |rows| {
            let block = self.next_block(view);
            match self.admit(transaction, rows, block) {
                // These rows have yet to be migrated, so only the block can tell.
                Err(Refused::Misread { .. } | Refused::Failed)
                    if self.rules_at(rows, block.height).follows.is_some() =>
                {
                    self.check_payable(view, transaction)?;
                }
                tried => tried?,
            }
            Ok(account(rows, &transaction.sender()).nonce)
        })
    }

    /// Tries a transaction as the first of a block, and drops its changes.
    pub(crate) fn admit(
        &self,
        transaction: &Transaction,
        rows: &dyn ReadRows,
        block: BlockInfo,
    ) -> Result<(), Refused<A::Error>> {
        if is_far_future(transaction.expires, block.time) && !transaction.is_request() {
            return Err(Refused::Far);
        }
        let rules = self.rules_at(rows, block.height);
        let caller = self.check_signed(transaction, block.time)?;
        let call = self.paid_call(transaction, rules.version)?;
        let host = Host::new(rows, self.dry_run(rules), caller, block);
        let fits = call.units <= self.config.prices.most_work;
        // The block's proposer, who receives the fee, is not known yet. Assume that it isn't the
        // sender, so that the call can't spend the fee.
        let charged = charge(host, transaction, fits, &Caller::NOBODY.sender);
        charged.and_then(|mut host| self.run_call(call, &mut host)).or_else(allow_nonce_gap)
    }

    /// Checks that a transaction may be proposed, without trying its call.
    pub(crate) fn check_payable(
        &self,
        view: &View<'_>,
        transaction: &Transaction,
    ) -> Result<(), Refused<A::Error>> {
        let caller = self.check_signed(transaction, self.next_block(view).time)?;
        self.paid_call(transaction, self.next_rules(view).version)?;
        let Account { nonce, coins } = self.account(view, &caller.sender);
        let fee = transaction.fee;
        match check_nonce(transaction.nonce, nonce) {
            Ok(()) if coins < fee => Err(Refused::Poor { has: coins, fee }),
            checked => checked.or_else(allow_nonce_gap),
        }
    }

    /// Tries the call of a transaction that isn't signed yet. Returns the key of a row that it
    /// would take for a missing one.
    pub(crate) fn misread_by(&self, view: &View<'_>, transaction: &Transaction) -> Option<Vec<u8>> {
        let rules = self.next_rules(view);
        let call = self.decode_call(transaction, rules.version).ok()?;
        let caller = Caller { sender: transaction.sender(), id: transaction.id(&self.chain) };
        // No block would execute such a call on these rows, and it may take any time.
        if rules.follows.is_some()
            || call.units > self.config.prices.most_work
            || self.price(transaction, call.units) > self.account(view, &caller.sender).coins
        {
            return None;
        }
        let mut host = Host::new(view, self.dry_run(rules), caller, self.next_block(view));
        match self.run_call(call, &mut host) {
            Err(Refused::Misread { key }) => Some(key),
            _ => None,
        }
    }

    pub(super) const fn dry_run(&self, rules: Rules) -> Params {
        Params { is_dry_run: true, ..Self::params(&self.config, rules) }
    }

    /// Checks a transaction's signatures and its expiry.
    fn check_signed(
        &self,
        transaction: &Transaction,
        time: u64,
    ) -> Result<Caller, Refused<A::Error>> {
        let id = self.signatures.verify(&self.chain, transaction)?;
        if transaction.expires != 0 && transaction.expires < time {
            return Err(Refused::Expired);
        }
        Ok(Caller { sender: transaction.sender(), id })
    }

    /// Returns a transaction's call, if the fee covers it.
    fn paid_call(
        &self,
        transaction: &Transaction,
        rules: u32,
    ) -> Result<Decoded<A::Call>, Refused<A::Error>> {
        let call = self.decode_call(transaction, rules)?;
        let fee = transaction.fee;
        let least = self.price(transaction, call.units);
        if fee < least { Err(Refused::Fee { fee, least }) } else { Ok(call) }
    }
}

/// Uses a transaction's nonce and pays its fee, if its turn has come and its work `fits`.
fn charge<'a, E>(
    mut host: Host<'a>,
    transaction: &Transaction,
    fits: bool,
    payee: &Address,
) -> Result<Host<'a>, Refused<E>> {
    let sender = *host.sender();
    let mut account = host.account(&sender);
    check_nonce::<E>(transaction.nonce, account.nonce)?;
    if !fits {
        return Err(Refused::Full);
    }
    account.nonce += 1;
    host.set_account(&sender, account);
    let fee = transaction.fee;
    host.pay(&sender, payee, fee).map_err(|poor| Refused::Poor { has: poor.has, fee })?;
    host.note(Movement::fee(sender, *payee, fee));
    Ok(host)
}

/// Checks that `nonce` is the account's next nonce.
fn check_nonce<E>(nonce: u64, next: u64) -> Result<(), Refused<E>> {
    match nonce.cmp(&next) {
        Ordering::Less => Err(Refused::Used { nonce, next }),
        Ordering::Equal => Ok(()),
        Ordering::Greater => Err(Refused::Early { nonce, next }),
    }
}

/// Accepts a nonce that is slightly ahead, since earlier transactions may be in flight.
fn allow_nonce_gap<E>(refused: Refused<E>) -> Result<(), Refused<E>> {
    match refused {
        Refused::Early { nonce, next } if nonce - next <= MAX_AHEAD => Ok(()),
        refused => Err(refused),
    }
}
