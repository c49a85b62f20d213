//! The mesh's protocols, without libp2p: pure state machines shared by the drivers, the simulator
//! and the fuzzer (see [`aether_core::Protocol`]).
//!
//! | module | responsibility |
//! |---|---|
//! | [`envelope`] | the signed message format |
//! | [`link`] | direct frames between neighbours, outside gossip |
//! | [`outbox`] | coalescing, sealing and sending messages, paced by their readers |
//! | [`inbox`] | deduplication, ordered delivery and gap repair |
//! | [`roster`] | membership and failure detection |
//! | [`access`] | admission to a closed mesh, and its expiry |
//! | [`budget`] | per-peer rate limits and bans |
//! | [`blob`] | blob transfer and provider discovery |
//! | [`service`] | service discovery and the lifecycle of calls |
//!
//! Gossip spreads envelopes quickly, and envelopes that gossip loses are requested over the link
//! protocol. Both paths deliver to the inbox.

#[doc(inline)]
pub use crate::{
    access::proto as access,
    blobs::proto as blob,
    common::proto::budget,
    link::proto as link,
    membership::proto as roster,
    pubsub::proto::{envelope, inbox, outbox, reference},
    services::proto as service,
};
