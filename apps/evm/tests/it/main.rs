//! Tests of the chain: its state machine alone, and on real nodes over loopback.

mod chain;
mod dev;
mod endpoint;
mod genesis;
mod governance;
mod history;
mod machine;
mod mempool;
mod otterscan;
mod rpc;
mod rules;
mod simulate;
mod support;
