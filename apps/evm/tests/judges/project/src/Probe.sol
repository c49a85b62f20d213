// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity ^0.8.30;

contract Child {
    constructor(bool leaves) payable {
        if (leaves) selfdestruct(payable(tx.origin));
    }
}

/// Does one of many things, whose results depend on no block.
contract Probe {
    mapping(uint256 => uint256) public slots;
    event Did(uint256 indexed kind, uint256 indexed number, bytes32 result);
    error Refused(uint256 number);

    function act(uint256 kind, uint256 number) public payable returns (bytes32 result) {
        if (kind == 0) slots[number % 16] = number;
        if (kind == 1) delete slots[number % 16];
        if (kind == 2) revert("not today");
        if (kind == 3) revert Refused(number);
        if (kind == 4) slots[0] = 1 / (number - number);
        if (kind == 5) for (uint256 n; ; n++) slots[number + n] = 1;
        if (kind == 6) new Child{value: msg.value}(number % 2 == 0);
        if (kind == 7) new Child{salt: bytes32(number % 64)}(false);
        if (kind == 8) try this.act{gas: 90_000}(number % 6, number) {} catch {}
        if (kind == 9) result = sha256(abi.encode(number, ripemd160(abi.encode(number))));
        emit Did(kind, number, result);
    }

    // Uniswap v3 asks for its tokens back.
    function uniswapV3MintCallback(uint256 first, uint256 second, bytes calldata tokens) external {
        uniswapV3SwapCallback(int256(first), int256(second), tokens);
    }

    function uniswapV3SwapCallback(int256 first, int256 second, bytes calldata tokens) public {
        (address a, address b) = abi.decode(tokens, (address, address));
        string memory transfer = "transfer(address,uint256)";
        if (first > 0) forward(a, abi.encodeWithSignature(transfer, msg.sender, first));
        if (second > 0) forward(b, abi.encodeWithSignature(transfer, msg.sender, second));
    }

    function forward(address to, bytes memory input) public {
        (bool success,) = to.call(input);
        require(success, "the call failed");
    }
}
