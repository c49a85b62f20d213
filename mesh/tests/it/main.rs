//! Real swarms on loopback: adapters, discovery, back-pressure, shutdown.
//!
//! Tests run in real time, so they wait for conditions instead of sleeping, with timeouts long
//! enough that only a bug triggers them.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]
#![expect(clippy::disallowed_methods, reason = "the attacker's task ends with the test")]

mod support;
mod unidentified;

mod blobs;
mod closed;
mod discovery;
mod distant;
mod embedding;
mod hostile;
mod large;
mod names;
mod node;
mod pings;
mod private;
mod relays;
mod services;
mod splits;
mod stock_peers;
mod streams;
mod topics;
mod transports;
