//! Consensus proofs, and a light client that verifies them from bytes alone.
//!
//! Every proof rests on a certificate. With four validators, a certificate needs three signatures:
//!
//! ```
//! use aether_core::{Hash, SecretKey};
//! use aether_light::{Certificate, Choice, GroupId, Strict, Validator, Validators, Vote};
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let group = GroupId::from_hash(Hash::from_bytes([0; 32]));
//!     let keys = [1, 2, 3, 4].map(|seed| SecretKey::from_bytes([seed; 32]));
//!     let validators = keys.iter().map(|key| Validator { key: key.public(), stake: 1 });
//!     let set = Validators::new(validators)?;
//!
//!     let vote = Vote { epoch: 0, view: 1, choice: Choice::Finalize(Hash::from_bytes([7; 32])) };
//!     let sign = |key: &SecretKey| {
//!         let index = set.index(&key.public()).expect("the key is a validator's");
//!         (index, key.sign(&vote.digest(&group)))
//!     };
//!     let by_three = Certificate::new(vote, keys[..3].iter().map(sign));
//!     assert!(by_three.verify(&group, &set, &Strict).is_ok());
//!     let by_two = Certificate::new(vote, keys[..2].iter().map(sign));
//!     assert!(by_two.verify(&group, &set, &Strict).is_err());
//!     Ok(())
//! }
//! ```
//!
//! The crate needs no node, task or clock, so it fits into a wallet or a web page. It guarantees
//! that a client that starts from the correct [`Genesis`] and follows a chain of headers and
//! certificates accepts only blocks that the group's validators finalized, provided that Byzantine
//! validators never hold more than a third of an epoch's stake.
//!
//! In reading order:
//!
//! - [`Genesis`] and [`GroupId`]: the identity of a group.
//! - [`Validators`]: an epoch's validators, their stakes, and the quorum size.
//! - [`Vote`], [`Choice`], [`SignedVote`]: a validator's vote in a view.
//! - [`Certificate`]: a vote signed by a quorum.
//! - [`Header`], [`Applied`] and [`Inclusion`]: a block without its payload, and a proof that the
//!   payload contains an item.
//! - [`Proof`]: a self-contained proof that an item is final.
//! - [`RowProof`], [`StateRoot`] and [`sparse`]: proofs of a row's value, or absence, after a
//!   block.
//! - [`Handover`]: a proof of the next epoch's validator set.
//! - [`Checkpoint`]: the blocks and recoveries that a ticket vouches for.
//! - [`Evidence`]: two conflicting votes by one validator.
//! - [`LightClient`]: follows certificates from epoch to epoch.
//! - [`ProofFile`]: a proof with the handovers that lead to it, as nodes serve it.
//!
//! All encodings are stable, canonical, and versioned by their hash domains: changing any byte
//! either fails decoding or changes the hash.

mod certificate;
mod checkpoint;
mod client;
mod evidence;
mod group;
mod handover;
mod header;
mod proof;
mod proof_file;
pub mod sparse;
mod state;
mod validators;
mod vote;

pub use self::{
    certificate::{Certificate, CertificateError},
    checkpoint::Checkpoint,
    client::{LightClient, LightError},
    evidence::{Evidence, EvidenceError},
    group::{Genesis, GenesisError, GroupId},
    handover::Handover,
    header::{Applied, Header, HeaderError, Inclusion},
    proof::{Finality, Proof, ProofError},
    proof_file::{ProofFile, ProofFileError, Proved},
    state::{RowProof, StateRoot},
    validators::{Validator, Validators, ValidatorsError},
    vote::{Choice, SignedVote, Strict, Verify, Vote},
};
