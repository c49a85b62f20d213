//! Integration tests of the lab.

mod networks;
mod released;
mod tour;
