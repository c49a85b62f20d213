//! The former name of the package `aether-mesh-consensus`.

pub use renamed::*;
