//! The features of third-party crates, for `aether-features`. Only the manifest matters.
