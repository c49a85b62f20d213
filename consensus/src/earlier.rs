//! What serves only programs of earlier releases.
//!
//! Each inline module has the former names of another module, which exports them. An enum is
//! re-exported rather than aliased, because its variants can't be imported through an alias.

#![doc(hidden)]

#[cfg(feature = "net")]
pub(crate) mod conformance {
    pub use crate::conformance::Violation as Broken;
}

pub(crate) mod light_proto {
    #[deprecated = "renamed to `TreeUpdate`"]
    pub type Changed = crate::light::proto::TreeUpdate;
}

pub(crate) mod simplex_compact {
    #[deprecated = "renamed to `ShortId`"]
    pub type Name = crate::simplex::proto::compact::ShortId;
}

pub(crate) mod simplex_item {
    #[deprecated = "renamed to `CommandBatchId`"]
    pub type LotId = crate::simplex::proto::item::CommandBatchId;
}

pub(crate) mod simplex_record {
    #[deprecated = "renamed to `OwnVotes`"]
    pub type Said = crate::simplex::proto::record::OwnVotes;
    #[deprecated = "renamed to `LogState`"]
    pub type Memory = crate::simplex::proto::record::LogState;
}

pub(crate) mod snapshots_checkpoints {
    #[deprecated = "renamed to `StableCheckpoint`"]
    pub type Agreed = crate::snapshots::proto::checkpoints::StableCheckpoint;
    #[deprecated = "renamed to `SnapshotMeta`"]
    pub type Made = crate::snapshots::proto::checkpoints::SnapshotMeta;
    pub use crate::snapshots::proto::checkpoints::SnapshotVerdict as Judged;
}

pub(crate) mod snapshots_format {
    #[deprecated = "renamed to `SnapshotEncoder`"]
    pub type Writing<I> = crate::snapshots::proto::format::SnapshotEncoder<I>;
    #[deprecated = "renamed to `SnapshotDecoder`"]
    pub type Reading<R> = crate::snapshots::proto::format::SnapshotDecoder<R>;
}
