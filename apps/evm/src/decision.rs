//! What a consortium can decide about its chain.

use std::{fmt, ops::RangeInclusive, str::FromStr};

use alloy_primitives::{Address, U256};
use alloy_rlp::{BufMut, Decodable, Encodable, RlpDecodable, RlpEncodable};

use crate::text::{format_amount, parse_address, parse_amount};

/// The bounds of a block's gas, and of a transaction's.
pub(crate) const MIN_GAS_LIMIT: u64 = 1_000_000;
pub(crate) const MAX_GAS_LIMIT: u64 = 1_000_000_000;
/// No transaction could carry a larger contract.
const CONTRACT_SIZES: RangeInclusive<u128> = 1024..=128 << 10;

/// What can be reserved for the accounts on a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Right {
    /// Sending transactions, and delegating one's account (EIP-7702).
    Send,
    /// Creating contracts. Either the transaction's sender or the creating contract needs it.
    Deploy,
}

/// A change to a chain of rules version 2. It holds from the block after the one that decides it.
///
/// Its text is a flag of `aether evm vote` without the dashes, such as `gas-price=2gwei`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Decision {
    /// Sets the base fee per gas, in wei. With 0, tips aren't charged either.
    GasPrice(u64),
    /// Sets the gas limit of a block.
    GasLimit(u64),
    /// Sets the most gas that one transaction may ask for.
    TransactionGas(u64),
    /// Sets the most bytes of a new contract's code.
    ContractSize(u64),
    /// Names the account that gets all fees. Without one they are burned.
    FeeRecipient(Option<Address>),
    /// Reserves a right for its list, or with `false` gives it to anyone.
    Restrict(Right, bool),
    /// Puts an account on the list of a right, or with `false` takes it off.
    Allow(Right, Address, bool),
    /// Creates wei for an account.
    Mint(Address, U256),
    /// Names the account that may decide alone.
    Governor(Option<Address>),
    /// Begins a version of the rules as soon as a quorum has it, in place of any scheduled upgrade.
    Rules(u64),
}

/// A decision as it is stored, signed, and announced by the governance contract.
#[derive(PartialEq, Eq, RlpEncodable, RlpDecodable)]
pub(crate) struct Parts {
    pub(crate) kind: u8,
    pub(crate) account: Address,
    pub(crate) value: U256,
}

impl Decision {
    /// Checks that the value is in its range.
    ///
    /// # Errors
    /// A message that names the range.
    pub fn check(&self) -> Result<(), String> {
        let (range, unit) = match self {
            Self::GasLimit(_) | Self::TransactionGas(_) => {
                (u128::from(MIN_GAS_LIMIT)..=u128::from(MAX_GAS_LIMIT), "gas")
            }
            Self::ContractSize(_) => (CONTRACT_SIZES, "bytes"),
            Self::Mint(..) => (1..=u128::MAX, "wei"),
            _ => return Ok(()),
        };
        if u128::try_from(self.parts().value).is_ok_and(|value| range.contains(&value)) {
            return Ok(());
        }
        Err(format!("invalid {self}: expected {} to {} {unit}", range.start(), range.end()))
    }

    /// Returns what the decision is about. Two with the same subject contradict each other.
    pub(crate) fn subject(&self) -> (u8, Option<Address>) {
        let Parts { kind, account, .. } = self.parts();
        (kind, matches!(self, Self::Allow(..) | Self::Mint(..)).then_some(account))
    }

    fn parts(self) -> Parts {
        let (kind, account, value) = match self {
            Self::GasPrice(wei) => (0, None, U256::from(wei)),
            Self::GasLimit(gas) => (1, None, U256::from(gas)),
            Self::TransactionGas(gas) => (2, None, U256::from(gas)),
            Self::ContractSize(bytes) => (3, None, U256::from(bytes)),
            Self::FeeRecipient(account) => (4, account, U256::ZERO),
            Self::Restrict(Right::Send, is_on) => (5, None, U256::from(is_on)),
            Self::Restrict(Right::Deploy, is_on) => (6, None, U256::from(is_on)),
            Self::Allow(Right::Send, account, is_on) => (7, Some(account), U256::from(is_on)),
            Self::Allow(Right::Deploy, account, is_on) => (8, Some(account), U256::from(is_on)),
            Self::Mint(account, wei) => (9, Some(account), wei),
            Self::Governor(account) => (10, account, U256::ZERO),
            Self::Rules(version) => (11, None, U256::from(version)),
        };
        Parts { kind, account: account.unwrap_or_default(), value }
    }

    /// Returns the decision that has exactly these parts.
    pub(crate) fn from_parts(parts: &Parts) -> Option<Self> {
        let number: u64 = parts.value.saturating_to();
        let is_on = number > 0;
        let decision = match parts.kind {
            0 => Self::GasPrice(number),
            1 => Self::GasLimit(number),
            2 => Self::TransactionGas(number),
            3 => Self::ContractSize(number),
            4 => Self::FeeRecipient(unless_zero(parts.account)),
            5 => Self::Restrict(Right::Send, is_on),
            6 => Self::Restrict(Right::Deploy, is_on),
            7 => Self::Allow(Right::Send, parts.account, is_on),
            8 => Self::Allow(Right::Deploy, parts.account, is_on),
            9 => Self::Mint(parts.account, parts.value),
            10 => Self::Governor(unless_zero(parts.account)),
            11 => Self::Rules(number),
            _ => return None,
        };
        (decision.parts() == *parts).then_some(decision)
    }

    /// Returns the decision as it is decoded again: the zero address stands for none.
    pub(crate) fn normalized(self) -> Self {
        Self::from_parts(&self.parts()).unwrap_or(self)
    }
}

pub(crate) fn unless_zero(account: Address) -> Option<Address> {
    (!account.is_zero()).then_some(account)
}

impl Encodable for Decision {
    fn encode(&self, out: &mut dyn BufMut) {
        self.parts().encode(out);
    }

    fn length(&self) -> usize {
        self.parts().length()
    }
}

impl Decodable for Decision {
    fn decode(bytes: &mut &[u8]) -> alloy_rlp::Result<Self> {
        Self::from_parts(&Parts::decode(bytes)?).ok_or(alloy_rlp::Error::Custom("unknown decision"))
    }
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let amount = |wei| format_amount(wei).replace(' ', "");
        let holder = |right| match right {
            Right::Send => "sender",
            Right::Deploy => "deployer",
        };
        match *self {
            Self::GasPrice(wei) => write!(f, "gas-price={}", amount(U256::from(wei))),
            Self::GasLimit(gas) => write!(f, "gas-limit={gas}"),
            Self::TransactionGas(gas) => write!(f, "transaction-gas={gas}"),
            Self::ContractSize(bytes) => write!(f, "contract-size={bytes}"),
            Self::FeeRecipient(Some(account)) => write!(f, "fees-to={account}"),
            Self::FeeRecipient(None) => f.write_str("fees-to=none"),
            Self::Restrict(right, true) => write!(f, "{}s=listed", holder(right)),
            Self::Restrict(right, false) => write!(f, "{}s=anyone", holder(right)),
            Self::Allow(right, account, true) => write!(f, "allow-{}={account}", holder(right)),
            Self::Allow(right, account, false) => write!(f, "remove-{}={account}", holder(right)),
            Self::Mint(account, wei) => write!(f, "mint={account}={}", amount(wei)),
            Self::Governor(Some(account)) => write!(f, "governor={account}"),
            Self::Governor(None) => f.write_str("governor=none"),
            Self::Rules(version) => write!(f, "rules={version}"),
        }
    }
}

impl FromStr for Decision {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = |expected: &str| format!("invalid {text:?}: expected {expected}");
        let (name, value) = text.split_once('=').unwrap_or((text, ""));
        let number = || value.parse::<u64>().map_err(|_| invalid("a whole number"));
        let account_or_none = || match value {
            "none" => Ok(None),
            _ => parse_address(value).map(unless_zero),
        };
        let is_restricted = || match value {
            "listed" | "anyone" => Ok(value == "listed"),
            _ => Err(invalid("anyone or listed")),
        };
        let decision = match name {
            "gas-price" => {
                let wei = u64::try_from(parse_amount(value, "wei")?);
                Self::GasPrice(wei.map_err(|_| invalid("at most 18 ether"))?)
            }
            "gas-limit" => Self::GasLimit(number()?),
            "transaction-gas" => Self::TransactionGas(number()?),
            "contract-size" => Self::ContractSize(number()?),
            "fees-to" => Self::FeeRecipient(account_or_none()?),
            "senders" => Self::Restrict(Right::Send, is_restricted()?),
            "deployers" => Self::Restrict(Right::Deploy, is_restricted()?),
            "allow-sender" => Self::Allow(Right::Send, parse_address(value)?, true),
            "remove-sender" => Self::Allow(Right::Send, parse_address(value)?, false),
            "allow-deployer" => Self::Allow(Right::Deploy, parse_address(value)?, true),
            "remove-deployer" => Self::Allow(Right::Deploy, parse_address(value)?, false),
            "mint" => {
                let (to, amount) = value.split_once('=').ok_or_else(|| invalid("ADDRESS=ETHER"))?;
                Self::Mint(parse_address(to)?, parse_amount(amount, "ether")?)
            }
            "governor" => Self::Governor(account_or_none()?),
            "rules" => Self::Rules(number()?),
            _ => return Err(invalid("a decision such as gas-price=2gwei")),
        };
        decision.check().map(|()| decision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_decision_round_trips_as_bytes_and_as_text() {
        let mut kinds = Vec::new();
        for kind in 0..=u8::MAX {
            for account in [Address::ZERO, Address::repeat_byte(0xa3)] {
                for value in [0, 1, 2048, 2_000_000, u128::MAX].map(U256::from) {
                    let bytes = alloy_rlp::encode(Parts { kind, account, value });
                    let Ok(decision) = alloy_rlp::decode_exact::<Decision>(&bytes) else {
                        continue;
                    };
                    assert_eq!(alloy_rlp::encode(decision), bytes);
                    assert_eq!(decision.to_string().parse(), decision.check().map(|()| decision));
                    kinds.push(kind);
                }
            }
        }
        kinds.dedup();
        assert_eq!(kinds, Vec::from_iter(0..12));
    }
}
