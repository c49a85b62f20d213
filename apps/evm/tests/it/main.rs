//! Tests of the chain: its state machine alone, and on real nodes over loopback.

mod chain;
mod governance;
mod machine;
mod otterscan;
mod rpc;
mod rules;
mod support;
