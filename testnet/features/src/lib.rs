//! One set of features for all builds of the workspace. Only the manifest matters.
//!
//! Cargo chooses a dependency's features by the packages that a command selects, and compiles the
//! dependency, with all that stands on it, again for each choice. So every member has this crate as
//! a dev-dependency, and this crate asks for all features that any member uses. Then the tour,
//! `cargo test --workspace` and `cargo test -p NAME` share what is compiled. The crates below the
//! mesh name only `aether-features-external`, the third-party part.
//!
//! Cargo ignores the dev-dependencies of a library that a program embeds, so embedders get nothing
//! by this. The crates with pure protocols turn it on by their `default` feature, so that
//! `--no-default-features` still builds without libp2p.
//!
//! A test of `aether-rules` fails when a change of dependencies outdates the set. Then run
//! `cargo hakari generate` for third-party crates, or edit this crate's manifest for our own.
