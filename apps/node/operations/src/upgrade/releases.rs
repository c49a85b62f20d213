//! What earlier releases can do with a data folder that this one has run on.
//!
//! **Whoever changes what is stored updates this file.** Tests fail if the version of the store or
//! of the blobs differs from [`CURRENT`], or if a setting is added without a word here. Anything
//! else that the last release can't read belongs in its `lacks_kinds` or `avoid`.
//!
//! # Going back to 585bb69
//!
//! That release begins a new feed in each space. Until the next upgrade, it doesn't send the
//! transactions that were waiting, or serve a chain's state that was kept for longer. The check
//! sees a strict ledger, or a chain of rules 2, from about a second after it has started or got
//! those rules.
//!
//! # Beside a node of 585bb69
//!
//! - It needs a topic for each space's presence. Such topics take at most a third of
//!   `limits.max_topics`. It imports only the entries of an archive with files, and doesn't show an
//!   expelled node the proof of its removal.
//! - It hides a document's edits from the first one that a page made in a free or restored lane.
//!   Its pages get no snapshots or authors, and their added fields may hide each other. Their
//!   unsent edits may be rewritten after the upgrade. Its documents have no recorded template, so
//!   opening one with another template may only warn.
//! - An upgraded owner's node can't tell a copy of its folder until it has written to the space.
//! - If a governor schedules new rules, the member stops before their block. It goes on once it is
//!   upgraded, also if no program has that version. It ignores a ticket's checkpoint.
//! - A read barrier costs a block if a quorum needs such validators. A follower that links only to
//!   them is `CutOff`, but stays available.
//! - Such a validator sends no reports. It counts as voting until it has been silent for 15
//!   seconds, or the group has waited ten seconds for votes.
//! - Members of a store or broker aren't compared until their upgrade. A slow write may be sent
//!   twice, or cause an election.
//! - Such an edge reports no obstacles, and is named in DNS as soon as it has a source.
//!
//! # Beside a node of a1b1ee6
//!
//! An edge hears of no writes. Under such a leader, a store's members show as `state unknown`. A
//! Rust program can't decode traced messages into a type that takes any value.

use std::fmt;

/// The versions in `store/FORMAT` and `blobs/FORMAT`. A release refuses later ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Formats {
    pub(super) store: u32,
    pub(super) blobs: u32,
}

/// The formats that a folder has after this program's first start.
pub(super) const CURRENT: Formats = Formats { store: 2, blobs: 1 };

/// A release. The lists matter only if it has the [`CURRENT`] formats.
#[derive(Debug)]
pub struct Release {
    pub(super) name: &'static str,
    pub(super) formats: Formats,
    /// The kinds of replicas that it can't open.
    pub(super) lacks_kinds: &'static [&'static str],
    /// Whether it continues a group, ledger or chain that was recovered.
    pub(super) follows_recoveries: bool,
    /// Whether it has checkpoints and keeps in spaces, and the second edition of ledgers.
    pub(super) has_newer_rules: bool,
    /// Whether it has strict ledgers, and version 2 of a chain's rules.
    pub(super) has_new_rules: bool,
    /// The sections, keys and endings of keys that keep it from starting.
    lacks_settings: &'static [&'static str],
    /// What it can't take over, and what a check can't see in the folder.
    pub(super) avoid: &'static [&'static str],
}

const RECOVERIES: &str = "recovering a group, ledger or chain, and going back while a member has \
    halted or waits to be admitted: that release knows of none of these";

const RULES: &str = "founding or joining a ledger or chain with this release's rules, importing a \
    genesis file, and upgrading rules: that release can't run the result";

const MEMPOOLS: &str = "going back while transactions wait for a block: that release doesn't read \
    the stored ones";

const SPACES: &str = "attachments, deleting or migrating documents, and expelling members of \
    spaces: that release has no attachments, shows deleted documents, and may hide later edits";

const PRIVATE: &str = "private spaces: that release doesn't start with one, so delete them, and \
    then restart this release once";

const PRIVACY: &str = "going back where others can reach the node: that release opens a private \
    mesh to anybody, and its API to every account of the machine; nodes that have closed their \
    mesh take it for an outsider";

/// The releases whose folders this program opens, oldest first.
pub const RELEASES: &[Release] = &[
    Release {
        name: "7561603",
        formats: Formats { store: 1, blobs: 1 },
        lacks_kinds: &[],
        follows_recoveries: false,
        has_new_rules: false,
        has_newer_rules: false,
        lacks_settings: &[],
        avoid: &[],
    },
    Release {
        name: "a1b1ee6",
        formats: Formats { store: 2, blobs: 1 },
        lacks_kinds: &["chain", "private space"],
        follows_recoveries: false,
        has_new_rules: false,
        has_newer_rules: false,
        lacks_settings: &[
            "access.open",
            "apps",
            "attachments",
            "audit",
            "bandwidth",
            "cluster",
            "dashboard",
            "edge",
            "evm",
            "jobs",
            "keeper",
            "metrics",
            "raft",
            "relay",
            "traces",
            "_file",
        ],
        avoid: &[
            // `Op::Advance` of `aether_kv`.
            "restoring or recovering a store or sharded map: that release lacks a command that \
             this puts in their logs",
            RECOVERIES,
            RULES,
            MEMPOOLS,
            SPACES,
            PRIVATE,
            PRIVACY,
            "EVM chains and apps: that release doesn't run them",
            "jobs and pipelines: that release doesn't run them, and lets clients change their \
             journals",
            // `Format::Journaled` of `aether_consensus::raft`.
            "going back right after a crash: that release can't read the journal of stores and \
             brokers, so start this one and stop it cleanly first",
        ],
    },
    Release {
        name: "585bb69",
        formats: Formats { store: 2, blobs: 1 },
        lacks_kinds: &["private space"],
        follows_recoveries: false,
        has_new_rules: false,
        has_newer_rules: false,
        lacks_settings: &[
            "access.open",
            "access.secret_file",
            "apps.edge",
            "apps.edge_for",
            "apps.edge_listen",
            "attachments",
            "bandwidth",
            "cluster.first_secret",
            "cluster.first_secret_file",
            "evm.keep_blocks",
            "evm.keep_state",
            "evm.stale_reads",
            "jobs.name",
            "keeper",
            "metrics.trust_network",
            "raft",
            "relay",
        ],
        avoid: &[
            RECOVERIES,
            RULES,
            MEMPOOLS,
            SPACES,
            PRIVATE,
            PRIVACY,
            "apps with the grants `spaces` or `invites`: that release doesn't start with one",
            "going back while new rules wait for a quorum: that release doesn't wait",
        ],
    },
    Release {
        name: "1820453",
        formats: Formats { store: 2, blobs: 1 },
        lacks_kinds: &[],
        follows_recoveries: true,
        has_new_rules: true,
        has_newer_rules: false,
        lacks_settings: &[
            "access.open",
            "access.secret_file",
            "attachments.person_quota",
            "metrics.trust_network",
        ],
        avoid: &[
            PRIVACY,
            "expelling members of spaces: if a node keeps their writes, that release can't open \
             the space",
        ],
    },
    Release {
        name: "d76f7a59",
        formats: Formats { store: 2, blobs: 1 },
        lacks_kinds: &[],
        follows_recoveries: true,
        has_new_rules: true,
        has_newer_rules: true,
        lacks_settings: &["access.open", "access.secret_file", "metrics.trust_network"],
        avoid: &[PRIVACY],
    },
];

impl Release {
    /// Whether the release accepts a key of the settings.
    pub fn knows(&self, key: &str) -> bool {
        let section = key.split('.').next();
        let covers = |lack: &&str| match lack.starts_with('_') {
            true => key.ends_with(lack),
            false => section == Some(lack) || key == *lack,
        };
        !self.lacks_settings.iter().any(covers)
    }
}

impl fmt::Display for Formats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "store format {} and blob format {}", self.store, self.blobs)
    }
}
