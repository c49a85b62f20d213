//! The contracts that every chain starts with. Their code is part of the rules: only a new
//! version may change it.
//!
//! The `.hex` files are the runtime code of the `.sol` files beside them, which the judges check.

use alloy_eips::eip2935::{HISTORY_STORAGE_ADDRESS, HISTORY_STORAGE_CODE};
use alloy_primitives::{Address, Bytes, Log, U256, address, bytes, hex, keccak256};

use crate::decision::{Decision, Parts};

/// The address of a contract with the interface of Multicall3, where clients expect it.
pub const MULTICALL3: Address = address!("0xcA11bde05977b3631167028862bE2a173976CA11");

/// The address of the contract that has the chain's settings, and takes the governor's decisions.
pub const GOVERNANCE: Address = address!("0x000000000000000000000000000000000000AE00");

/// The slots of the governance contract.
pub(crate) const GOVERNOR_SLOT: U256 = U256::ZERO;
pub(crate) const NEXT_RULES_SLOT: U256 = U256::from_limbs([1, 0, 0, 0]);
pub(crate) const NEXT_BLOCK_SLOT: U256 = U256::from_limbs([2, 0, 0, 0]);
pub(crate) const EARLIER_RULES_SLOT: U256 = U256::from_limbs([3, 0, 0, 0]);
pub(crate) const LIMITS_SLOT: U256 = U256::from_limbs([4, 0, 0, 0]);
pub(crate) const POLICY_SLOT: U256 = U256::from_limbs([5, 0, 0, 0]);

const CREATE2_DEPLOYER: Address = address!("0x4e59b44847b379578588920cA78FbF26c0B4956C");
const SAFE_FACTORY: Address = address!("0x914d7Fec6aaC8cd542e72Bca78B30650d45643d7");

/// What both are on Ethereum: the deterministic deployment proxy. Foundry checks its hash.
const CREATE2_CODE: Bytes = bytes!(
    "7fffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffe0"
    "3601600081602082378035828234f58015156039578182fd5b8082525050506014600cf3"
);

/// Returns the address and code of each contract.
pub(crate) fn all() -> [(Address, Bytes); 5] {
    [
        (CREATE2_DEPLOYER, CREATE2_CODE),
        (SAFE_FACTORY, CREATE2_CODE),
        (HISTORY_STORAGE_ADDRESS, HISTORY_STORAGE_CODE.clone()),
        (MULTICALL3, compiled(include_str!("contracts/Multicall.hex"))),
        (GOVERNANCE, compiled(include_str!("contracts/Governance.hex"))),
    ]
}

/// Returns the code of the governance contract from rules version 2 on.
pub(crate) fn consortium() -> Bytes {
    compiled(include_str!("contracts/Consortium.hex"))
}

fn compiled(text: &str) -> Bytes {
    hex::decode(text.trim()).expect("the file is hexadecimal").into()
}

/// Returns the decision that a log announces, if it is the governance contract's.
pub(crate) fn decision_in(log: &Log) -> Option<Decision> {
    let [event, kind, account] = log.topics() else { return None };
    if log.address != GOVERNANCE || *event != keccak256("Decided(uint8,address,uint256)") {
        return None;
    }
    let value = U256::try_from_be_slice(&log.data.data)?;
    Decision::from_parts(&Parts { kind: kind[31], account: Address::from_word(*account), value })
}
