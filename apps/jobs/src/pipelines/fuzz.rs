//! Fuzzing of the definitions and journals of pipelines.

pub use super::proto::fuzz::event;
use super::{
    catalog::{Listing, PartId},
    pipeline::Pipeline,
    signed::SignedPipeline,
};
use crate::ids::round_trip;

/// Decodes and checks a pipeline's definition, and decodes its listing, task and journal.
pub fn pipeline(data: &[u8]) {
    if let Some(pipeline) = round_trip::<Pipeline>(data) {
        let _ = pipeline.check();
    }
    if let Some(signed) = round_trip::<SignedPipeline>(data) {
        let _ = signed.open();
    }
    round_trip::<Listing>(data);
    round_trip::<PartId>(data);
    super::proto::fuzz::journal(data);
}
