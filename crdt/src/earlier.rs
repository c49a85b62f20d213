//! What serves only programs and data of earlier releases.
//!
//! Each inline module has the former names of another module, which exports them. An enum is
//! re-exported rather than aliased, because its variants can't be imported through an alias.

#[cfg(feature = "net")]
pub(crate) mod saved_tips;
#[cfg(feature = "net")]
pub(crate) mod unlisted;

pub(crate) mod documents_patch {
    #[doc(hidden)]
    pub use crate::documents::proto::patch::PatchMismatch as Misfit;
}

pub(crate) mod documents_proto {
    #[doc(hidden)]
    pub use crate::documents::proto::VoidReason as Why;
}

pub(crate) mod documents_rules {
    #[doc(hidden)]
    pub use crate::documents::proto::rules::VoidReason as Why;
}

pub(crate) mod documents_state {
    #[deprecated = "renamed to `SavedDocument`"]
    #[doc(hidden)]
    pub type Slept = crate::documents::proto::state::SavedDocument;
}

pub(crate) mod documents_typed {
    #[deprecated = "renamed to `ShapeError`"]
    #[doc(hidden)]
    pub type Misshapen = crate::documents::proto::typed::ShapeError;
}

pub(crate) mod log_access {
    #[doc(hidden)]
    pub use crate::log::proto::access::{FeedAdmission as Began, FeedStatus as Standing};
    #[deprecated = "renamed to `RemovalPins`"]
    #[doc(hidden)]
    pub type Left = crate::log::proto::access::RemovalPins;
}

pub(crate) mod log_compact {
    #[deprecated = "renamed to `Discardable`"]
    #[doc(hidden)]
    pub type Found = crate::log::proto::compact::Discardable;
}

pub(crate) mod log_entry {
    #[doc(hidden)]
    pub use crate::log::proto::entry::{ChainError as Broken, SpaceRuleError as Misfit};
}

pub(crate) mod log_feed {
    #[deprecated = "renamed to `Branches`"]
    #[doc(hidden)]
    pub type Lanes = crate::log::proto::feed::Branches;
    #[deprecated = "renamed to `Branch`"]
    #[doc(hidden)]
    pub type Lane = crate::log::proto::feed::Branch;
}

pub(crate) mod log_frontier {
    #[deprecated = "renamed to `CitationQueue`"]
    #[doc(hidden)]
    pub type Citing = crate::log::proto::frontier::CitationQueue;
}

pub(crate) mod log_rows {
    #[deprecated = "renamed to `ReadRecorder`"]
    #[doc(hidden)]
    pub type Noted<'a, B> = crate::log::proto::rows::ReadRecorder<'a, B>;
}

pub(crate) mod log_store {
    #[deprecated = "renamed to `EntryStore`"]
    #[doc(hidden)]
    pub type Book<R> = crate::log::proto::store::EntryStore<R>;
    #[deprecated = "renamed to `FeedRecord`"]
    #[doc(hidden)]
    pub type Known = crate::log::proto::store::FeedRecord;
    #[deprecated = "renamed to `BranchFilter`"]
    #[doc(hidden)]
    pub type Counting = crate::log::proto::store::BranchFilter;
}

pub(crate) mod log_store_salvage {
    #[doc(hidden)]
    pub use crate::log::proto::store::salvage::Salvaged as Left;
}

pub(crate) mod partitioned_message {
    #[doc(hidden)]
    pub use crate::partitioned::proto::message::{MapRequest as Ask, MapResponse as Said};
}

pub(crate) mod partitioned_placement {
    #[doc(hidden)]
    pub use crate::partitioned::proto::placement::MemberStatus as Standing;
}

pub(crate) mod partitioned_proto {
    #[doc(hidden)]
    pub use crate::partitioned::proto::{
        MapRequest as Ask, MapResponse as Said, MemberStatus as Standing, rebalancer as keeper,
    };
    #[deprecated = "renamed to `Rebalancer`"]
    #[doc(hidden)]
    pub type Keeper = crate::partitioned::proto::Rebalancer;
}

pub(crate) mod partitioned_rebalancer {
    #[deprecated = "renamed to `Rebalancer`"]
    #[doc(hidden)]
    pub type Keeper = crate::partitioned::proto::rebalancer::Rebalancer;
}

pub(crate) mod presence_proto {
    #[deprecated = "renamed to `IncomingMessage`"]
    #[doc(hidden)]
    pub type Heard = crate::presence::proto::IncomingMessage;
}

pub(crate) mod replication_sync {
    #[deprecated = "renamed to `WireEntryId`"]
    #[doc(hidden)]
    pub type Named = crate::replication::proto::sync::WireEntryId;
    #[deprecated = "renamed to `ReceiveWindow`"]
    #[doc(hidden)]
    pub type Receiving = crate::replication::proto::sync::ReceiveWindow;
    #[deprecated = "renamed to `RowBuffer`"]
    #[doc(hidden)]
    pub type Gathered = crate::replication::proto::sync::RowBuffer;
}
