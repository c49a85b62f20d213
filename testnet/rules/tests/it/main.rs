//! Rules for the workspace's manifests, source and pages.
//!
//! These tests only read text. The package depends on no other member, so that they can run before
//! anything else is built.

mod features;
mod house;
mod layers;
mod links;
mod manual;
mod mutants;
mod source;
mod versions;
