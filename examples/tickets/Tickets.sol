// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity ^0.8.24;

/// The seats of one event. Each account may hold one, and pass it on.
contract Tickets {
    uint256 public immutable seats;
    address[] private holders;
    /// Counted from 1, so that 0 means none.
    mapping(address => uint256) private seatOf;

    constructor(uint256 count) {
        seats = count;
    }

    function take() external {
        require(holders.length < seats, "all tickets are taken");
        require(seatOf[msg.sender] == 0, "you have a ticket already");
        holders.push(msg.sender);
        seatOf[msg.sender] = holders.length;
    }

    function give(address to) external {
        uint256 seat = seatOf[msg.sender];
        require(seat != 0, "you have no ticket");
        require(seatOf[to] == 0, "they have a ticket already");
        delete seatOf[msg.sender];
        seatOf[to] = seat;
        holders[seat - 1] = to;
    }

    function guests() external view returns (address[] memory) {
        return holders;
    }
}
