//! Ed25519 signatures, made with the validator's network key.

use arc_malachitebft_core_types::{
    PublicKey, SignedExtension, SignedMessage, SignedProposal, SignedVote, SigningScheme,
    ValidatorProof, VoteExtensionScope,
};
use arc_malachitebft_signing::{Error, Signer, VerificationResult, Verifier};
use async_trait::async_trait;
use borsh::{BorshDeserialize, BorshSerialize};
use libp2p_identity::{DecodingError, ed25519};

use crate::context::{Group, Place, Proposal, Vote};

/// Derives a validator's key from its index. A benchmark needs no secrecy.
pub(crate) fn key(place: Place) -> ed25519::Keypair {
    let secret = ed25519::SecretKey::try_from_bytes([place.0 + 1; 32]);
    secret.expect("any 32 bytes are a key").into()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, BorshSerialize, BorshDeserialize)]
pub(crate) struct Signature([u8; 64]);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ed25519;

impl SigningScheme for Ed25519 {
    type DecodingError = DecodingError;
    type Signature = Signature;
    type PublicKey = ed25519::PublicKey;
    type PrivateKey = ed25519::Keypair;

    fn decode_signature(bytes: &[u8]) -> Result<Signature, DecodingError> {
        // Map input of the wrong length to a signature that never verifies.
        Ok(Signature(bytes.try_into().unwrap_or([0; 64])))
    }

    fn encode_signature(signature: &Signature) -> Vec<u8> {
        signature.0.to_vec()
    }

    fn decode_public_key(bytes: &[u8]) -> Result<ed25519::PublicKey, DecodingError> {
        ed25519::PublicKey::try_from_bytes(bytes)
    }

    fn encode_public_key(key: &ed25519::PublicKey) -> Vec<u8> {
        key.to_bytes().to_vec()
    }
}

/// Returns the bytes to sign for a vote or proposal: a kind byte, then its encoding.
fn signed(kind: u8, message: &impl BorshSerialize) -> Vec<u8> {
    borsh::to_vec(&(kind, message)).expect("memory takes all bytes")
}

/// A signature verifier.
pub(crate) struct Checker;

fn check(key: &ed25519::PublicKey, bytes: &[u8], signature: &Signature) -> VerificationResult {
    VerificationResult::from_bool(key.verify(bytes, &signature.0))
}

#[async_trait]
impl Verifier<Group> for Checker {
    async fn verify_signed_vote(
        &self,
        vote: &Vote,
        signature: &Signature,
        key: &PublicKey<Group>,
    ) -> Result<VerificationResult, Error> {
        Ok(check(key, &signed(0, vote), signature))
    }

    async fn verify_signed_proposal(
        &self,
        proposal: &Proposal,
        signature: &Signature,
        key: &PublicKey<Group>,
    ) -> Result<VerificationResult, Error> {
        Ok(check(key, &signed(1, proposal), signature))
    }

    async fn verify_signed_vote_extension(
        &self,
        _: &VoteExtensionScope<Group>,
        (): &(),
        signature: &Signature,
        key: &PublicKey<Group>,
    ) -> Result<VerificationResult, Error> {
        Ok(check(key, &signed(2, &()), signature))
    }

    async fn verify_validator_proof(
        &self,
        proof: &ValidatorProof<Group>,
    ) -> Result<VerificationResult, Error> {
        let key = proof.decoded_public_key().map_err(Error::from_source)?;
        Ok(check(&key, &proof.preimage(), &proof.signature))
    }
}

/// A signer for one validator.
#[derive(Clone)]
pub(crate) struct KeySigner(pub(crate) ed25519::Keypair);

impl KeySigner {
    fn sign(&self, bytes: &[u8]) -> Signature {
        let signature = self.0.sign(bytes);
        Signature(signature.try_into().expect("a signature has 64 bytes"))
    }
}

#[async_trait]
impl Signer<Group> for KeySigner {
    async fn sign_vote(&self, vote: Vote) -> Result<SignedVote<Group>, Error> {
        let signature = self.sign(&signed(0, &vote));
        Ok(SignedMessage::new(vote, signature))
    }

    async fn sign_proposal(&self, proposal: Proposal) -> Result<SignedProposal<Group>, Error> {
        let signature = self.sign(&signed(1, &proposal));
        Ok(SignedMessage::new(proposal, signature))
    }

    async fn sign_vote_extension(
        &self,
        _: VoteExtensionScope<Group>,
        (): (),
    ) -> Result<SignedExtension<Group>, Error> {
        Ok(SignedMessage::new((), self.sign(&signed(2, &()))))
    }

    async fn sign_validator_proof(
        &self,
        key: Vec<u8>,
        peer: Vec<u8>,
    ) -> Result<ValidatorProof<Group>, Error> {
        let signature = self.sign(&ValidatorProof::<Group>::signing_bytes(&key, &peer));
        Ok(ValidatorProof::new(key, peer, signature))
    }
}
