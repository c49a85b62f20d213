//! Escrow: funds that are locked until they are released or refunded.

use aether_ledger_client::{Address, TransactionId};
use serde::{Deserialize, Serialize};

use super::{
    Refusal, Symbol,
    money::{check_payee, transfer},
};
use crate::{amount, host::Host, ledger::is_far_future};

/// Funds held between two parties who don't trust each other.
///
/// At any time, the payer may release the funds to the payee, the payee may refund them, and the
/// arbiter may do either. After the deadline, the payer may reclaim them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Escrow {
    /// The source of the funds, which must be the sender of the call.
    pub payer: Address,
    /// The intended recipient.
    pub payee: Address,
    /// The account that resolves disputes.
    pub arbiter: Option<Address>,
    /// The token, or `None` for coins.
    pub token: Option<Symbol>,
    /// The amount.
    #[serde(deserialize_with = "amount::one")]
    pub amount: u64,
    /// The time from which the payer may reclaim the funds, in milliseconds since 1970.
    #[serde(deserialize_with = "amount::one")]
    pub until: u64,
}

impl Escrow {
    /// Returns an escrow's row key, for use in a [proof](crate::row_key). The value is CBOR.
    pub fn row(escrow: &TransactionId) -> Vec<u8> {
        [b"e", escrow.0.as_ref()].concat()
    }
}

/// Returns the account that holds escrowed funds.
pub(super) fn escrow_account() -> Address {
    Address::of_application("escrow")
}

pub(super) fn hold(host: &mut Host<'_>, escrow: &Escrow) -> Result<(), Refusal> {
    if escrow.payer != *host.sender() {
        return Err(Refusal::Party);
    }
    check_payee(host, &escrow.payee)?;
    let (until, now) = (escrow.until, host.block().time);
    if host.refuses_by(2) && until <= now {
        return Err(Refusal::Over { until, now });
    }
    if host.refuses_by(2) && is_far_future(until, now) {
        return Err(Refusal::Far { until });
    }
    let way = (&escrow.payer, &escrow_account());
    transfer(host, escrow.token.as_ref(), way, escrow.amount)?;
    let row = Escrow::row(host.id());
    host.write(&row, escrow);
    Ok(())
}

pub(super) fn settle(
    host: &mut Host<'_>,
    id: &TransactionId,
    is_paid: bool,
) -> Result<(), Refusal> {
    let row = Escrow::row(id);
    let escrow: Option<Escrow> = host.read(&row);
    let escrow = escrow.ok_or(Refusal::Settled { escrow: *id })?;
    let (sender, is_over) = (Some(*host.sender()), escrow.until <= host.block().time);
    let may = sender == escrow.arbiter
        || sender == Some(if is_paid { escrow.payer } else { escrow.payee })
        || (sender == Some(escrow.payer) && is_over);
    if !may {
        return Err(Refusal::Party);
    }
    let to = if is_paid { &escrow.payee } else { &escrow.payer };
    check_payee(host, to)?;
    transfer(host, escrow.token.as_ref(), (&escrow_account(), to), escrow.amount)?;
    host.remove(&row);
    Ok(())
}
