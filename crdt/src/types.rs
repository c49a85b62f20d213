//! Ids, times and error causes that appear in signatures, and that programs rarely name.

pub use crate::{
    documents::proto::{
        Column, ColumnError, DecodeError, Rule, VoidReason, body::CommitError,
        draft::MergeError as DraftMergeError,
    },
    log::proto::{
        access::{ChangeError as AccessChangeError, Full as AccessLimitError, Void},
        archive::{ArchiveError, Contents as ArchiveContents},
        entry::{
            AccessError, Collection, DraftError, HeaderError, Kind as CollectionKind, PayloadError,
            SpaceRuleError,
        },
        id::{EntryId, FeedId},
        map::EditError as MapEditError,
        space::GenesisError,
        time::{Hybrid, Wall},
    },
    presence::proto::SetError as PresenceSetError,
    replication::proto::replica::{Fault, WriteError as WriteRefusal},
};
