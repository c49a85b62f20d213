//! Imports every public item of the first release. This module fails to compile if one disappears.

#![allow(deprecated, unused_imports, reason = "the imports are the test")]

const _: () = {
    use aether_store::{
        Batch, CommitError, Copied, CopyError, Durability, Ending, Faults, Keyspace, KeyspaceError,
        Log, LogError, MAX_KEY, MAX_RECORD, MAX_VALUE, OpenError, Opened, Options, ReadError,
        Salvage, Scan, Slice, Snapshot, Stats, Store, Ticket, Wreck, WriteError,
    };
};
