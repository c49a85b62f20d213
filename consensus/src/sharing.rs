//! Sharing the transactions that wait in the mempools of a group's members.
//!
//! Most transactions are final before their senders are answered, and never come here. A mempool
//! hands over the others, such as those behind a nonce gap. They are written to a journal, and
//! passed to the mempools of all members, which check them as if a client had sent them.
//!
//! Each member opens a stream to each validator. It sends its own transactions, and gets all that
//! the validator holds. A *round* is a ping on each stream, which is answered behind those
//! transactions. A member ends a round with a quorum before it acknowledges a transaction, and
//! another before it calls one unknown. Two quorums share an honest validator, so every member
//! knows what any has acknowledged. Without a quorum, a round includes all who answer.
//!
//! The same streams carry [bookmarks](proto::Bookmarks), with which a client goes on reading at one
//! member where it has stopped at another.

#[cfg(feature = "net")]
mod handle;
#[cfg(feature = "net")]
mod journal;
#[cfg(feature = "net")]
mod metrics;
// For the mempools of `aether-ledger` and `aether-evm`. It may change with any release.
#[cfg(feature = "net")]
#[doc(hidden)]
pub mod nonces;
pub mod proto;
#[cfg(feature = "net")]
mod switchboard;
#[cfg(feature = "net")]
mod task;

#[cfg(feature = "net")]
pub use self::{
    handle::{Offer, Pool, Sharing},
    metrics::{Census, Event},
    task::SharingTask,
};
