//! The persistent state that the edges of a site replicate.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, MutexGuard, PoisonError},
};

use aether_crdt::LookupError;
use aether_mesh::PeerId;
use bytes::Bytes;
use http::HeaderMap;
use serde::{Deserialize, Serialize};

use super::{
    DnsRecord, Edge, EdgeError, PathRule, SiteOrigin, Source,
    applied::{AppliedPurge, AppliedPurges, RecentPurge, digest_of},
    copies::Copies,
    dns_records::DnsRecords,
    edge_row,
    origin::Given,
    partners::{PARTNER, Secret},
    path_rules::{CompiledRule, RuleSet, StoredRule},
    readiness::Condition,
    roster::{Presence, Roster},
    status::Revision,
    versions::Previous,
    writes::Writes,
};
use crate::{
    clock::instant,
    embedding::Embedded,
    forwarding::Visitor,
    purge::{Purge, Scope},
};

/// Key of the row that holds the site's source.
pub(super) const SOURCE: &str = "source";
/// Key of the row that holds the source which a site has until it is given one.
#[cfg(feature = "hosting")]
pub(super) const FIRST_SOURCE: &str = "first source";
/// Key of the row that holds the source before the published folder. It begins with [`SOURCE`], so
/// that both are applied together.
pub(super) const PREVIOUS: &str = "source before";
/// Key of the row that holds the maintenance page.
pub(super) const MAINTENANCE: &str = "maintenance";
/// Key prefix of the rows that hold rules. The rest of the key is the rule's own.
pub(super) const RULE: &str = "rule ";

/// A row of the site's shared state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Record {
    Source(Source),
    /// The directives for the prefix in the row's key, or `None` if the rule was removed.
    Rule(Option<String>),
    /// Registers a node as an edge. Only nodes with write access to the space can register, and no
    /// other node is trusted.
    Edge,
    /// Invalidates responses whenever `at` changes. `at` is the author's time in milliseconds since
    /// the Unix epoch, raised if necessary to exceed the row's previous value.
    Purged {
        scope: Scope,
        is_soft: bool,
        at: u64,
        /// Limits the purge to one host.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        host: Option<String>,
    },
    /// The maintenance page that replaces the whole site, or `None` if maintenance has ended.
    Maintenance(Option<String>),
    /// A rule that can't be expressed as a `Rule`.
    PathRule(StoredRule),
    /// The secret of the partner in the row's key, or `None` if its ticket was revoked.
    Partner(Option<Secret>),
    /// A fixed DNS record, or `None` if it was removed.
    Dns(Option<DnsRecord>),
    /// A source that counts only while the site has no other. Of several, the earliest does.
    FirstSource(Source),
    /// The source that the site had before the folder with the id `folder`, if it is kept.
    Previous {
        folder: String,
        source: Option<Source>,
    },
}

/// An edge's local view of its site.
#[derive(Default)]
pub(super) struct State {
    pub(super) source: Option<(Source, SiteOrigin)>,
    /// Whether the site has been given a source, which then replaces its first one.
    pub(super) has_source_row: bool,
    pub(super) previous: Option<Previous>,
    /// The origins that the program has put behind this edge.
    pub(super) given: Given,
    /// The rules, by their keys.
    pub(super) rules: BTreeMap<String, Arc<CompiledRule>>,
    pub(super) maintenance: Option<Bytes>,
    /// The most common scheme and host among cache misses, and its counter in the majority vote
    /// algorithm.
    pub(super) usual: (Option<Usual>, u16),
    /// Row keys of the trusted edges.
    pub(super) edges: BTreeSet<String>,
    pub(super) purged: AppliedPurges,
    /// Whether a purge is under way. Other edges may still have what it has already removed here.
    pub(super) is_purging: bool,
    /// The part of the [digest](Self::digest) that the source and the rules make.
    settings_digest: u64,
    /// The secrets of the invited partners, by name.
    pub(super) partners: BTreeMap<String, Secret>,
    /// This edge's own status, and the status reported by the others.
    pub(super) presence: Presence,
    pub(super) roster: Roster,
    pub(super) revision: Revision,
    pub(super) condition: Condition,
    pub(super) copies: Copies,
    pub(super) dns: DnsRecords,
    pub(super) writes: Writes,
    /// Where the calls of other edges' hosts go.
    #[cfg(feature = "hosting")]
    pub(super) host_calls: Option<tokio::sync::mpsc::Sender<super::HostCall>>,
}

/// How most requests arrive.
#[derive(Clone)]
pub(super) struct Usual {
    pub(super) visitor: Visitor,
    /// Under a layer, the headers by which responses are kept apart.
    pub(super) headers: HeaderMap,
}

impl State {
    /// Returns a digest of the source, rules and purges: edges with equal digests agree on them.
    pub(super) const fn digest(&self) -> u64 {
        self.settings_digest ^ self.purged.digest()
    }

    /// Adds a setting to the digest. A second call removes it again.
    fn toggle_digest(&mut self, setting: &impl std::fmt::Debug) {
        self.settings_digest ^= digest_of(&format!("{setting:?}"), 0);
    }

    /// Counts a visitor's scheme and host in a majority vote (Boyer and Moore, 1981).
    pub(super) fn vote(&mut self, visitor: &Visitor, embedded: Option<&Embedded>) {
        let is_same = |it: &Visitor| (it.is_secure, &it.host) == (visitor.is_secure, &visitor.host);
        match &mut self.usual {
            (Some(usual), lead) if is_same(&usual.visitor) => *lead = lead.saturating_add(1),
            (_, lead @ 1..) => *lead -= 1,
            usual => {
                let visitor = Visitor { path: Vec::new(), interim: None, ..visitor.clone() };
                let headers = embedded.map(Embedded::headers).unwrap_or_default();
                *usual = (Some(Usual { visitor, headers }), 1);
            }
        }
    }

    /// Whether a node is an edge whose responses are trusted.
    pub(super) fn is_trusted(&self, peer: &PeerId) -> bool {
        self.edges.contains(&edge_row(peer))
    }

    /// Whether a node is a trusted edge, or the edge of a partner with a valid ticket.
    pub(super) fn is_member(&self, peer: &PeerId) -> bool {
        let holds = |(name, secret): &(String, Secret)| self.partners.get(name) == Some(secret);
        self.is_trusted(peer) || self.roster.partner(peer).is_some_and(holds)
    }
}

/// Returns `None` instead of an error for a row that can't be decoded because another release wrote
/// it.
pub(super) fn readable<T>(read: Result<T, LookupError>) -> Result<Option<T>, LookupError> {
    match read {
        Err(error @ (LookupError::Decode { .. } | LookupError::Key)) => {
            tracing::warn!(%error, "ignoring a site setting that failed to decode, probably \
                                    written by another release");
            Ok(None)
        }
        read => read.map(Some),
    }
}

impl Edge {
    /// Returns the last `limit` purges that this edge has applied, newest first. A change of the
    /// source, a rule or the maintenance page is a purge too.
    pub fn recent_purges(&self, limit: usize) -> Vec<RecentPurge> {
        self.state().purged.recent(limit)
    }

    /// Loads the purges that were applied before a restart.
    pub(super) fn load_purges(&self) -> Result<(), EdgeError> {
        for (at, row) in self.inner.marks.load()? {
            let is_own = self.inner.author.owns(&row);
            self.state().purged.insert(&row, AppliedPurge { at, count: 0 }, is_own);
        }
        Ok(())
    }

    /// Held from reading rows until they are applied. A row that was read before this edge's own
    /// write would otherwise undo that write for a moment, after it was confirmed.
    pub(super) fn applying(&self) -> MutexGuard<'_, ()> {
        self.inner.applying.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn apply_all(&self) -> Result<(), LookupError> {
        let _applying = self.applying();
        self.apply_settings()?;
        self.apply_each(self.records().iter())?;
        let applied = self.state().purged.rows();
        for row in applied {
            if readable(self.records().get(&row.to_string()))? == Some(None) {
                self.forget_purge(&row);
            }
        }
        Ok(())
    }

    /// Applies settings before a purge, so that responses aren't refetched under the old settings.
    fn apply_settings(&self) -> Result<(), LookupError> {
        let kinds = [SOURCE, MAINTENANCE, RULE].into_iter();
        let records = self.records();
        self.apply_each(kinds.flat_map(|kind| records.prefix(kind)))
    }

    fn apply_each(
        &self,
        records: impl Iterator<Item = Result<(String, Record), LookupError>>,
    ) -> Result<(), LookupError> {
        for record in records {
            if let Some((row, record)) = readable(record)? {
                self.apply(row, record);
            }
        }
        Ok(())
    }

    /// Applies rows that have changed.
    pub(super) fn apply_rows(&self, rows: Vec<String>) -> Result<(), LookupError> {
        let _applying = self.applying();
        let mut purges = Vec::new();
        for row in rows {
            match readable(self.records().get(&row))? {
                None => {}
                Some(Some(purge @ Record::Purged { .. })) => purges.push(Ok((row, purge))),
                Some(Some(setting)) => _ = self.apply(row, setting),
                Some(None) => self.forget_purge(&row),
            }
        }
        if !purges.is_empty() {
            self.apply_settings()?;
        }
        self.apply_each(purges.into_iter())
    }

    /// Forgets a purge whose row has been removed.
    fn forget_purge(&self, row: &str) {
        if self.state().purged.remove(row) {
            self.inner.marks.set(row, None);
        }
    }

    /// Applies a record idempotently, and returns the number of responses purged.
    pub(super) fn apply(&self, row: String, record: Record) -> usize {
        let count = match record {
            Record::Purged { scope, is_soft, at, host } => {
                self.apply_purge((row, at), host, Purge { scope, is_soft })
            }
            record => {
                let outdates_all = self.apply_setting(&mut self.state(), row, record);
                let all = Purge { scope: Scope::All, is_soft: false };
                if outdates_all { self.purge_here(None, all, |_, _| {}) } else { 0 }
            }
        };
        self.inner.updates.send_replace(());
        self.wake();
        count
    }

    /// Returns whether the setting outdates all responses, although no purge follows it.
    fn apply_setting(&self, state: &mut State, row: String, record: Record) -> bool {
        match record {
            Record::Edge => _ = state.edges.insert(row),
            Record::Partner(secret) => {
                let name = row.strip_prefix(PARTNER).unwrap_or(&row).to_owned();
                match secret {
                    Some(secret) => state.partners.insert(name, secret),
                    None => state.partners.remove(&name),
                };
            }
            Record::Maintenance(page) => state.maintenance = page.map(Bytes::from),
            Record::Rule(control) => {
                let pattern = row.strip_prefix(RULE).unwrap_or(&row).to_owned();
                let rule = PathRule { pattern, control, ..PathRule::default() };
                self.apply_rule(state, rule, CompiledRule::of_prefix);
            }
            Record::PathRule(rule) => self.apply_rule(state, rule.into_rule(), CompiledRule::new),
            Record::Dns(record) => state.dns.apply(row, record),
            Record::Source(source) => {
                state.has_source_row = true;
                self.apply_source(state, source);
            }
            Record::FirstSource(_) if state.has_source_row => {}
            Record::FirstSource(latest) => return self.apply_first_source(state, &row, latest),
            Record::Previous { folder, source } => {
                state.previous = source.and_then(|source| self.keep_previous(folder, source));
            }
            Record::Purged { .. } => {}
        }
        false
    }

    fn apply_rule(
        &self,
        state: &mut State,
        rule: PathRule,
        compile: fn(PathRule) -> Result<CompiledRule, EdgeError>,
    ) {
        let key = rule.key();
        let known = state.rules.get(&key);
        if known.map_or(rule.is_empty(), |known| known.rule == rule) {
            return;
        }
        if let Some(known) = state.rules.remove(&key) {
            state.toggle_digest(&known.rule);
        }
        match (!rule.is_empty()).then(|| compile(rule)) {
            None => {}
            Some(Err(error)) => tracing::error!(%error, "ignoring invalid site rule"),
            Some(Ok(new)) => {
                state.toggle_digest(&new.rule);
                state.rules.insert(key, Arc::new(new));
            }
        }
        let rules = Arc::new(RuleSet::new(state.rules.values().cloned().collect()));
        *self.inner.rules.write().unwrap_or_else(PoisonError::into_inner) = rules;
        self.inner.loops.forget();
    }

    /// Returns whether it has replaced another source.
    fn apply_first_source(&self, state: &mut State, row: &String, latest: Source) -> bool {
        let source = match self.records().all(row).unwrap_or_default().into_iter().next() {
            Some(Record::FirstSource(earliest)) => earliest,
            _ => latest,
        };
        let is_other = state.source.as_ref().is_some_and(|(known, _)| *known != source);
        self.apply_source(state, source);
        is_other
    }

    fn apply_source(&self, state: &mut State, source: Source) {
        state.condition.has_unusable_source = false;
        if state.source.as_ref().is_some_and(|(known, _)| *known == source) {
            return;
        }
        let origin = match self.build_origin(&source) {
            Ok(origin) => origin,
            Err(error) => {
                state.condition.has_unusable_source = true;
                return tracing::error!(%error, "failed to set up the site's source");
            }
        };
        state.condition.has_source_since.get_or_insert_with(instant);
        state.toggle_digest(&source);
        if let Some((before, _)) = state.source.replace((source, origin)) {
            state.toggle_digest(&before);
        }
        self.inner.loops.forget();
    }

    fn apply_purge(&self, (row, at): (String, u64), host: Option<String>, purge: Purge) -> usize {
        let known = self.state().purged.get(&row);
        if let Some(known) = known.filter(|known| known.at == at) {
            return known.count;
        }
        self.purge_here(host, purge, |state, count| {
            state.purged.insert(&row, AppliedPurge { at, count }, self.inner.author.owns(&row));
            self.inner.marks.set(&row, Some(at));
        })
    }

    /// Purges the cache without holding the state, which requests need. Only then is the purge
    /// recorded by `note`, so that it isn't acknowledged before it is done.
    fn purge_here(
        &self,
        host: Option<String>,
        purge: Purge,
        note: impl FnOnce(&mut State, usize),
    ) -> usize {
        self.state().is_purging = true;
        let count = self.inner.cache.purge_within(&self.inner.site, host, purge);
        let mut state = self.state();
        note(&mut state, count);
        state.is_purging = false;
        count
    }

    /// Applies rows on a thread that may block, since a purge may have much to remove.
    pub(super) async fn apply_aside<T: Send + 'static>(
        &self,
        apply: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> T {
        let edge = self.clone();
        match aether_task::spawn_blocking(move || apply(&edge)).await {
            Ok(result) => result,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime is shutting down.
            Err(_) => std::future::pending().await,
        }
    }
}
