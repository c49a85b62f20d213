//! A ready-made application: payments, user-issued tokens, escrow, names and staking.
//!
//! Each transfer is [emitted](Host::emit) as a [`TransferEvent`], indexed by the addresses of payer
//! and payee, so an account's history can be [queried](crate::Ledger::newest). A [`statement`] also
//! has its fees, its stakes, and the tokens that it has issued or burnt.

mod escrow;
pub mod lists;
mod money;
mod names;
mod opening;
mod refusal;
mod statements;

use aether_ledger_client::{Address, TransactionId};
use serde::{Deserialize, Serialize};

pub use self::{
    escrow::Escrow,
    money::{MAX_PAYEES, NoSymbol, Symbol, Token, holding, holdings},
    names::{MAX_NAME, NameRecord},
    opening::{OpenError, open},
    refusal::Refusal,
    statements::{Change, ChangeKind, Statement, statement},
};
use crate::{
    amount,
    events::Event,
    host::Host,
    ledger::Application,
    records::{CallEffects, Cause},
    staking::{self, NodeKey},
    upgrades::Upgrade,
};

/// An operation requested by an account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Call {
    /// Pays one or more accounts atomically: nobody is paid unless the balance covers all.
    Pay {
        /// The token, or `None` for coins.
        token: Option<Symbol>,
        /// The payees and their amounts.
        #[serde(deserialize_with = "amount::each")]
        to: Vec<(Address, u64)>,
    },
    /// Creates a token, with the sender as its issuer.
    Issue {
        /// The symbol, which must be unused.
        token: Symbol,
        /// The initial supply, credited to the sender.
        #[serde(deserialize_with = "amount::one")]
        amount: u64,
    },
    /// Mints more of a token that the sender issued, credited to the sender.
    Mint {
        /// The token.
        token: Symbol,
        /// The amount to mint.
        #[serde(deserialize_with = "amount::one")]
        amount: u64,
    },
    /// Burns tokens from the sender's balance.
    Burn {
        /// The token.
        token: Symbol,
        /// The amount.
        #[serde(deserialize_with = "amount::one")]
        amount: u64,
    },
    /// Freezes or unfreezes an account's balance of a token that the sender issued. A frozen
    /// account can neither send nor receive the token.
    Freeze {
        /// The token.
        token: Symbol,
        /// The account.
        account: Address,
        /// Whether to freeze rather than unfreeze.
        is_frozen: bool,
    },
    /// Locks funds until they are settled. The [`Escrow`] is identified by the transaction id.
    Hold(Escrow),
    /// Settles an escrow.
    Settle {
        /// The escrow's id.
        escrow: TransactionId,
        /// Whether to pay the payee rather than refund the payer.
        is_paid: bool,
    },
    /// Points a name at an account. The name must be free or owned by the sender.
    Name {
        /// The name.
        name: String,
        /// The target account and the new owner, or `None` to release the name.
        named: Option<NameRecord>,
    },
    /// [Stakes](Host::stake) coins for a validator.
    Stake {
        /// The validator's node key.
        validator: NodeKey,
        /// The number of coins to add.
        #[serde(deserialize_with = "amount::one")]
        coins: u64,
    },
    /// [Removes](Host::unstake) a validator from the validator set.
    Unstake {
        /// The validator's node key.
        validator: NodeKey,
    },
    /// [Redeems](Host::redeem) staked coins.
    Redeem {
        /// The validator's node key.
        validator: NodeKey,
    },
    /// Schedules an [upgrade](Host::upgrade) of the rules for a future block.
    Upgrade(Upgrade),
}

/// The event emitted for a transfer, indexed by the addresses of both payer and payee.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferEvent {
    /// The payer.
    pub from: Address,
    /// The payee.
    pub to: Address,
    /// The token, or `None` for coins.
    pub token: Option<Symbol>,
    /// The amount.
    pub amount: u64,
}

/// The application. It has no settings.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tokens;

impl Application for Tokens {
    type Call = Call;
    type Error = Refusal;

    /// Version 2 refuses payments to unspendable addresses, and escrows whose deadline has passed
    /// or is more than 100 years away. Version 3 makes a lenient ledger strict. Version 4 begins
    /// the [second edition](crate::Ledger::is_second_edition).
    const RULES: u32 = 4;

    const SECOND_EDITION_FROM: Option<u32> = Some(4);

    const STRICT_FROM: Option<u32> = Some(3);

    /// In stored ledgers, version 2 began at its height. This stays 2 when later versions come.
    const UNCONFIRMED_RULES: Option<u32> = Some(2);

    /// A call costs one unit of work per payee, 100 units for a name operation, and one unit
    /// otherwise.
    fn cost(&self, call: &Call) -> u64 {
        match call {
            Call::Pay { to, .. } => u64::try_from(to.len()).unwrap_or(u64::MAX),
            Call::Name { .. } => 100,
            _ => 1,
        }
    }

    fn effects_of(sender: &Address, call: &Call) -> CallEffects {
        let events = match call {
            Call::Pay { to, .. } => to.iter().map(|(to, _)| if to == sender { 1 } else { 2 }).sum(),
            Call::Hold(_) | Call::Settle { .. } => 2,
            _ => 0,
        };
        let movement = match call {
            Call::Issue { token, amount } | Call::Mint { token, amount } => {
                Some(money::supply_change(Cause::Issue, *sender, token, *amount))
            }
            Call::Burn { token, amount } => {
                Some(money::supply_change(Cause::Burn, *sender, token, *amount))
            }
            Call::Stake { validator: NodeKey(key), coins } => {
                Some(staking::staking(Cause::Stake, *sender, key, *coins))
            }
            Call::Redeem { validator: NodeKey(key) } => {
                Some(staking::staking(Cause::PastRedeem, *sender, key, 0))
            }
            _ => None,
        };
        let movement = movement.filter(|one| one.amount > 0 || one.cause == Cause::PastRedeem);
        let changes_stake = matches!(call, Call::Stake { .. } | Call::Unstake { .. });
        CallEffects { events, movement, changes_stake }
    }

    /// Reconstructs payments only.
    fn recall(sender: &Address, events: &[Event]) -> Option<Call> {
        let transfers =
            events.iter().rev().map(Event::read::<TransferEvent>).collect::<Option<Vec<_>>>()?;
        let token = transfers.first()?.token.clone();
        let has_paid = transfers.iter().all(|it| it.from == *sender);
        let to = transfers.iter().map(|it| (it.to, it.amount)).collect();
        has_paid.then_some(Call::Pay { token, to })
    }

    fn execute(&self, call: Call, host: &mut Host<'_>) -> Result<(), Refusal> {
        match call {
            Call::Pay { token, to } => money::pay(host, token.as_ref(), &to),
            Call::Issue { token, amount } => money::issue(host, token, amount),
            Call::Mint { token, amount } => money::mint(host, token, amount),
            Call::Burn { token, amount } => money::burn(host, &token, amount),
            Call::Freeze { token, account, is_frozen } => {
                money::freeze(host, &token, &account, is_frozen)
            }
            Call::Hold(escrow) => escrow::hold(host, &escrow),
            Call::Settle { escrow, is_paid } => escrow::settle(host, &escrow, is_paid),
            Call::Name { name, named } => names::name(host, name, named),
            Call::Stake { validator: NodeKey(key), coins } => Ok(host.stake(&key, coins)?),
            Call::Unstake { validator: NodeKey(key) } => Ok(host.unstake(&key)?),
            Call::Redeem { validator: NodeKey(key) } => Ok(host.redeem(&key)?),
            Call::Upgrade(next) => Ok(host.upgrade(next)?),
        }
    }
}
