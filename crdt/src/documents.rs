//! Automerge documents, whose changes are replicated as log entries of a space.

#[cfg(feature = "net")]
mod actor_slots;
#[cfg(feature = "net")]
mod authors;
#[cfg(feature = "net")]
mod contents;
#[cfg(feature = "net")]
mod copy;
#[cfg(feature = "net")]
mod deletion;
#[cfg(feature = "net")]
mod draft;
#[cfg(feature = "net")]
mod exchange;
#[cfg(feature = "net")]
mod handle;
#[cfg(feature = "net")]
mod history;
#[cfg(feature = "net")]
mod lanes;
#[cfg(feature = "net")]
mod limits;
#[cfg(feature = "net")]
mod listing;
#[cfg(feature = "net")]
mod names;
#[cfg(feature = "net")]
mod open_document;
pub mod proto;
#[cfg(feature = "net")]
mod receipts;
#[cfg(feature = "net")]
mod renewal;
#[cfg(feature = "net")]
mod replace_text;
#[cfg(feature = "net")]
pub(crate) mod restoring;
#[cfg(feature = "net")]
mod synced;
#[cfg(feature = "net")]
mod task;
#[cfg(test)]
#[cfg(feature = "net")]
mod tests;
#[cfg(feature = "net")]
mod tokens;
#[cfg(feature = "net")]
mod typed;

#[cfg(feature = "net")]
pub use self::{
    authors::Authorship,
    contents::{Contents, ContentsEvent, ContentsWatch},
    copy::CopyError,
    draft::{Draft, MergeError},
    exchange::{ChangeBatch, ChangeBatches},
    handle::{ChangeError, Document, DocumentError, Missed, PatchEvent, Patches},
    history::Revision,
    lanes::{Lane, LaneError, LastingLane},
    tokens::diff_tokens,
};
#[cfg(feature = "net")]
pub(crate) use lanes::leases_name;
