//! The examples' unit tests, which would otherwise need an executable for each example.

#![expect(dead_code, reason = "only the tests in these files run here")]

#[path = "../../src/auction.rs"]
mod auction;
#[path = "../../src/poll.rs"]
mod poll;
#[path = "../../src/titles/tests.rs"]
mod titles;
#[path = "../../src/titles/v1.rs"]
pub(crate) mod v1;
#[path = "../../src/titles/v2.rs"]
pub(crate) mod v2;
