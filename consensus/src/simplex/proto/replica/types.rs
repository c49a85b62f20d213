//! What the driver and the protocol tell each other.

use std::{sync::Arc, time::Duration};

use aether_core::{Hash, Signature};
use aether_light::{Applied, Certificate, Evidence, GroupId, Validators, Verify};

use crate::simplex::proto::{
    block::{Block, Payload},
    message::Message,
    pace::Pacing,
    record::Record,
};

/// The local number of a peer in this group. Validators use their index; the driver assigns higher
/// numbers to followers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer(pub u32);

impl Peer {
    /// Returns the peer number of a validator.
    pub const fn validator(place: u16) -> Self {
        Self(place as u32)
    }
}

/// A signature scheme for votes.
pub trait Scheme: Verify {
    /// Signs a digest with this validator's key. Signing must be deterministic.
    fn sign(&self, digest: &Hash) -> Signature;
}

/// A member's configuration for one epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The group.
    pub group: GroupId,
    /// The epoch number.
    pub epoch: u64,
    /// The epoch's validator set.
    pub validators: Validators,
    /// This node's validator index, or `None` for a follower.
    pub me: Option<u16>,
    /// The bounds of the view timeout.
    pub pacing: Pacing,
    /// The interval at which a voting validator asks its peers to record a new incarnation number.
    /// Restoring the log from a backup older than this interval is detected.
    pub renewal: Duration,
}

impl Config {
    /// Whether this node is a validator whose own stake is a quorum.
    pub(crate) fn decides_alone(&self) -> bool {
        self.me.is_some_and(|me| self.validators.stake(me) >= self.validators.quorum())
    }
}

/// The parameters of a new epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Epoch {
    /// The epoch number.
    pub number: u64,
    /// The epoch's validator set.
    pub validators: Validators,
    /// This node's validator index, or `None` for a follower.
    pub me: Option<u16>,
}

/// The latest finalized block in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Tip {
    /// The view that finalized the block, or 0 if it ended the previous epoch.
    pub view: u64,
    /// The block height.
    pub height: u64,
    /// The block hash, or the group id before the first block.
    pub hash: Hash,
    /// The block time.
    pub time: u64,
    /// The height of the state that the block commits to.
    pub applied: u64,
}

/// The contents of a block to be proposed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Draft {
    /// The time by the proposer's clock, in milliseconds since 1970.
    pub time: u64,
    /// The latest state that this member has applied.
    pub applied: Applied,
    /// The items to agree on.
    pub payload: Payload,
    /// The hash of the next epoch's validator set, if this block is to end the epoch.
    pub next: Option<Hash>,
}

/// An input to the protocol.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Input {
    /// A message arrived over an authenticated link.
    Message {
        /// The sender.
        from: Peer,
        /// The message.
        message: Message,
    },
    /// The deadline from `poll_timeout` has passed.
    Timeout,
    /// Whether the application has something to agree on.
    Work(bool),
    /// The reply to [`Output::Build`].
    Draft {
        /// The view of the request.
        view: u64,
        /// The block, or `None` if there is nothing to propose after all.
        draft: Option<Draft>,
    },
    /// The reply to [`Output::Verify`]. All members must reach the same verdict, except on a block
    /// whose time is still in the future.
    Verdict {
        /// The block hash.
        block: Hash,
        /// Whether the application accepts the block.
        is_valid: bool,
    },
    /// All blocks finalized up to this view are on disk.
    Stored {
        /// The view's epoch.
        epoch: u64,
        /// The view.
        view: u64,
    },
    /// The store is ahead of the protocol. Either a whole epoch is on disk, so the next epoch may
    /// start, or the application has installed a snapshot of a later block.
    Resumed {
        /// The epoch of the next block, if it is a later one.
        epoch: Option<Epoch>,
        /// The latest stored block.
        tip: Tip,
        /// The certificate that finalized the block, if known.
        finalization: Option<Certificate>,
    },
    /// A link to a peer was established.
    Connected(Peer),
}

/// The recipients of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum To {
    /// All other validators.
    Validators,
    /// All followers.
    Followers,
    /// All connected peers.
    Everybody,
    /// A single peer.
    Peer(Peer),
}

/// A protocol violation that no honest peer commits. The peer's link may be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Fault {
    /// A signature that doesn't verify.
    Signature,
    /// An invalid certificate.
    Certificate,
    /// A vote or proposal in the name of another validator, or of one that doesn't exist.
    Impostor,
    /// Finalized blocks that do not form a chain, or do not extend the known chain.
    Chunk,
    /// Invalid evidence.
    Evidence,
}

/// An action for the driver. Outputs take effect in order: nothing that follows a
/// [`Persist`](Self::Persist) may be sent or shown before the record is synced.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Output {
    /// Append a record to the log. All later outputs wait until it is on disk.
    Persist(Record),
    /// Send a message.
    Send {
        /// The recipients.
        to: To,
        /// The message.
        message: Message,
    },
    /// Build a block to propose, and reply with [`Input::Draft`].
    Build {
        /// The view in which the block would be proposed.
        view: u64,
        /// The unfinalized ancestors, oldest first. Their items must not be proposed again.
        ancestors: Vec<Arc<Block>>,
        /// Whether to build a block even if it would be empty, because its ancestors are not final
        /// yet.
        even_empty: bool,
    },
    /// Check whether the application accepts a block, and reply with [`Input::Verdict`].
    Verify {
        /// The block.
        block: Arc<Block>,
        /// The unfinalized ancestors, oldest first.
        ancestors: Vec<Arc<Block>>,
    },
    /// A block is final. Blocks are output in order, once per incarnation; report [`Input::Stored`]
    /// when they are on disk. A block that commits to the next epoch's validators is the last;
    /// report [`Input::Resumed`] when it is on disk.
    Finalized {
        /// The block.
        block: Arc<Block>,
        /// The certificate, or `None` if the block is final because of a descendant, which is
        /// output next.
        finalization: Option<Certificate>,
    },
    /// A validator equivocated. Output once per offender.
    Evidence(Evidence),
    /// A peer misbehaved.
    Penalize {
        /// The peer.
        peer: Peer,
        /// The violation.
        fault: Fault,
    },
    /// Send a peer a [chunk](crate::proto::message::Chunk) of any finalized blocks above a height.
    Serve {
        /// The recipient.
        to: Peer,
        /// The height.
        after: u64,
    },
}
