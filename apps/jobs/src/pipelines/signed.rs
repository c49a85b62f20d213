//! A pipeline's signed form.
//!
//! The signed terms are the id and the pipeline. Stored terms may also be *wrapped*: then a
//! placeholder with a marker as its `grep` stands in the pipeline's place, and the pipeline
//! follows.

use aether_core::{Domain, SecretKey};
use minicbor::{
    Decode, Decoder, Encode, Encoder,
    decode::Error as DecodeError,
    encode::{Error as EncodeError, Write},
};

use super::pipeline::Pipeline;
use crate::{
    error::Error,
    ids::{JobId, Key, decode, encode},
    permission::Signed,
};

const PIPELINE: Domain = Domain::new("aether 2026-12 pipeline v1");
/// The markers of wrapped terms. They are no valid `grep`, so no pipeline has one.
const MARKERS: [&str; 2] = [
    "*** upgrade this node: the pipeline has settings of version 2 ***",
    "*** upgrade this node: the pipeline has settings of version 3 ***",
];

/// What is signed.
struct Terms(JobId, Pipeline);

impl Pipeline {
    /// Signs the pipeline with a person's key, for an id from
    /// [`Pipelines::prepare`](super::Pipelines::prepare).
    pub fn sign(&self, id: JobId, key: &SecretKey) -> SignedPipeline {
        SignedPipeline(Signed::new(PIPELINE, &Terms(id, self.clone()), key))
    }
}

impl<C> Encode<C> for Terms {
    fn encode<W: Write>(
        &self,
        encoder: &mut Encoder<W>,
        _: &mut C,
    ) -> Result<(), EncodeError<W::Error>> {
        encoder.encode((self.0, &self.1))?.ok()
    }
}

impl<C> Decode<'_, C> for Terms {
    fn decode(decoder: &mut Decoder<'_>, _: &mut C) -> Result<Self, DecodeError> {
        let (id, first): (JobId, Pipeline) = decoder.decode()?;
        let is_wrapped = first.grep.as_deref().is_some_and(|grep| MARKERS.contains(&grep));
        Ok(Self(id, if is_wrapped { decoder.decode()? } else { first }))
    }
}

/// A pipeline with a person's signature, which each member checks before it runs a part.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct SignedPipeline(#[n(0)] Signed);

impl SignedPipeline {
    pub(super) const fn key(&self) -> Key {
        self.0.key
    }

    /// Verifies the signature, but not the settings.
    pub(super) fn open(&self) -> Result<(JobId, Pipeline), Error> {
        self.0.open(PIPELINE).map(|Terms(id, pipeline)| (id, pipeline))
    }

    /// Encodes this for another process.
    pub fn to_bytes(&self) -> Vec<u8> {
        encode(self)
    }

    /// Decodes the output of [`to_bytes`](Self::to_bytes), without verifying it.
    ///
    /// # Errors
    /// The bytes are malformed.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Error> {
        decode("signed pipeline", bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrapped_terms_decode_to_the_pipeline_that_follows() {
        let pipeline = Pipeline { top: Some(1), ..Pipeline::new("test", "in") };
        for marker in MARKERS {
            let placeholder = Pipeline { grep: Some(marker.into()), ..Pipeline::new("test", "in") };
            let bytes = [encode(&(JobId([0; 6]), placeholder)), encode(&pipeline)].concat();
            assert_eq!(minicbor::decode::<Terms>(&bytes).unwrap().1, pipeline);
        }
    }
}
