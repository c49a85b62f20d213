//! Rules for the workspace's manifests, source and pages.
//!
//! These tests only read text, or run scripts on stand-ins. The package depends on no engine, so
//! that they can run before anything else is built.

#[cfg(target_os = "linux")]
mod ci;
mod features;
mod house;
mod layers;
mod links;
#[cfg(target_os = "linux")]
mod long_checks;
mod manual;
mod mutants;
mod omissions;
mod own_features;
mod source;
mod targets;
mod versions;
