//! The wire encoding of Malachite's messages.

use std::io;

use arc_malachitebft_app_channel::app::consensus::LivenessMsg;
use arc_malachitebft_app_channel::app::types::{
    ProposedValue, SignedConsensusMsg,
    codec::{Codec, HasEncodedLen},
    core::{
        CommitCertificate, ExtendedCommitCertificate, PolkaCertificate, ValidatorProof,
        VoteExtensions,
    },
    streaming::StreamMessage,
    sync::{RawDecidedValue, Request, Response, Status},
};
use arc_malachitebft_sync::ValueResponse;
use borsh::BorshDeserialize as _;
use bytes::Bytes;

use crate::{
    context::{Group, Height, Part},
    keys::Signature,
};

/// A Borsh codec.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plain;

macro_rules! as_it_is {
    ($($message:ty),+ $(,)?) => {$(
        impl Codec<$message> for Plain {
            type Error = io::Error;

            fn decode(&self, bytes: Bytes) -> io::Result<$message> {
                borsh::from_slice(&bytes)
            }

            fn encode(&self, message: &$message) -> io::Result<Bytes> {
                borsh::to_vec(message).map(Bytes::from)
            }
        }
    )+};
}

as_it_is!(
    Part,
    StreamMessage<Part>,
    SignedConsensusMsg<Group>,
    LivenessMsg<Group>,
    ProposedValue<Group>,
    PolkaCertificate<Group>,
    Status<Group>,
    Request<Group>,
);

impl Codec<ValidatorProof<Group>> for Plain {
    type Error = io::Error;

    fn decode(&self, bytes: Bytes) -> io::Result<ValidatorProof<Group>> {
        let (key, peer, signature) = <(_, _, Signature)>::try_from_slice(&bytes)?;
        Ok(ValidatorProof::new(key, peer, signature))
    }

    fn encode(&self, proof: &ValidatorProof<Group>) -> io::Result<Bytes> {
        let parts = (&proof.public_key, &proof.peer_id, &proof.signature);
        borsh::to_vec(&parts).map(Bytes::from)
    }
}

/// A decided value, as sent to a lagging validator. Vote extensions are unused.
type Decided = (Bytes, CommitCertificate<Group>);

impl Codec<Response<Group>> for Plain {
    type Error = io::Error;

    fn decode(&self, bytes: Bytes) -> io::Result<Response<Group>> {
        let (start, values) = <(Height, Vec<Decided>)>::try_from_slice(&bytes)?;
        let values = values.into_iter().map(|(bytes, certificate)| decided(bytes, certificate));
        Ok(Response::ValueResponse(ValueResponse::new(start, values.collect())))
    }

    fn encode(&self, response: &Response<Group>) -> io::Result<Bytes> {
        let Response::ValueResponse(ValueResponse { start_height, values }) = response;
        let plain = |value: &RawDecidedValue<Group>| -> Decided {
            (value.value_bytes.clone(), value.certificate.trim_vote_extensions())
        };
        let values: Vec<Decided> = values.iter().map(plain).collect();
        borsh::to_vec(&(start_height, values)).map(Bytes::from)
    }
}

impl HasEncodedLen<Response<Group>> for Plain {
    fn encoded_len(&self, response: &Response<Group>) -> io::Result<usize> {
        self.encode(response).map(|bytes| bytes.len())
    }
}

/// Builds a decided value in Malachite's representation.
pub(crate) fn decided(
    bytes: Bytes,
    certificate: CommitCertificate<Group>,
) -> RawDecidedValue<Group> {
    let extensions = VoteExtensions::default();
    let certificate =
        ExtendedCommitCertificate::from_commit_certificate_and_extensions(certificate, extensions);
    RawDecidedValue::new(bytes, certificate)
}
