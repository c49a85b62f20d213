//! The former name of the package `aether-mesh-core`.

pub use renamed::*;
