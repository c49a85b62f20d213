// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity ^0.8.30;

/// Makes several calls in one. It has the interface and the revert reasons of Multicall3.
contract Multicall {
    struct Call { address target; bytes data; }
    struct OptionalCall { address target; bool mayFail; bytes data; }
    struct PayingCall { address target; bool mayFail; uint256 value; bytes data; }
    struct Outcome { bool success; bytes output; }

    function run(address target, bool mayFail, uint256 value, bytes calldata data)
        private returns (Outcome memory outcome)
    {
        (outcome.success, outcome.output) = target.call{value: value}(data);
        require(outcome.success || mayFail, "Multicall3: call failed");
    }

    function aggregate(Call[] calldata calls) external payable returns (uint256, bytes[] memory) {
        bytes[] memory outputs = new bytes[](calls.length);
        for (uint256 n; n < calls.length; n++) {
            outputs[n] = run(calls[n].target, false, 0, calls[n].data).output;
        }
        return (block.number, outputs);
    }

    function tryAggregate(bool mustSucceed, Call[] calldata calls)
        public payable returns (Outcome[] memory outcomes)
    {
        outcomes = new Outcome[](calls.length);
        for (uint256 n; n < calls.length; n++) {
            outcomes[n] = run(calls[n].target, !mustSucceed, 0, calls[n].data);
        }
    }

    function tryBlockAndAggregate(bool mustSucceed, Call[] calldata calls)
        public payable returns (uint256, bytes32, Outcome[] memory)
    {
        return (block.number, blockhash(block.number), tryAggregate(mustSucceed, calls));
    }

    function blockAndAggregate(Call[] calldata calls)
        external payable returns (uint256, bytes32, Outcome[] memory)
    {
        return tryBlockAndAggregate(true, calls);
    }

    function aggregate3(OptionalCall[] calldata calls)
        external payable returns (Outcome[] memory outcomes)
    {
        outcomes = new Outcome[](calls.length);
        for (uint256 n; n < calls.length; n++) {
            outcomes[n] = run(calls[n].target, calls[n].mayFail, 0, calls[n].data);
        }
    }

    function aggregate3Value(PayingCall[] calldata calls)
        external payable returns (Outcome[] memory outcomes)
    {
        outcomes = new Outcome[](calls.length);
        uint256 total;
        for (uint256 n; n < calls.length; n++) {
            total += calls[n].value;
            outcomes[n] = run(calls[n].target, calls[n].mayFail, calls[n].value, calls[n].data);
        }
        require(total == msg.value, "Multicall3: value mismatch");
    }

    function getBasefee() external view returns (uint256) { return block.basefee; }
    function getBlockHash(uint256 number) external view returns (bytes32) { return blockhash(number); }
    function getBlockNumber() external view returns (uint256) { return block.number; }
    function getChainId() external view returns (uint256) { return block.chainid; }
    function getCurrentBlockCoinbase() external view returns (address) { return block.coinbase; }
    function getCurrentBlockDifficulty() external view returns (uint256) { return block.prevrandao; }
    function getCurrentBlockGasLimit() external view returns (uint256) { return block.gaslimit; }
    function getCurrentBlockTimestamp() external view returns (uint256) { return block.timestamp; }
    function getEthBalance(address account) external view returns (uint256) { return account.balance; }
    function getLastBlockHash() external view returns (bytes32) { return blockhash(block.number - 1); }
}
