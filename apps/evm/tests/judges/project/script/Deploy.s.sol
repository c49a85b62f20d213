// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity ^0.8.30;

import {Tea} from "../src/Tea.sol";

interface Vm {
    function startBroadcast() external;
}

contract Deploy {
    function run() external {
        Vm(address(uint160(uint256(keccak256("hevm cheat code"))))).startBroadcast();
        Tea tea = new Tea{salt: bytes32(block.number)}(msg.sender);
        for (uint160 n = 1; n <= 5; n++) tea.transfer(address(0x1000 + n), n);
    }
}
