//! Steering a developer's chain: what its client can ask of the state machine.
//!
//! An action travels as a transaction of a type that doesn't exist. Only a chain whose genesis has
//! [`is_dev`](ChainConfig::is_dev) looks at it, and every other refuses it for that type.

mod places;
pub(crate) mod proto;

use alloy_primitives::{Address, B256, Bytes, U256};
use serde::{Deserialize, Serialize};

use self::proto::Clock;
use crate::{config::ChainConfig, refusal::Refusal};

const PREFIX: &[u8] = b"aether evm dev\n";

/// The maximum size of an action.
pub(crate) const MAX_ACTION: usize = 8 << 20;
/// The most blocks that one action mines.
pub(crate) const MAX_MINED: u64 = 2048;

/// The row that a chain has from its first action on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Controls {
    pub(crate) clock: Clock,
    /// The `prevRandao` of the next block.
    pub(crate) random: Option<B256>,
    /// The number of actions so far. It never goes back.
    pub(crate) actions: u64,
    /// The number of blocks that it has dropped by going back.
    pub(crate) dropped: u64,
    /// How often the chain has been reset.
    pub(crate) resets: u64,
}

/// The names of variants and fields are stored in the group's blocks. Times are in seconds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Action {
    /// Changes the state after the latest block, without a new one.
    Edit(Vec<Edit>),
    IncreaseTime(u64),
    NextTime(u64),
    TimeStep(Option<u64>),
    NextRandom(B256),
    /// Seals blocks, of which the first takes the transactions that are valid and fit.
    Mine {
        count: u64,
        interval: Option<u64>,
        transactions: Vec<Bytes>,
    },
    /// Goes back to a block, as it was when the chain had these controls.
    Revert {
        number: u64,
        controls: Controls,
    },
    /// Drops this many blocks.
    Rollback(u64),
    Reset,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Edit {
    Balance(Address, U256),
    AddBalance(Address, U256),
    Nonce(Address, u64),
    Code(Address, Bytes),
    Slot(Address, U256, U256),
    GasPrice(u64),
    GasLimit(u64),
    Coinbase(Address),
}

pub(crate) fn encode(action: &Action) -> Bytes {
    [PREFIX, &serde_json::to_vec(action).expect("actions have no maps")].concat().into()
}

/// Whether a chain takes these bytes for an action.
pub(crate) fn is_action(config: &ChainConfig, raw: &[u8]) -> bool {
    config.is_dev && raw.starts_with(PREFIX)
}

pub(crate) fn decode(raw: &[u8]) -> Result<Action, Refusal> {
    serde_json::from_slice(raw.strip_prefix(PREFIX).unwrap_or_default()).map_err(Refusal::invalid)
}
