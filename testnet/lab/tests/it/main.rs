//! Integration tests of the lab.

mod networks;
mod programs;
mod tour;
