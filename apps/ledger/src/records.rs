//! What a ledger records about a transaction when it is applied, so that no query scans blocks: its
//! request id, and the changes of balances that emit no event.
//!
//! In the [second edition](crate::Ledger::is_second_edition) these rows are agreed. Before that,
//! each member keeps the same rows as [local](aether_consensus::LocalRows) ones.
//!
//! | key | value |
//! |---|---|
//! | `q`, sender, request id (8), nonce (8) | fee (8), transaction id |
//! | `c`, account, height (8), transaction id, number (4) | see [`Entry::write`] |

mod coverage;

use aether_consensus::ReadRows;
use aether_core::{
    Hash, PublicKey,
    wire::{Reader, Writer},
};
use aether_ledger_client::{Address, Transaction, TransactionId};

pub(crate) use self::coverage::{Gap, note_agreed, note_covered, top_gap};

const REQUESTS: u8 = b'q';
const ENTRIES: u8 = b'c';

/// The rows of some records.
pub(crate) type Records = Vec<(Vec<u8>, Vec<u8>)>;

/// A request that took effect.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PastRequest {
    pub(crate) nonce: u64,
    pub(crate) fee: u64,
    pub(crate) id: TransactionId,
}

fn request_key(sender: &Address, request: u64, nonce: u64) -> Vec<u8> {
    [&[REQUESTS], &sender.as_bytes()[..], &request.to_be_bytes(), &nonce.to_be_bytes()].concat()
}

/// Returns the record of a transaction that took effect, if it has a request id.
pub(crate) fn of_request(
    transaction: &Transaction,
    sender: &Address,
    id: &TransactionId,
) -> Option<(Vec<u8>, Vec<u8>)> {
    transaction.is_request().then(|| {
        let key = request_key(sender, transaction.expires, transaction.nonce);
        (key, [&transaction.fee.to_be_bytes(), id.0.as_ref()].concat())
    })
}

/// Iterates over the account's transactions with the same request id, oldest first.
pub(crate) fn requests<'r>(
    rows: &'r dyn ReadRows,
    request: &Transaction,
) -> impl Iterator<Item = PastRequest> + 'r {
    let key = |nonce| request_key(&request.sender(), request.expires, nonce);
    rows.range(&key(0)[..]..&key(u64::MAX)[..]).filter_map(|(key, value)| {
        let (fee, id) = value.split_first_chunk()?;
        Some(PastRequest {
            nonce: u64::from_be_bytes(*key.last_chunk()?),
            fee: u64::from_be_bytes(*fee),
            id: TransactionId(Hash::from_bytes(id.try_into().ok()?)),
        })
    })
}

/// Why a balance has changed. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Fee = 0,
    Issue = 1,
    Burn = 2,
    Stake = 3,
    Redeem = 4,
    Slash = 5,
    /// A redemption that was found in an old block, which doesn't name the amount.
    PastRedeem = 6,
    /// Evidence that was found in an old block. Its epoch stands in place of the amount.
    PastSlash = 7,
}

impl Cause {
    const ALL: [Self; 8] = [
        Self::Fee,
        Self::Issue,
        Self::Burn,
        Self::Stake,
        Self::Redeem,
        Self::Slash,
        Self::PastRedeem,
        Self::PastSlash,
    ];
}

/// A change of balances that emits no event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Movement {
    pub(crate) cause: Cause,
    pub(crate) from: Address,
    pub(crate) to: Address,
    pub(crate) amount: u64,
    /// The symbol of the token, the key of the validator, or nothing for a fee.
    pub(crate) subject: Vec<u8>,
}

impl Movement {
    pub(crate) const fn fee(from: Address, to: Address, amount: u64) -> Self {
        Self { cause: Cause::Fee, from, to, amount, subject: Vec::new() }
    }
}

/// What the index needs to know about a call that took effect in an old block.
#[derive(Debug, Default)]
pub struct CallEffects {
    /// The number of events that it has emitted.
    pub(crate) events: u32,
    pub(crate) movement: Option<Movement>,
    pub(crate) changes_stake: bool,
}

/// The place of a transaction's movements in the chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stamp {
    pub(crate) height: u64,
    /// The number of events that came before in the block.
    pub(crate) events: u32,
    /// The number of transactions that have used their nonce before in the block.
    pub(crate) order: u32,
    pub(crate) id: TransactionId,
    /// Tells the movements of one transaction apart.
    pub(crate) number: u32,
    pub(crate) time: u64,
}

impl Stamp {
    /// Returns the place of a slash: after the block's transactions, under the offender's key.
    pub(crate) fn of_slash(height: u64, time: u64, offender: &PublicKey, epoch: u64) -> Self {
        let id = TransactionId(Hash::from_bytes(*offender.as_bytes()));
        let number = u32::try_from(epoch).unwrap_or(u32::MAX);
        Self { height, events: u32::MAX, order: 0, id, number, time }
    }
}

/// A movement, as one of its two accounts has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) stamp: Stamp,
    pub(crate) movement: Movement,
}

/// Returns the key at which an account's entries of a block begin.
pub(crate) fn entries_from(account: &Address, height: u64) -> Vec<u8> {
    [&[ENTRIES], &account.as_bytes()[..], &height.to_be_bytes()].concat()
}

/// Returns the records of a transaction's movements.
pub(crate) fn of_movements(first: Stamp, movements: Vec<Movement>) -> Records {
    let mut records = Records::new();
    for (movement, offset) in movements.into_iter().zip(0..) {
        let stamp = Stamp { number: first.number.saturating_add(offset), ..first };
        let entry = Entry { stamp, movement };
        records.push(entry.write(true));
        if entry.movement.from != entry.movement.to {
            records.push(entry.write(false));
        }
    }
    records
}

impl Entry {
    /// Returns the row of the payer or of the payee. Its value has the events (4), the order (4),
    /// the time (8), the cause (1), 1 for the payer's row, the other account, the amount (8), and
    /// the subject.
    fn write(&self, is_payer: bool) -> (Vec<u8>, Vec<u8>) {
        let Stamp { height, events, order, id, number, time } = self.stamp;
        let Movement { cause, from, to, amount, subject } = &self.movement;
        let (own, other) = if is_payer { (from, to) } else { (to, from) };
        let key = [&entries_from(own, height)[..], id.0.as_ref(), &number.to_be_bytes()].concat();
        let mut value = Writer::default();
        value.u32(events).u32(order).u64(time).u8(*cause as u8).u8(is_payer.into());
        value.array(other.as_bytes()).u64(*amount).slice(subject);
        (key, value.finish())
    }

    pub(crate) fn read((key, value): (Vec<u8>, Vec<u8>)) -> Option<Self> {
        let mut key = Reader::new(key.get(1..)?);
        let mut value = Reader::new(&value);
        let own = Address::from_bytes(key.array().ok()?);
        let stamp = Stamp {
            height: key.u64().ok()?,
            events: value.u32().ok()?,
            order: value.u32().ok()?,
            id: TransactionId(Hash::from_bytes(key.array().ok()?)),
            number: key.u32().ok()?,
            time: value.u64().ok()?,
        };
        let cause = *Cause::ALL.get(usize::from(value.u8().ok()?))?;
        let is_payer = value.u8().ok()? == 1;
        let other = Address::from_bytes(value.array().ok()?);
        let (from, to) = if is_payer { (own, other) } else { (other, own) };
        let amount = value.u64().ok()?;
        let movement = Movement { cause, from, to, amount, subject: value.rest().to_vec() };
        Some(Self { stamp, movement })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_accounts_read_back_every_kind_of_entry() {
        let [from, to] = [1, 2].map(|byte| Address::from_bytes([byte; 32]));
        let stamp = Stamp::of_slash(3, 4, &PublicKey::from_bytes([5; 32]), 6);
        for cause in Cause::ALL {
            let movement = Movement { cause, from, to, amount: 7, subject: b"GOLD".to_vec() };
            let rows = of_movements(stamp, vec![movement.clone()]);
            assert!(rows[0].0.starts_with(&entries_from(&from, 3)));
            assert!(rows[1].0.starts_with(&entries_from(&to, 3)));
            let entry = Some(Entry { stamp, movement });
            assert!(rows.into_iter().all(|row| Entry::read(row) == entry));
        }
    }
}
