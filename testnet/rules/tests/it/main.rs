//! Rules for the workspace's manifests, source and pages.
//!
//! These tests only read text. The package depends on no other member, so that they can run before
//! anything else is built.

// The platform that `.config/hakari.toml` names.
#[cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
mod features;
mod house;
mod layers;
mod links;
mod mutants;
mod source;
mod versions;
