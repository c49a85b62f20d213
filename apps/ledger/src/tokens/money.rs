//! Coins and tokens.

use std::{collections::BTreeMap, fmt, str::FromStr};

use aether_consensus::View;
use aether_ledger_client::{Address, row_key};
use serde::{Deserialize, Serialize};

use super::{Refusal, TransferEvent};
use crate::{
    host::Host,
    records::{Cause, Movement},
};

/// The maximum number of payees per call.
pub const MAX_PAYEES: usize = 256;

/// A token symbol: 3 to 12 characters from `A` to `Z` and `0` to `9`, starting with a letter.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Symbol(String);

impl TryFrom<String> for Symbol {
    type Error = NoSymbol;

    fn try_from(name: String) -> Result<Self, NoSymbol> {
        let is_one = (3..=12).contains(&name.len())
            && name.starts_with(|first: char| first.is_ascii_uppercase())
            && name.chars().all(|one| one.is_ascii_uppercase() || one.is_ascii_digit());
        if is_one { Ok(Self(name)) } else { Err(NoSymbol { name }) }
    }
}

impl From<Symbol> for String {
    fn from(symbol: Symbol) -> Self {
        symbol.0
    }
}

impl FromStr for Symbol {
    type Err = NoSymbol;

    fn from_str(name: &str) -> Result<Self, NoSymbol> {
        name.to_owned().try_into()
    }
}

impl fmt::Display for Symbol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The error returned when text is not a valid token symbol.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid token symbol {name:?}: use 3 to 12 characters from A-Z 0-9, beginning with a letter"
)]
pub struct NoSymbol {
    /// The text.
    pub name: String,
}

/// The public record of a token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// The account that controls the token.
    pub issuer: Address,
    /// The total supply.
    pub supply: u64,
}

impl Token {
    /// Returns a token's row key, for use in a [proof](crate::row_key). The value is CBOR.
    pub fn row(token: &Symbol) -> Vec<u8> {
        [b"t", token.0.as_bytes()].concat()
    }

    fn of(host: &Host<'_>, token: &Symbol) -> Result<Self, Refusal> {
        let found = host.read(&Self::row(token));
        found.ok_or_else(|| Refusal::Unknown { token: token.clone() })
    }
}

/// Returns the row key of a token balance. The value is 8 bytes, big endian; zero has no row.
pub fn holding(token: &Symbol, account: &Address) -> Vec<u8> {
    [b"h", &account.as_bytes()[..], token.0.as_bytes()].concat()
}

/// Returns an account's balance of each token.
pub fn holdings(view: &View<'_>, account: &Address) -> BTreeMap<Symbol, u64> {
    let prefix = row_key(&[b"h", &account.as_bytes()[..]].concat());
    let held = view.scan(&prefix).into_iter().filter_map(|(key, value)| {
        let token = String::from_utf8(key[prefix.len()..].to_vec()).ok()?;
        Some((Symbol(token), u64::from_be_bytes(value.try_into().ok()?)))
    });
    held.collect()
}

fn frozen_key(token: &Symbol, account: &Address) -> Vec<u8> {
    [b"f", token.0.as_bytes(), &[0], account.as_bytes()].concat()
}

pub(super) fn pay(
    host: &mut Host<'_>,
    token: Option<&Symbol>,
    to: &[(Address, u64)],
) -> Result<(), Refusal> {
    if to.is_empty() || to.len() > MAX_PAYEES {
        return Err(Refusal::Payees);
    }
    let sender = *host.sender();
    to.iter().try_for_each(|(payee, _)| check_payee(host, payee))?;
    to.iter().try_for_each(|(payee, amount)| transfer(host, token, (&sender, payee), *amount))
}

/// Rejects a payee address from which nobody could spend the funds.
pub(super) fn check_payee(host: &Host<'_>, account: &Address) -> Result<(), Refusal> {
    match host.refuses_by(2) && account.is_lost() {
        true => Err(Refusal::Lost { account: *account }),
        false => Ok(()),
    }
}

/// Transfers funds between two accounts, and emits an event for each.
pub(super) fn transfer(
    host: &mut Host<'_>,
    token: Option<&Symbol>,
    (from, to): (&Address, &Address),
    amount: u64,
) -> Result<(), Refusal> {
    if amount == 0 {
        return Err(Refusal::Nothing);
    }
    match token {
        None => host.pay(from, to, amount)?,
        Some(token) => {
            debit(host, token, from, amount)?;
            credit(host, token, to, amount)?;
        }
    }
    let event = TransferEvent { from: *from, to: *to, token: token.cloned(), amount };
    host.emit(from.as_bytes(), &event);
    if from != to {
        host.emit(to.as_bytes(), &event);
    }
    Ok(())
}

pub(super) fn issue(host: &mut Host<'_>, token: Symbol, amount: u64) -> Result<(), Refusal> {
    if host.get(&Token::row(&token)).is_some() {
        return Err(Refusal::Taken { token });
    }
    let issuer = *host.sender();
    host.write(&Token::row(&token), &Token { issuer, supply: 0 });
    if amount == 0 { Ok(()) } else { mint(host, token, amount) }
}

pub(super) fn mint(host: &mut Host<'_>, token: Symbol, amount: u64) -> Result<(), Refusal> {
    let mut known = check_issuer(host, &token)?;
    if amount == 0 {
        return Err(Refusal::Nothing);
    }
    let supply = known.supply.checked_add(amount);
    known.supply = supply.ok_or_else(|| Refusal::Supply { token: token.clone() })?;
    host.write(&Token::row(&token), &known);
    host.note(supply_change(Cause::Issue, known.issuer, &token, amount));
    credit(host, &token, &known.issuer, amount)
}

/// Returns the movement by which an account issues or burns tokens.
pub(super) fn supply_change(cause: Cause, by: Address, token: &Symbol, amount: u64) -> Movement {
    Movement { cause, from: by, to: by, amount, subject: token.0.as_bytes().to_vec() }
}

pub(super) fn burn(host: &mut Host<'_>, token: &Symbol, amount: u64) -> Result<(), Refusal> {
    let sender = *host.sender();
    let mut known = Token::of(host, token)?;
    if amount == 0 {
        return Err(Refusal::Nothing);
    }
    debit(host, token, &sender, amount)?;
    host.note(supply_change(Cause::Burn, sender, token, amount));
    known.supply -= amount;
    host.write(&Token::row(token), &known);
    Ok(())
}

pub(super) fn freeze(
    host: &mut Host<'_>,
    token: &Symbol,
    account: &Address,
    is_frozen: bool,
) -> Result<(), Refusal> {
    check_issuer(host, token)?;
    match is_frozen {
        true => host.put(&frozen_key(token, account), Vec::new()),
        false => host.remove(&frozen_key(token, account)),
    }
    Ok(())
}

/// Returns a token, checking that the sender is its issuer.
fn check_issuer(host: &Host<'_>, token: &Symbol) -> Result<Token, Refusal> {
    let found = Token::of(host, token)?;
    if found.issuer != *host.sender() {
        return Err(Refusal::Issuer { token: token.clone(), issuer: found.issuer });
    }
    Ok(found)
}

/// Returns an account's token balance, or an error if it is frozen.
fn balance(host: &Host<'_>, token: &Symbol, account: &Address) -> Result<u64, Refusal> {
    if host.get(&frozen_key(token, account)).is_some() {
        return Err(Refusal::Frozen { token: token.clone(), account: *account });
    }
    let row = host.get(&holding(token, account));
    Ok(row.and_then(|row| row.try_into().ok()).map_or(0, u64::from_be_bytes))
}

fn set_balance(host: &mut Host<'_>, token: &Symbol, account: &Address, amount: u64) {
    match amount {
        0 => host.remove(&holding(token, account)),
        _ => host.put(&holding(token, account), amount.to_be_bytes().to_vec()),
    }
}

fn debit(
    host: &mut Host<'_>,
    token: &Symbol,
    account: &Address,
    needs: u64,
) -> Result<(), Refusal> {
    Token::of(host, token)?;
    let has = balance(host, token, account)?;
    let left = has.checked_sub(needs);
    let left = left.ok_or_else(|| Refusal::Tokens { token: token.clone(), has, needs })?;
    set_balance(host, token, account, left);
    Ok(())
}

fn credit(host: &mut Host<'_>, token: &Symbol, to: &Address, amount: u64) -> Result<(), Refusal> {
    let has = balance(host, token, to)?;
    // Cannot overflow: a balance never exceeds the supply.
    set_balance(host, token, to, has + amount);
    Ok(())
}
