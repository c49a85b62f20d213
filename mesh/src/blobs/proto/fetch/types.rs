//! Configuration, inputs and outputs of the fetch protocol.

use std::{ops::Range, time::Duration};

use aether_core::PublicKey;

use crate::blobs::proto::{Ranges, frame::EndReason};

/// Configuration for fetching one blob.
#[derive(Clone, Debug)]
pub struct Config {
    /// Maximum number of providers used concurrently. More help if each is slow, and cost a stream
    /// each.
    pub max_parallel: usize,
    /// Maximum number of providers remembered, including banned ones.
    pub max_peers: usize,
    /// Maximum blob size in bytes. Providers that claim more aren't used.
    pub max_size: u64,
    /// How much data to keep requested from each provider, measured in transfer time. A higher
    /// value wastes more when a provider is lost or another is faster; a lower one leaves the
    /// stream idle.
    pub ahead: Duration,
    /// Maximum number of groups in flight from one provider.
    pub max_ahead: u64,
    /// Maximum groups per request, at most [`MAX_ASK_GROUPS`](super::super::frame::MAX_ASK_GROUPS).
    pub max_ask: u64,
    /// Timeout for a provider to advertise its groups.
    pub open_timeout: Duration,
    /// Time without verified data after which a provider's requests go to other providers.
    pub stall_timeout: Duration,
    /// A provider's backoff after its first loss or stall. Doubles with each further one.
    pub rest: Duration,
    /// Consecutive losses, stalls and failures after which a provider isn't retried unless it is
    /// found again.
    pub max_losses: u32,
    /// Number of times a provider may fail to send advertised groups. An honest one may have lost
    /// them in the meantime.
    pub max_false_claims: u32,
    /// Maximum number of groups per download requested from a second provider because the first is
    /// slow.
    pub max_excess: u64,
    /// Number of groups to prefetch after a range that a reader wants.
    pub read_ahead: u64,
    /// The group to start at, modulo the group count. Nodes that fetch the same blob concurrently
    /// from different starting points can exchange parts, so their common source uploads the blob
    /// about once instead of once per node.
    pub begin: u64,
    /// Maximum number of reader ranges prioritized at a time.
    pub max_wants: usize,
    /// Interval between checks for a slow provider to replace.
    pub review: Duration,
    /// Number of usable providers below which the fetch searches for more.
    pub enough_peers: usize,
    /// Initial interval between searches for providers. Doubles with each search.
    pub want_interval: Duration,
    /// Maximum interval between searches for providers.
    pub max_want_interval: Duration,
    /// Time without any verified data after which the fetch fails.
    pub patience: Duration,
    /// Minimum interval between progress reports.
    pub progress_interval: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_parallel: 8,
            max_peers: 128,
            max_size: 1 << 42,
            ahead: Duration::from_millis(750),
            max_ahead: 2048,
            max_ask: 256,
            open_timeout: Duration::from_secs(10),
            stall_timeout: Duration::from_secs(8),
            rest: Duration::from_secs(1),
            max_losses: 6,
            max_false_claims: 3,
            max_excess: 256,
            read_ahead: 64,
            begin: 0,
            max_wants: 16,
            review: Duration::from_secs(10),
            enough_peers: 3,
            want_interval: Duration::from_secs(1),
            max_want_interval: Duration::from_secs(60),
            patience: Duration::from_secs(120),
            progress_interval: Duration::from_millis(100),
        }
    }
}

/// An input to the fetch protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// A peer may hold the blob.
    Found {
        /// The provider.
        peer: PublicKey,
        /// Whether to try this peer first, because the user or the source of the blob id suggested
        /// it.
        preferred: bool,
    },
    /// A provider advertised its groups with [`Frame::Held`](super::super::frame::Frame::Held).
    Held {
        /// The provider.
        peer: PublicKey,
        /// The claimed size.
        size: u64,
        /// The advertised groups.
        groups: Ranges,
    },
    /// A provider reported that it has no part of the blob.
    NotHeld {
        /// The provider.
        peer: PublicKey,
    },
    /// Requested groups were verified against the size that their provider claims, and were
    /// written. Durability is up to the store: groups lost in a crash are requested again.
    Verified {
        /// The provider that sent them.
        peer: PublicKey,
        /// The request they answer.
        ask: u32,
        /// The verified groups.
        groups: Range<u64>,
    },
    /// A provider sent bytes that fail verification, or otherwise violated the protocol.
    Wrong {
        /// The provider.
        peer: PublicKey,
        /// The violation.
        fault: Blame,
    },
    /// A provider ended a request before sending all of it.
    Ended {
        /// The provider.
        peer: PublicKey,
        /// The request number.
        ask: u32,
        /// The reason.
        why: EndReason,
    },
    /// A provider has no capacity for a request, or for the whole stream.
    Busy {
        /// The provider.
        peer: PublicKey,
        /// The request number, or 0 for the stream.
        ask: u32,
        /// The delay that the provider requests before a retry.
        retry_after: Duration,
    },
    /// A provider's stream can't be opened, or has ended.
    Lost {
        /// The provider.
        peer: PublicKey,
    },
    /// A reader is waiting for these groups, so they are fetched first, in order. Replaces the
    /// reader's previous range. Readers beyond `max_wants` are ignored; their groups still arrive,
    /// but later.
    Want {
        /// The reader's number.
        reader: u64,
        /// The groups. Any beyond the end of the blob are ignored.
        groups: Range<u64>,
    },
    /// A reader is no longer waiting.
    Unwant {
        /// The reader's number.
        reader: u64,
    },
    /// The store can't be written.
    StoreFailed,
    /// The blob is no longer wanted.
    Cancel,
    /// The requested timeout has elapsed.
    Timeout,
}

/// An action for the driver of a fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Open a stream to this peer and send [`Frame::Get`](super::super::frame::Frame::Get).
    Open {
        /// The provider.
        peer: PublicKey,
    },
    /// Close this peer's stream, and report no further input from it, not even its loss.
    Close {
        /// The provider.
        peer: PublicKey,
    },
    /// Send this request, and verify the response assuming a blob of `size` bytes.
    Ask {
        /// The provider.
        peer: PublicKey,
        /// The request number.
        ask: u32,
        /// The size that the provider claims.
        size: u64,
        /// The groups.
        groups: Ranges,
    },
    /// Cancel this request. Drop any further pieces of it unread.
    Cancel {
        /// The provider.
        peer: PublicKey,
        /// The request number.
        ask: u32,
    },
    /// The blob's size is confirmed, because the last group was verified against it.
    Proved {
        /// The blob's size in bytes.
        size: u64,
    },
    /// This peer misbehaved and is banned for this download. Penalize it, and report to the
    /// [finder](super::super::finder) that it isn't a holder.
    Blame {
        /// The provider.
        peer: PublicKey,
        /// The violation.
        blame: Blame,
    },
    /// This peer has no part of the blob. Report that to the [finder](super::super::finder).
    Useless {
        /// The provider.
        peer: PublicKey,
    },
    /// Search for more providers, and report each with [`Input::Found`].
    WantProviders,
    /// A progress report, emitted at most once per `progress_interval`.
    Progress {
        /// Groups held.
        held: u64,
        /// Total number of groups.
        of: u64,
    },
    /// The blob is complete. This is the last output.
    Done,
    /// The download failed. This is the last output.
    Failed(Failure),
}

/// A violation that no honest provider commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[non_exhaustive]
pub enum Blame {
    /// Sent bytes that aren't the blob's.
    #[error("sent data that does not match the blob's hash")]
    WrongBytes,
    /// Claimed a false size, or two different sizes.
    #[error("reported a wrong blob size")]
    FalseSize,
    /// Failed too often to send groups it had advertised.
    #[error("advertised data that it failed to send")]
    FalseClaim,
    /// Sent a malformed or unexpected frame.
    #[error("violated the protocol")]
    Protocol,
}

/// The reason a provider couldn't be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[non_exhaustive]
#[doc(alias = "Trouble")]
pub enum ProviderError {
    /// The provider misbehaved.
    #[error(transparent)]
    Lied(#[from] Blame),
    /// The provider holds no part of the blob.
    #[error("does not have the blob")]
    NotHeld,
    /// The provider claims a size above the limit.
    #[error("reported a blob size above the limit")]
    TooLarge,
    /// The provider never responded, or stalled.
    #[error("stopped responding")]
    Silent,
    /// The stream couldn't be opened, or ended.
    #[error("could not be reached or disconnected")]
    Lost,
    /// The provider has no capacity.
    #[error("is busy")]
    Busy,
    /// The provider can't read its own store.
    #[error("failed to read the blob from its store")]
    Failed,
}

/// A failed download: the reason, and the errors of the providers that were tried.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Failure {
    /// The reason for the failure.
    pub reason: Reason,
    /// The last error of each provider that had one; at most `max_peers` entries.
    pub peers: Vec<(PublicKey, ProviderError)>,
}

/// The reason a download failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Reason {
    /// The user cancelled the download.
    #[error("the download was cancelled")]
    Cancelled,
    /// The store failed.
    #[error("failed to write the blob; check the disk and try again")]
    Store,
    /// No data arrived within the `patience` timeout.
    #[error("no reachable peer provides the blob; try again when a peer that has it is online")]
    NoProviders,
}

/// Cumulative statistics of a fetch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Verified groups that were new.
    pub verified: u64,
    /// Verified groups that were already held.
    pub excess: u64,
    /// Groups requested from a second provider because the first was slow.
    pub doubled: u64,
    /// Requests sent.
    pub asks: u64,
    /// Provider stalls.
    pub stalls: u64,
    /// Verified groups that arrived after their request had ended. They don't count as stored.
    pub late: u64,
}
