//! Why a transaction is not executed. Clients match these messages, so they are geth's.

use alloy_primitives::U256;
use revm::context::result::InvalidTransaction;

/// The reason for which a transaction is left out: it pays no fee, uses no nonce, and is in no
/// block. One that reverts or runs out of gas is not refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The nonce is used.
    #[error("nonce too low: next nonce {next}, tx nonce {nonce}")]
    NonceTooLow {
        /// The account's nonce.
        next: u64,
        /// The transaction's nonce.
        nonce: u64,
    },
    /// An earlier nonce is still unused. The mempool sends such a transaction again.
    #[error("nonce too high: next nonce {next}, tx nonce {nonce}")]
    NonceTooHigh {
        /// The account's nonce.
        next: u64,
        /// The transaction's nonce.
        nonce: u64,
    },
    /// The block has too little gas left. The mempool sends such a transaction again.
    #[error("gas limit reached")]
    BlockFull,
    /// The sender can't pay for the value and all the gas.
    #[error(
        "insufficient funds for gas * price + value: balance {balance}, tx cost {cost}, \
         overshot {}", cost.saturating_sub(*balance)
    )]
    InsufficientFunds {
        /// The sender's balance in wei.
        balance: U256,
        /// The most that the transaction may cost.
        cost: U256,
    },
    /// The mempool has this transaction.
    #[error("already known")]
    AlreadyKnown,
    /// The mempool has another with this nonce, and this one doesn't offer 10 % more.
    #[error("replacement transaction underpriced")]
    Underpriced,
    /// The mempool has no room.
    #[error("txpool is full")]
    PoolFull,
    /// Any other reason.
    #[error("{0}")]
    Invalid(String),
}

impl Refusal {
    pub(crate) fn invalid(reason: impl ToString) -> Self {
        Self::Invalid(reason.to_string())
    }
}

impl From<InvalidTransaction> for Refusal {
    fn from(error: InvalidTransaction) -> Self {
        use InvalidTransaction as Revm;
        match error {
            Revm::NonceTooLow { tx, state } => Self::NonceTooLow { next: state, nonce: tx },
            Revm::NonceTooHigh { tx, state } => Self::NonceTooHigh { next: state, nonce: tx },
            Revm::LackOfFundForMaxFee { fee, balance } => {
                Self::InsufficientFunds { balance: *balance, cost: *fee }
            }
            Revm::CallGasCostMoreThanGasLimit { initial_gas, gas_limit } => Self::Invalid(format!(
                "intrinsic gas too low: gas {gas_limit}, minimum needed {initial_gas}"
            )),
            Revm::GasFloorMoreThanGasLimit { gas_floor, gas_limit } => Self::Invalid(format!(
                "insufficient gas for floor data gas cost: gas {gas_limit}, minimum needed \
                 {gas_floor}"
            )),
            Revm::TxGasLimitGreaterThanCap { gas_limit, cap } => Self::Invalid(format!(
                "transaction gas limit too high (cap: {cap}, tx: {gas_limit})"
            )),
            Revm::PriorityFeeGreaterThanMaxFee => {
                Self::invalid("max priority fee per gas higher than max fee per gas")
            }
            Revm::OverflowPaymentInTransaction => {
                Self::invalid("insufficient funds for gas * price + value")
            }
            Revm::GasPriceLessThanBasefee => {
                Self::invalid("max fee per gas less than block base fee")
            }
            Revm::EmptyAuthorizationList => {
                Self::invalid("set code tx must have at least one authorization tuple")
            }
            Revm::CallerGasLimitMoreThanBlock => Self::invalid("exceeds block gas limit"),
            Revm::CreateInitCodeSizeLimit => Self::invalid("max initcode size exceeded"),
            Revm::NonceOverflowInTransaction => Self::invalid("nonce has max value"),
            Revm::RejectCallerWithCode => Self::invalid("sender not an eoa"),
            Revm::InvalidChainId => Self::invalid("invalid sender: invalid chain id for signer"),
            other => Self::invalid(other),
        }
    }
}
