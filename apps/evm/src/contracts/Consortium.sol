// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity ^0.8.30;

import {Governance} from "./Governance.sol";

/// The governance contract from version 2 of the rules on. It only announces the governor's
/// decisions. Nodes carry them out at the end of the block, and write the settings and lists here.
contract Consortium is Governance {
    enum Kind {
        GasPrice,
        GasLimit,
        TransactionGas,
        ContractSize,
        FeeRecipient,
        RestrictSenders,
        RestrictDeployers,
        AllowSender,
        AllowDeployer,
        Mint
    }

    uint64 public gasPrice;
    uint64 public gasLimit;
    uint64 public transactionGas;
    uint64 public contractSize;
    address public feeRecipient;
    bool public restrictsSenders;
    bool public restrictsDeployers;
    /// The first block that had these rules.
    uint64 private since;

    event Decided(Kind indexed kind, address indexed account, uint256 value);

    function maySend(address account) external view returns (bool) {
        return !restrictsSenders || isListed(1, account);
    }

    function mayDeploy(address account) external view returns (bool) {
        return !restrictsDeployers || isListed(2, account);
    }

    function setGasPrice(uint256 price) external {
        require(price <= type(uint64).max, "the gas price must be below 2^64 wei");
        decide(Kind.GasPrice, address(0), price);
    }

    function setGasLimit(uint256 limit) external {
        decideGas(Kind.GasLimit, limit);
    }

    function setTransactionGas(uint256 limit) external {
        decideGas(Kind.TransactionGas, limit);
    }

    function setContractSize(uint256 size) external {
        require(size >= 1024 && size <= 131072, "the size must be 1024 to 131072 bytes");
        decide(Kind.ContractSize, address(0), size);
    }

    /// With the zero address, fees are burned.
    function setFeeRecipient(address account) external {
        decide(Kind.FeeRecipient, account, 0);
    }

    function restrictSenders(bool isRestricted) external {
        decide(Kind.RestrictSenders, address(0), isRestricted ? 1 : 0);
    }

    function restrictDeployers(bool isRestricted) external {
        decide(Kind.RestrictDeployers, address(0), isRestricted ? 1 : 0);
    }

    function allowSender(address account, bool isAllowed) external {
        decide(Kind.AllowSender, account, isAllowed ? 1 : 0);
    }

    function allowDeployer(address account, bool isAllowed) external {
        decide(Kind.AllowDeployer, account, isAllowed ? 1 : 0);
    }

    function mint(address account, uint256 amount) external {
        require(amount > 0 && amount <= type(uint128).max, "the amount must be 1 to 2^128 - 1 wei");
        decide(Kind.Mint, account, amount);
    }

    function decideGas(Kind kind, uint256 limit) private {
        require(limit >= 1e6 && limit <= 1e9, "the limit must be 1000000 to 1000000000 gas");
        decide(kind, address(0), limit);
    }

    function decide(Kind kind, address account, uint256 value) private onlyGovernor {
        emit Decided(kind, account, value);
    }

    /// A list is a range of slots instead of a mapping, so that nodes can enumerate it.
    function isListed(uint256 list, address account) private view returns (bool listed) {
        uint256 position = (list << 160) | uint160(account);
        assembly {
            listed := sload(position)
        }
    }
}
