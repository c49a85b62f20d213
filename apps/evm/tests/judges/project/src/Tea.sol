// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity ^0.8.30;

import {ERC20} from "@openzeppelin/contracts/token/ERC20/ERC20.sol";
import {ERC721} from "@openzeppelin/contracts/token/ERC721/ERC721.sol";

contract Tea is ERC20("Tea", "TEA") {
    constructor(address owner) {
        _mint(owner, 1e24);
    }
}

contract Cup is ERC721("Cup", "CUP") {
    function mint(uint256 id) external {
        _mint(msg.sender, id);
    }
}
