//! The contracts that every chain starts with. Their code is part of the genesis, and never
//! changes.
//!
//! The `.hex` files are the runtime code of the `.sol` files beside them, which the judges check.

use alloy_eips::eip2935::{HISTORY_STORAGE_ADDRESS, HISTORY_STORAGE_CODE};
use alloy_primitives::{Address, Bytes, U256, address, bytes, hex};

/// The address of a contract with the interface of Multicall3, where clients expect it.
pub const MULTICALL3: Address = address!("0xcA11bde05977b3631167028862bE2a173976CA11");

/// The address of the contract at which the governor schedules new rules.
pub const GOVERNANCE: Address = address!("0x000000000000000000000000000000000000aE00");

/// The slots of the governance contract.
pub(crate) const GOVERNOR_SLOT: U256 = U256::ZERO;
pub(crate) const NEXT_RULES_SLOT: U256 = U256::from_limbs([1, 0, 0, 0]);
pub(crate) const NEXT_BLOCK_SLOT: U256 = U256::from_limbs([2, 0, 0, 0]);
pub(crate) const EARLIER_RULES_SLOT: U256 = U256::from_limbs([3, 0, 0, 0]);

const CREATE2_DEPLOYER: Address = address!("0x4e59b44847b379578588920cA78FbF26c0B4956C");
const SAFE_FACTORY: Address = address!("0x914d7Fec6aaC8cd542e72Bca78B30650d45643d7");

/// What both are on Ethereum: the deterministic deployment proxy. Foundry checks its hash.
const CREATE2_CODE: Bytes = bytes!(
    "7fffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffe0"
    "3601600081602082378035828234f58015156039578182fd5b8082525050506014600cf3"
);

/// Returns the address and code of each contract.
pub(crate) fn all() -> [(Address, Bytes); 5] {
    let compiled = |text: &str| hex::decode(text.trim()).expect("the file is hexadecimal").into();
    [
        (CREATE2_DEPLOYER, CREATE2_CODE),
        (SAFE_FACTORY, CREATE2_CODE),
        (HISTORY_STORAGE_ADDRESS, HISTORY_STORAGE_CODE.clone()),
        (MULTICALL3, compiled(include_str!("contracts/Multicall.hex"))),
        (GOVERNANCE, compiled(include_str!("contracts/Governance.hex"))),
    ]
}
