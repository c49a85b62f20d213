//! Integration tests of the lab, and checks of workspace-wide rules.

mod house;
mod layers;
mod links;
mod mutants;
mod networks;
mod released;
mod source;
mod tour;
