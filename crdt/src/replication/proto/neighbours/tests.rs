//! A mesh of nodes that choose their links, in steps of a second.
