//! Purges, and their confirmation by the other edges. Every change of a site ends with a purge.
//!
//! Up to 1,000 purges take one write and one round of confirmations. A response may have any number
//! of tags.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime},
};

use aether_mesh::{CallFailed, PeerId};
use futures::future::join_all;

use super::{
    Edge, EdgeError, PEER_TIMEOUT, Receipt,
    claims::short_hash,
    is_path,
    state::{Record, State},
};
use crate::{
    clock::{clock, instant},
    keys::host_name,
    purge::{Purge, Scope, split_url},
};

/// How long the record of a purge is retained.
const PURGE_RETENTION: Duration = Duration::from_secs(30 * 24 * 3600);
/// Maximum length of a scope in the key of its row. A longer one is hashed.
const MAX_SCOPE_IN_KEY: usize = 1000;
/// Maximum size of the purges that are written at once, in bytes.
const MAX_BYTES: usize = 400 << 10;

/// The key of a purge's row, and its sequence number.
type Stamp = (String, u64);

/// Which edges have applied a change, and what it has purged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChangeReport {
    /// The edges that have applied the change, including the one that made it.
    pub confirmed: BTreeSet<PeerId>,
    /// The edges that haven't confirmed, of those that are live or have stopped responding within
    /// the last five minutes. They apply the change once they receive it.
    pub missed: BTreeSet<PeerId>,
    /// For each purge, the number of stored responses that the confirming edges have purged. A
    /// response that several purges match counts for one of them.
    pub responses: Vec<usize>,
    /// The positions of the purges that have matched no stored response.
    pub unmatched: BTreeSet<usize>,
    /// Time until the last edge replied.
    pub took: Duration,
}

impl ChangeReport {
    /// Returns the totals.
    pub fn receipt(&self) -> Receipt {
        Receipt {
            edges: self.confirmed.len() + self.missed.len(),
            done: self.confirmed.len(),
            responses: self.responses.iter().sum(),
            took: u64::try_from(self.took.as_millis()).unwrap_or(u64::MAX),
        }
    }
}

pub(super) fn millis(time: SystemTime) -> u64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Whether the responses of `scope` may have been counted for `other`. Addresses are purged first.
fn counts_for(other: &Scope, scope: &Scope) -> bool {
    match (other, scope) {
        (Scope::All, Scope::Prefix(_) | Scope::Tag(_)) | (_, Scope::All) => true,
        (Scope::Address(address), Scope::Prefix(prefix)) => address.starts_with(prefix),
        (Scope::Prefix(wider), Scope::Prefix(prefix)) => {
            prefix.starts_with(wider) && !prefix.contains('*')
        }
        _ => other == scope,
    }
}

/// The end of the keys of one edge's purge rows.
pub(super) struct Author(String);

impl Author {
    pub(super) fn new(node: &PeerId) -> Self {
        let id = node.to_string();
        Self(format!(" @{}", &id[id.len() - 8..]))
    }

    fn row(&self, Purge { scope, is_soft }: &Purge, host: Option<&str>) -> String {
        // Use separate rows, so that a soft purge can't overwrite a hard purge that some edge
        // hasn't seen yet.
        let kind = if *is_soft { "soft-purged" } else { "purged" };
        let mut scope = format!("{scope:?}");
        scope.extend(host.map(|host| format!(" for {host:?}")));
        if scope.len() > MAX_SCOPE_IN_KEY {
            let hash = short_hash(scope.as_bytes());
            scope = format!("{}… {hash:016x}", scope.chars().take(100).collect::<String>());
        }
        format!("{kind} {scope}{}", self.0)
    }

    /// Whether a row is this edge's to remove. So are rows without an author. Only the clock that
    /// has dated another edge's purge can judge its age.
    pub(super) fn owns(&self, row: &str) -> bool {
        row.ends_with(&self.0) || row.ends_with(')') || row.ends_with(" All")
    }
}

impl Edge {
    /// Maximum number of purges in one call of [`purge_many`](Self::purge_many).
    pub const MAX_PURGES: usize = 1000;

    /// Purges responses on all edges, and reports how many edges acknowledged. Addresses are paths
    /// on the site, such as `/a?b`. Offline edges apply the purge when they return. Until then,
    /// edges that have applied the purge fetch no responses from them.
    ///
    /// # Errors
    /// Fails if the path is invalid, or this node may not write to the space.
    pub async fn purge(&self, purge: Purge) -> Result<Receipt, EdgeError> {
        self.publish(Vec::new(), self.checked(purge)?).await
    }

    /// Like [`purge`](Self::purge), for several purges in one write and one round of confirmations.
    /// An address or prefix may also be a whole URL. It is purged for all of the site's hosts,
    /// unlike with [`purge_host`](Self::purge_host).
    ///
    /// # Errors
    /// Fails without purging anything if a path is invalid, there are more than 1,000 purges or
    /// 400 KiB of them, or this node may not write to the space.
    pub async fn purge_many(&self, purges: &[Purge]) -> Result<ChangeReport, EdgeError> {
        self.purge_for(None, purges).await
    }

    /// Like [`purge_many`](Self::purge_many), but leaves what is stored for the site's other hosts.
    /// `host` is a name such as `north.shop.example`.
    ///
    /// # Errors
    /// As for `purge_many`, or `host` isn't a host name.
    pub async fn purge_host(
        &self,
        host: &str,
        purges: &[Purge],
    ) -> Result<ChangeReport, EdgeError> {
        let is_name = host.parse::<http::uri::Authority>().is_ok() && !host.contains(['*', '@']);
        is_name.then_some(()).ok_or_else(|| EdgeError::Host { host: host.to_owned() })?;
        self.purge_for(Some(host_name(host).to_ascii_lowercase()), purges).await
    }

    async fn purge_for(
        &self,
        host: Option<String>,
        purges: &[Purge],
    ) -> Result<ChangeReport, EdgeError> {
        let purges = self.checked_many(purges)?;
        let mut report = self.publish_all(Vec::new(), purges.clone(), host).await?;
        let counted = purges.iter().zip(&report.responses).filter(|(_, count)| **count > 0);
        let is_matched = |scope| counted.clone().any(|(other, _)| counts_for(&other.scope, scope));
        report.unmatched = (0..purges.len()).filter(|at| !is_matched(&purges[*at].scope)).collect();
        Ok(report)
    }

    /// Checks the purges for [`purge_many`](Self::purge_many), and returns their stored form.
    pub(crate) fn checked_many(&self, purges: &[Purge]) -> Result<Vec<Purge>, EdgeError> {
        let path = |text: &String| split_url(text).map_or_else(|| text.clone(), |(_, path)| path);
        let checked = purges.iter().map(|purge| {
            let scope = match &purge.scope {
                Scope::Address(address) => Scope::Address(path(address)),
                Scope::Prefix(prefix) => Scope::Prefix(path(prefix)),
                scope => scope.clone(),
            };
            self.checked(Purge { scope, is_soft: purge.is_soft })
        });
        let checked = checked.collect::<Result<Vec<_>, _>>()?;
        let bytes = checked.iter().map(|purge| format!("{:?}", purge.scope).len()).sum();
        if checked.len() > Self::MAX_PURGES || bytes > MAX_BYTES {
            return Err(EdgeError::TooManyPurges { count: checked.len(), bytes });
        }
        Ok(checked)
    }

    fn checked(&self, purge: Purge) -> Result<Purge, EdgeError> {
        match &purge.scope {
            Scope::Address(path) if !is_path(path) => Err(EdgeError::Path { path: path.clone() }),
            // The empty prefix matches every path.
            Scope::Prefix(path) if !(is_path(path) || path.is_empty()) => {
                Err(EdgeError::Path { path: path.clone() })
            }
            Scope::Address(path) => {
                Ok(Purge { scope: Scope::Address(self.stored_as(path)), ..purge }.normalized())
            }
            _ => Ok(purge.normalized()),
        }
    }

    /// Publishes records to all edges, followed by a purge.
    pub(super) async fn publish(
        &self,
        records: Vec<(String, Record)>,
        purge: Purge,
    ) -> Result<Receipt, EdgeError> {
        Ok(self.publish_all(records, vec![purge], None).await?.receipt())
    }

    /// Publishes records to all edges, followed by purges, which may be for one host.
    pub(super) async fn publish_all(
        &self,
        records: Vec<(String, Record)>,
        purges: Vec<Purge>,
        host: Option<String>,
    ) -> Result<ChangeReport, EdgeError> {
        let started = instant();
        let rows: Vec<String> =
            purges.iter().map(|purge| self.inner.author.row(purge, host.as_deref())).collect();
        let distinct = rows.iter().cloned().zip(purges).collect();
        let (stamps, mut counts) = self.write(records, distinct, host).await?;
        let live = self.peers();
        let mut report = ChangeReport::default();
        report.confirmed.insert(self.inner.node.id());
        {
            let state = self.state();
            let silent = state.roster.missed().filter(|peer| !live.contains(peer));
            report.missed.extend(silent.filter(|peer| state.is_member(peer)));
        }
        let replies = join_all(live.iter().map(|peer| self.confirm(*peer, &stamps))).await;
        for (peer, reply) in live.into_iter().zip(replies) {
            match reply {
                Ok(theirs) => {
                    counts
                        .iter_mut()
                        .zip(theirs)
                        .for_each(|(sum, count)| *sum = sum.saturating_add(count));
                    report.confirmed.insert(peer)
                }
                Err(_) => report.missed.insert(peer),
            };
        }
        let mut counts: BTreeMap<String, usize> =
            stamps.into_iter().map(|(row, _)| row).zip(counts).collect();
        report.responses = rows.iter().map(|row| counts.remove(row).unwrap_or_default()).collect();
        report.took = started.elapsed();
        Ok(report)
    }

    /// Waits until an edge has applied the purges, and returns how many responses each removed.
    async fn confirm(&self, peer: PeerId, stamps: &[Stamp]) -> Result<Vec<usize>, CallFailed> {
        self.call(&peer, "applied", &stamps).deadline(PEER_TIMEOUT).idempotent().await
    }

    /// Answers [`confirm`](Self::confirm).
    pub(super) async fn applied(&self, caller: PeerId, stamps: &[Stamp]) -> Vec<usize> {
        if self.is_partner() && self.state().is_trusted(&caller) {
            self.state().roster.forget_told(&caller);
            self.wake();
        }
        let mut counts = Vec::new();
        for (row, at) in stamps.iter().take(Self::MAX_PURGES) {
            let purged = |state: &State| {
                state.purged.get(row).filter(|purged| purged.at >= *at).map(|purged| purged.count)
            };
            // Don't trust the caller: wait for the purge to arrive through the space.
            counts.push(self.wait_for(purged).await);
        }
        counts
    }

    /// Writes records, and purges by their row keys, to the space, and applies them locally.
    /// Returns each purge's stamp, and how many responses it has removed.
    ///
    /// Purges aren't ordered by clocks. Each edge writes its own rows with increasing numbers, and
    /// any new number triggers a purge.
    async fn write(
        &self,
        mut records: Vec<(String, Record)>,
        purges: BTreeMap<String, Purge>,
        host: Option<String>,
    ) -> Result<(Vec<Stamp>, Vec<usize>), EdgeError> {
        self.check_may_write()?;
        self.check_clock()?;
        let _one_at_a_time = self.inner.publishing.lock().await;
        self.expire_purges().await?;
        let settings = records.len();
        let mut stamps = Vec::new();
        for (row, Purge { scope, is_soft }) in purges {
            let least = self.state().purged.get(&row).map_or(0, |known| known.at.saturating_add(1));
            let at = millis(clock()).max(least);
            records.push((row.clone(), Record::Purged { scope, is_soft, at, host: host.clone() }));
            stamps.push((row, at));
        }
        let mut batch = self.records().batch();
        for (row, record) in &records {
            batch = batch.put(row, record)?;
        }
        self.records().write(batch).await?;
        let applying = self.apply_aside(|edge| {
            let _applying = edge.applying();
            records.into_iter().map(|(row, record)| edge.apply(row, record)).collect()
        });
        let mut counts: Vec<usize> = applying.await;
        Ok((stamps, counts.split_off(settings)))
    }

    /// Removes some of this edge's old purge records: more than one call adds, but not so many that
    /// it would wait long.
    async fn expire_purges(&self) -> Result<(), EdgeError> {
        let oldest = millis(clock() - PURGE_RETENTION);
        let old = self.state().purged.own_before(oldest, 2 * Self::MAX_PURGES);
        for rows in old.chunks(MAX_BYTES / MAX_SCOPE_IN_KEY) {
            let batch = rows.iter().try_fold(self.records().batch(), |all, row| all.remove(row))?;
            self.records().write(batch).await?;
        }
        Ok(())
    }
}
