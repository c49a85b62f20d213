//! The persistent state that the edges of a site replicate.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::Domain;
use aether_crdt::LookupError;
use aether_store::{Batch, Durability};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Edge, EdgeError, LocalService, SiteOrigin, Source};
use crate::{
    forwarding::Visitor,
    purge::{Purge, Scope},
    rules::addresses::normal,
};

const PURGE: Domain = Domain::new("aether 2026-12 cdn purge v1");
/// Key of the row that holds the site's source.
pub(super) const SOURCE: &str = "source";
/// Key of the row that holds the maintenance page.
pub(super) const MAINTENANCE: &str = "maintenance";
/// Key prefix of the rows that hold rules. The rest of the key is the path prefix.
pub(super) const RULE: &str = "rule ";

/// A row of the site's shared state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Record {
    Source(Source),
    /// The directives for the prefix in the row's key, or `None` if the rule was removed.
    Rule(Option<String>),
    /// Registers a node as an edge. Only writers of the space can; no other node is trusted.
    Edge,
    /// Invalidates responses stored before `at`, in milliseconds since the Unix epoch.
    Purged {
        scope: Scope,
        is_soft: bool,
        at: u64,
    },
    /// The page that stands in for the whole site, or `None` if it is served again.
    Maintenance(Option<String>),
}

/// An edge's local view of its site.
#[derive(Default)]
pub(super) struct State {
    pub(super) source: Option<(Source, SiteOrigin)>,
    /// The in-process origin, if any.
    pub(super) local: Option<LocalService>,
    /// Caching directives, by path prefix.
    pub(super) rules: BTreeMap<String, String>,
    pub(super) maintenance: Option<Bytes>,
    /// The scheme and host that most misses named, and their lead over all others.
    pub(super) usual: (Option<Visitor>, u16),
    /// Row keys of the trusted edges.
    pub(super) edges: BTreeSet<String>,
    /// Applied purges, by row key.
    pub(super) purged: BTreeMap<String, AppliedPurge>,
    /// Digest of the source, rules and purges: edges with equal digests agree on them.
    pub(super) digest: u64,
}

/// A purge that this edge has applied.
#[derive(Clone, Copy)]
pub(super) struct AppliedPurge {
    /// When the purge was issued, in milliseconds since the Unix epoch.
    pub(super) at: u64,
    /// Number of responses purged.
    pub(super) count: usize,
}

impl State {
    /// XORs an item into the digest. A second call removes it again.
    fn toggle_digest(&mut self, row: &str, at: u64) {
        let hash = PURGE.hash(&[&at.to_be_bytes(), row.as_bytes()].concat());
        let first = hash.as_bytes().first_chunk().expect("a hash is longer");
        self.digest ^= u64::from_be_bytes(*first);
    }

    /// Counts a visitor's scheme and host in a majority vote (Boyer and Moore, 1981).
    pub(super) fn vote(&mut self, visitor: &Visitor) {
        let is_same = |it: &Visitor| (it.is_secure, &it.host) == (visitor.is_secure, &visitor.host);
        match &mut self.usual {
            (Some(usual), lead) if is_same(usual) => *lead = lead.saturating_add(1),
            (_, lead @ 1..) => *lead -= 1,
            usual => {
                *usual = (Some(Visitor { path: Vec::new(), interim: None, ..visitor.clone() }), 1)
            }
        }
    }

    /// Returns the prefix and directives of the rule with the longest prefix matching `path`.
    pub(super) fn rule(&self, path: &str) -> Option<(&String, &String)> {
        let path = normal(path);
        let rules = self.rules.iter().filter(|(prefix, _)| path.starts_with(&*normal(prefix)));
        rules.max_by_key(|(prefix, _)| prefix.len())
    }
}

/// Maps a row that can't be decoded, because another release wrote it, to `None`.
fn readable<T>(read: Result<T, LookupError>) -> Result<Option<T>, LookupError> {
    match read {
        Err(error @ (LookupError::Decode { .. } | LookupError::Key)) => {
            tracing::warn!(%error, "an edge of another release said something about the site");
            Ok(None)
        }
        read => read.map(Some),
    }
}

impl Edge {
    /// Loads the purges that were applied before a restart.
    pub(super) fn load_purges(&self) -> Result<(), EdgeError> {
        let mut state = self.state();
        let site = self.purge_key("");
        for item in self.inner.applied_purges.prefix(site.as_bytes()) {
            let (row, at) = item?;
            let (Ok(row), Ok(at)) = (std::str::from_utf8(&row[site.len()..]), at[..].try_into())
            else {
                continue;
            };
            let row = row.to_owned();
            let at = u64::from_be_bytes(at);
            state.toggle_digest(&row, at);
            state.purged.insert(row, AppliedPurge { at, count: 0 });
        }
        Ok(())
    }

    /// Returns the store key that marks a purge of this site as applied.
    fn purge_key(&self, row: &str) -> String {
        format!("{} {row}", self.inner.service)
    }

    /// Records on disk that a purge was applied, or removes that record.
    fn persist_purge(&self, row: &str, at: Option<u64>) {
        let mut batch = Batch::new();
        match at {
            Some(at) => {
                batch.put(&self.inner.applied_purges, self.purge_key(row), &at.to_be_bytes())
            }
            None => batch.remove(&self.inner.applied_purges, self.purge_key(row)),
        };
        // If the write is lost or the disk is backlogged, the purge is repeated after a restart.
        drop(self.inner.node.store().try_commit(batch, Durability::Buffered));
    }

    pub(super) fn apply_all(&self) -> Result<(), LookupError> {
        for record in self.inner.records.iter() {
            if let Some((row, record)) = readable(record)? {
                self.apply(row, record);
            }
        }
        Ok(())
    }

    pub(super) fn apply_row(&self, row: String) -> Result<(), LookupError> {
        // Apply these first, so that purged responses aren't refetched from the old source.
        for first in [SOURCE, MAINTENANCE].map(str::to_owned) {
            if row != first
                && let Some(Some(record)) = readable(self.inner.records.get(&first))?
            {
                self.apply(first, record);
            }
        }
        match readable(self.inner.records.get(&row))? {
            None => {}
            Some(Some(record)) => drop(self.apply(row, record)),
            Some(None) => {
                let mut state = self.state();
                if let Some(purged) = state.purged.remove(&row) {
                    state.toggle_digest(&row, purged.at);
                    self.persist_purge(&row, None);
                }
            }
        }
        Ok(())
    }

    /// Applies a record idempotently, and returns the number of responses purged.
    pub(super) fn apply(&self, row: String, record: Record) -> usize {
        let count = self.apply_locked(&mut self.state(), row, record);
        self.inner.updates.send_modify(|count| *count += 1);
        count
    }

    fn apply_locked(&self, state: &mut State, row: String, record: Record) -> usize {
        match record {
            Record::Edge => {
                state.edges.insert(row);
                0
            }
            Record::Maintenance(page) => {
                state.maintenance = page.map(Bytes::from);
                0
            }
            Record::Rule(control) => {
                let Some(prefix) = row.strip_prefix(RULE) else { return 0 };
                let known = match control.clone() {
                    Some(control) => state.rules.insert(prefix.to_owned(), control),
                    None => state.rules.remove(prefix),
                };
                for control in [known, control].into_iter().flatten() {
                    state.toggle_digest(&format!("{row} {control}"), 0);
                }
                0
            }
            Record::Source(source) => {
                if state.source.as_ref().is_some_and(|(known, _)| *known == source) {
                    return 0;
                }
                let known = state.source.take();
                if let Some((before, _)) = &known {
                    state.toggle_digest(&format!("{before:?}"), 0);
                }
                state.source = match self.build_origin(&source) {
                    Ok(direct) => Some((source, direct)),
                    Err(error) => {
                        tracing::error!(%error, "the site's source can't be used");
                        known
                    }
                };
                if let Some((now, _)) = &state.source {
                    let now = format!("{now:?}");
                    state.toggle_digest(&now, 0);
                }
                0
            }
            Record::Purged { scope, is_soft, at } => {
                let known = state.purged.get(&row).copied();
                if let Some(known) = known.filter(|known| known.at >= at) {
                    return known.count;
                }
                // Purge before updating the state, so that no acknowledgement is sent early.
                let count = self
                    .inner
                    .cache
                    .purge(&Purge { scope: scope.with_host(&self.inner.service), is_soft });
                if let Some(before) = known {
                    state.toggle_digest(&row, before.at);
                }
                state.toggle_digest(&row, at);
                self.persist_purge(&row, Some(at));
                state.purged.insert(row, AppliedPurge { at, count });
                count
            }
        }
    }
}
