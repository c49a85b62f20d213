// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity ^0.8.30;

/// Schedules new execution rules. Nodes read the first three slots.
contract Governance {
    address public governor;
    uint256 public nextRules;
    uint256 public nextBlock;
    uint256 private earlierRules;

    event Scheduled(uint256 rules, uint256 fromBlock);
    event GovernorChanged(address governor);

    modifier onlyGovernor() {
        require(governor != address(0) && msg.sender == governor, "only the governor may do this");
        _;
    }

    /// Returns the version of the rules in force. A chain starts with 1.
    function rules() public view returns (uint256) {
        uint256 version = block.number >= nextBlock ? nextRules : earlierRules;
        return version == 0 ? 1 : version;
    }

    /// Replaces the upgrade that is not in force yet. The current version cancels it.
    function schedule(uint256 version, uint256 fromBlock) external onlyGovernor {
        require(fromBlock > block.number, "the block is not in the future");
        earlierRules = rules();
        require(version >= earlierRules, "the version is older than the current one");
        (nextRules, nextBlock) = (version, fromBlock);
        emit Scheduled(version, fromBlock);
    }

    function setGovernor(address next) external onlyGovernor {
        governor = next;
        emit GovernorChanged(next);
    }
}
