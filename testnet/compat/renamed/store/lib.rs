//! The former name of the package `aether-mesh-store`.

pub use renamed::*;
