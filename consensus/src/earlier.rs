//! What serves only programs of earlier releases.
//!
//! Each inline module has the former names of another module, which exports them. An enum is
//! re-exported rather than aliased, because its variants can't be imported through an alias.

#[cfg(feature = "net")]
pub(crate) mod conformance {
    #[doc(hidden)]
    pub use crate::conformance::Violation as Broken;
}

pub(crate) mod light_proto {
    #[deprecated = "renamed to `TreeUpdate`"]
    #[doc(hidden)]
    pub type Changed = crate::light::proto::TreeUpdate;
}

pub(crate) mod simplex_compact {
    #[deprecated = "renamed to `ShortId`"]
    #[doc(hidden)]
    pub type Name = crate::simplex::proto::compact::ShortId;
}

pub(crate) mod simplex_item {
    #[deprecated = "renamed to `CommandBatchId`"]
    #[doc(hidden)]
    pub type LotId = crate::simplex::proto::item::CommandBatchId;
}

pub(crate) mod simplex_record {
    #[deprecated = "renamed to `OwnVotes`"]
    #[doc(hidden)]
    pub type Said = crate::simplex::proto::record::OwnVotes;
    #[deprecated = "renamed to `LogState`"]
    #[doc(hidden)]
    pub type Memory = crate::simplex::proto::record::LogState;
}

pub(crate) mod snapshots_checkpoints {
    #[deprecated = "renamed to `StableCheckpoint`"]
    #[doc(hidden)]
    pub type Agreed = crate::snapshots::proto::checkpoints::StableCheckpoint;
    #[deprecated = "renamed to `SnapshotMeta`"]
    #[doc(hidden)]
    pub type Made = crate::snapshots::proto::checkpoints::SnapshotMeta;
    #[doc(hidden)]
    pub use crate::snapshots::proto::checkpoints::SnapshotVerdict as Judged;
}

pub(crate) mod snapshots_format {
    #[deprecated = "renamed to `SnapshotEncoder`"]
    #[doc(hidden)]
    pub type Writing<I> = crate::snapshots::proto::format::SnapshotEncoder<I>;
    #[deprecated = "renamed to `SnapshotDecoder`"]
    #[doc(hidden)]
    pub type Reading<R> = crate::snapshots::proto::format::SnapshotDecoder<R>;
}
