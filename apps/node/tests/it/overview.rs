//! The whole mesh from one node.
