//! The protocol logic: pure, without clocks, entropy, tasks, sockets or files.
//!
//! This module is for simulations, fuzz targets and Aether's other crates, and may change in any
//! release. Its core is the **feed**: one author's append-only log, whose entries are numbered,
//! linked by BLAKE3 and signed with Ed25519. State is a pure function of a set of feed entries.
//!
//! In reading order:
//!
//! - [`id`]: identifiers of spaces, feeds, entries and operations.
//! - [`time`]: hybrid logical time, with the rules for authoring and admission.
//! - [`space`]: the genesis that defines a space.
//! - [`entry`]: signed entries: headers, payloads and access operations.
//! - [`feed`]: retention of an author's entries, forked or not, and fork evidence.
//! - [`access`]: access control, which decides which entries are retained and which take effect.
//! - [`rows`]: the sorted key-value storage that holds everything.
//! - [`map`]: maps, sets, counters and registers, computed from the entries that take effect.
//! - [`frontier`]: an entry's dependencies on other feeds, and when they are satisfied.
//! - [`store`]: the entry store, which holds all of a replica's data.
//! - [`directory`]: the names of maps and documents, and deleted documents.
//! - [`compact`]: finding payloads that have no effect and can be discarded.
//! - [`checkpoint`]: dropping such entries whole, so that a space costs what it holds.
//! - [`sync`]: anti-entropy, in which two replicas find and send missing entries.
//! - [`replica`]: a replica of a space, which ingests, writes and syncs entries.
//! - [`presence`]: ephemeral state that online peers publish about themselves.
//! - [`attachments`]: the names of files, and the requests for them.
//! - [`people`]: the cards that list a person's devices and keepers.
//! - [`archive`]: a whole space in one file.
//! - [`partitions`]: maps that are split among members: ownership and maintenance.
//! - [`document`]: Automerge documents: change validation, reading, writing, undo and lifecycle.

pub use crate::{
    attachments::proto as attachments,
    documents::proto as document,
    log::proto::{
        access, archive, checkpoint, compact, directory, entry, feed, frontier, id, map, rows,
        space, store, time,
    },
    partitioned::proto as partitions,
    people::proto as people,
    presence::proto as presence,
    replication::proto::{replica, sync},
};
