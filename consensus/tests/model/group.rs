//! Four validators, their signatures and blocks.

use std::{sync::Arc, time::Duration};

use aether_consensus::proto::{
    block::{Block, Payload},
    pace::Pacing,
    simplex::{Config, Scheme, Tip},
};
use aether_core::{Domain, Hash, PublicKey, Signature};
use aether_light::{
    Applied, Choice, Evidence, GroupId, Header, SignedVote, Validator, Validators, Verify, Vote,
};

const SIGNATURE: Domain = Domain::new("aether test signature v1");

pub(crate) const NODES: u16 = 4;

/// A scheme that signs with a hash, so that the model can sign for the Byzantine validator.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Mock(PublicKey);

impl Mock {
    pub(crate) fn of(place: u16) -> Self {
        Self(key(place))
    }
}

fn sign(key: &PublicKey, digest: &Hash) -> Signature {
    let half = SIGNATURE.hasher().update(key.as_bytes()).update(digest.as_ref()).finish();
    let mut bytes = [0; 64];
    bytes[..32].copy_from_slice(half.as_ref());
    Signature::from_bytes(bytes)
}

impl Verify for Mock {
    fn verify(&self, key: &PublicKey, digest: &Hash, signature: &Signature) -> bool {
        sign(key, digest) == *signature
    }
}

impl Scheme for Mock {
    fn sign(&self, digest: &Hash) -> Signature {
        sign(&self.0, digest)
    }
}

fn group() -> GroupId {
    GroupId::from_hash(Hash::from_bytes([42; 32]))
}

fn key(place: u16) -> PublicKey {
    PublicKey::from_bytes([u8::try_from(place).unwrap() + 1; 32])
}

pub(crate) const fn vote(view: u64, choice: Choice) -> Vote {
    Vote { epoch: 0, view, choice }
}

pub(crate) fn signed(signer: u16, vote: Vote) -> SignedVote {
    SignedVote { vote, signer, signature: sign(&key(signer), &vote.digest(&group())) }
}

/// Returns evidence against a validator, in a view that is never reached.
pub(crate) fn evidence(of: u16) -> Evidence {
    let choice = |byte| Choice::Finalize(Hash::from_bytes([byte; 32]));
    let [one, other] = [1, 2].map(|byte| signed(of, vote(u64::MAX, choice(byte))));
    Evidence::new(one, other).unwrap()
}

/// Returns a configuration with a zero timeout, which fires whenever the model chooses.
pub(crate) fn config(me: u16) -> Config {
    let set = (0..NODES).map(|place| Validator { key: key(place), stake: 1 });
    Config {
        group: group(),
        epoch: 0,
        validators: Validators::unchecked(set.collect()).unwrap(),
        me: Some(me),
        pacing: Pacing { least: Duration::ZERO, most: Duration::ZERO },
        renewal: Duration::from_secs(3600),
    }
}

/// Returns the leader of a view, given equal stakes.
pub(crate) fn leader(view: u64) -> u16 {
    u16::try_from((view - 1) % u64::from(NODES)).unwrap()
}

pub(crate) fn begin() -> Tip {
    Tip { view: 0, height: 0, hash: *group().as_hash(), time: 0, applied: 0 }
}

pub(crate) const fn applied() -> Applied {
    let zero = Hash::from_bytes([0; 32]);
    Applied { height: 0, root: zero, snapshot: zero }
}

pub(crate) fn payload(item: &[u8]) -> Payload {
    let mut payload = Payload::default();
    assert!(payload.push(item));
    payload
}

/// Returns the blocks that a Byzantine leader may propose on a parent or the genesis: two valid
/// blocks, and blocks with false claims about the parent.
pub(crate) fn proposals(view: u64, parent: Option<&Block>) -> Vec<Arc<Block>> {
    let (height, parent_view, parent) = match parent {
        None => (0, 0, begin().hash),
        Some(block) => (block.header().height, block.header().view, *block.hash()),
    };
    let header = Header {
        height: height + 1,
        epoch: 0,
        view,
        parent_view,
        parent,
        proposer: leader(view),
        time: 0,
        items: 0,
        payload: Hash::from_bytes([0; 32]),
        applied: applied(),
        next: None,
    };
    let block = |header, item| Arc::new(Block::new(&group(), header, payload(item)));
    let other_views = (0..view).filter(|other| *other != parent_view);
    let mut blocks = vec![block(header, b"one"), block(header, b"other")];
    blocks.extend(other_views.map(|parent_view| block(Header { parent_view, ..header }, b"")));
    blocks
}
