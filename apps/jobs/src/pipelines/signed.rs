//! A pipeline's signed form.
//!
//! The first release skips the settings that it doesn't know. So a pipeline that uses one is signed
//! behind a *stand-in*, which that release can list and delete, but refuses to create or run.

use aether_core::{Domain, SecretKey};
use minicbor::{
    Decode, Decoder, Encode, Encoder,
    decode::Error as DecodeError,
    encode::{Error as EncodeError, Write},
};

use super::{format::EventFormat, pipeline::Pipeline, window::Window};
use crate::{
    error::Error,
    ids::{JobId, Key, decode, encode},
    permission::Signed,
};

const PIPELINE: Domain = Domain::new("aether 2026-12 pipeline v1");
/// A stand-in's `grep`, which is invalid, and is shown in the error. A release that adds settings
/// must use another for them.
const STAND_IN: &str = "*** upgrade this node: the pipeline has settings of version 2 ***";
/// The same for `--end-at`, which release 0.1.1 would skip.
const STAND_IN_3: &str = "*** upgrade this node: the pipeline has settings of version 3 ***";

/// What is signed.
struct Terms(JobId, Pipeline);

impl Pipeline {
    /// Signs the pipeline with a person's key, for an id from
    /// [`Pipelines::prepare`](super::Pipelines::prepare).
    pub fn sign(&self, id: JobId, key: &SecretKey) -> SignedPipeline {
        SignedPipeline(Signed::new(PIPELINE, &Terms(id, self.clone()), key))
    }

    fn needs_stand_in(&self) -> bool {
        let times = self.times().unwrap_or_default();
        self.format.is_some()
            || self.time_format.is_some()
            || self.time_zone.is_some()
            || self.top.is_some()
            || self.skips_bad_lines
            || !self.uses_clock()
            || matches!(self.window, Some(Window::Calendar(_)))
            || self.folds.iter().any(|fold| fold.is_new())
            || self.conditions.iter().any(|condition| condition.test(&times).is_of_times())
            || self.is_stand_in()
    }

    fn is_stand_in(&self) -> bool {
        matches!(self.grep.as_deref(), Some(STAND_IN | STAND_IN_3))
    }
}

impl<C> Encode<C> for Terms {
    fn encode<W: Write>(
        &self,
        encoder: &mut Encoder<W>,
        _: &mut C,
    ) -> Result<(), EncodeError<W::Error>> {
        let Self(id, pipeline) = self;
        if !pipeline.needs_stand_in() {
            return encoder.encode((id, pipeline))?.ok();
        }
        let has_end =
            matches!(&pipeline.format, Some(EventFormat::Csv(hints)) if hints.end_at.is_some());
        let stand_in = Pipeline {
            to: pipeline.to.clone(),
            parts: pipeline.parts,
            grep: Some(if has_end { STAND_IN_3 } else { STAND_IN }.into()),
            ..Pipeline::new(&pipeline.name, &pipeline.from)
        };
        encoder.encode((id, stand_in))?.encode(pipeline)?.ok()
    }
}

impl<C> Decode<'_, C> for Terms {
    fn decode(decoder: &mut Decoder<'_>, _: &mut C) -> Result<Self, DecodeError> {
        let (id, first): (JobId, Pipeline) = decoder.decode()?;
        Ok(Self(id, if first.is_stand_in() { decoder.decode()? } else { first }))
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
    use crate::{
        fold::Fold,
        pipelines::{Hints, Period},
    };

    #[test]
    fn the_end_of_a_table_has_a_stand_in_that_release_0_1_1_refuses() {
        let mut hints = Hints::NONE;
        hints.end_at = Some("Source".into());
        let format = Some(EventFormat::Csv(hints));
        let pipeline = Pipeline { format, ..Pipeline::new("test", "in") };
        let signed = pipeline.sign(JobId([0; 6]), &SecretKey::from_bytes([1; 32]));
        assert_eq!(signed.open().unwrap().1, pipeline);
        let (_, seen): (JobId, Pipeline) = signed.0.open(PIPELINE).unwrap();
        assert!(seen.check().unwrap_err().to_string().contains("version 3"));
    }

    #[test]
    fn the_first_release_refuses_each_new_setting_and_nothing_else() {
        let plain = || Pipeline::new("test", "in");
        for pipeline in [
            plain(),
            Pipeline { format: Some(EventFormat::AccessLog), ..plain() },
            Pipeline { time_format: Some("unix".into()), ..plain() },
            Pipeline { time_zone: Some("UTC".into()), ..plain() },
            Pipeline { top: Some(1), ..plain() },
            Pipeline { skips_bad_lines: true, ..plain() },
            Pipeline { idle: Pipeline::NEVER, ..plain() },
            Pipeline { window: Some(Window::Calendar(Period::Week)), ..plain() },
            Pipeline { folds: vec![Fold::Distinct], ..plain() },
            Pipeline { conditions: vec!["at>2026-07-01".parse().unwrap()], ..plain() },
        ] {
            let signed = pipeline.sign(JobId([0; 6]), &SecretKey::from_bytes([1; 32]));
            assert_eq!(signed.open().unwrap().1, pipeline);
            let (_, seen): (JobId, Pipeline) = signed.0.open(PIPELINE).unwrap();
            let is_refused = seen.check().is_err_and(|error| error.to_string().contains("upgrade"));
            assert_eq!(is_refused, pipeline != plain(), "{pipeline:?}");
        }
    }
}
