//! Changes to a site: its source, its rules, its maintenance page, and purges.

use std::{
    future::IntoFuture as _,
    time::{Duration, SystemTime},
};

use futures::future::join_all;
use serde::{Deserialize, Serialize};

use super::{
    Edge, EdgeError, PEER_TIMEOUT, PathRule, is_path,
    path_rules::{CompiledRule, has_directive},
    state::{MAINTENANCE, RULE, Record, SOURCE},
};
use crate::{
    clock::{clock, instant},
    purge::{Purge, Scope},
    rules::addresses::normal,
};

/// Maximum size of a maintenance page, in bytes.
pub(super) const MAX_PAGE: usize = 48 << 10;
/// Maximum number of rules per site. Every request is matched against all of them.
const MAX_RULES: usize = 1000;
/// How long the record of a purge is retained.
const PURGE_RETENTION: Duration = Duration::from_secs(30 * 24 * 3600);

/// The source of a site's content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// Interchangeable origin servers: see [`Upstreams::new`](crate::Upstreams::new).
    Servers {
        /// The servers' URLs, such as `https://example.org`.
        urls: Vec<String>,
        /// The path to request for health checks.
        health: Option<String>,
    },
    /// The collection id of a folder that was added to a node's blobs. No server is needed.
    Files(String),
}

impl Source {
    /// Returns a source with a single server, at a URL such as `https://example.org`.
    pub fn server(url: &str) -> Self {
        Self::Servers { urls: vec![url.to_owned()], health: None }
    }
}

/// A caching rule for part of a site, which overrides the origin's directives. The longest matching
/// prefix wins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// The path prefix, such as `/static/`.
    pub prefix: String,
    /// Directives in `Cache-Control` syntax, such as `max-age=86400` or `no-store`. They replace
    /// `CDN-Cache-Control` (RFC 9213).
    pub control: String,
}

/// The result of a purge: how many edges acknowledged it, and how quickly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// Number of edges that are live or have stopped responding within the last five minutes.
    pub edges: usize,
    /// Number of edges that have applied the purge. The others apply it once they receive it.
    pub done: usize,
    /// Number of stored responses that those edges purged.
    pub responses: usize,
    /// Time until the last edge replied, in milliseconds.
    pub took: u64,
}

fn millis(time: SystemTime) -> u64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

impl Edge {
    /// Sets the site's source on all edges, and purges the whole site.
    ///
    /// # Errors
    /// Fails if the source is invalid, or this node may not write to the space.
    pub async fn set_source(&self, source: Source) -> Result<Receipt, EdgeError> {
        self.build_origin(&source)?;
        let purge = Purge { scope: Scope::All, is_soft: false };
        self.publish(vec![(SOURCE.to_owned(), Record::Source(source))], purge).await
    }

    /// Returns the site's simple rules: those that only set caching directives for a path prefix.
    pub fn rules(&self) -> Vec<Rule> {
        let rules = self.path_rules().into_iter().filter(PathRule::is_plain);
        rules
            .filter_map(|rule| Some(Rule { prefix: rule.pattern, control: rule.control? }))
            .collect()
    }

    /// Returns all of the site's rules.
    pub fn path_rules(&self) -> Vec<PathRule> {
        self.state().rules.values().map(|compiled| compiled.rule.clone()).collect()
    }

    /// Sets or removes the caching rule for a path prefix, and purges that prefix on all edges.
    ///
    /// # Errors
    /// Fails if `prefix` isn't a path, `control` has no known directive, or this node may not write
    /// to the space.
    pub async fn set_rule(
        &self,
        prefix: &str,
        control: Option<&str>,
    ) -> Result<Receipt, EdgeError> {
        if !(is_path(prefix) && control.is_none_or(has_directive)) {
            let control = control.unwrap_or_default().to_owned();
            return Err(EdgeError::Rule { prefix: prefix.to_owned(), control });
        }
        PathRule { control: control.map(str::to_owned), ..PathRule::new(prefix) }
            .check_spelling()?;
        let prefix = normal(prefix);
        let scope = Scope::Prefix(prefix.to_string());
        self.publish_rule(&prefix, Record::Rule(control.map(str::to_owned)), scope).await
    }

    /// Sets the rule for a pattern, replacing any earlier one. An empty rule removes it. Changing
    /// the lifetime or origin purges all paths that start with the pattern's fixed prefix.
    ///
    /// # Errors
    /// Fails if the rule is invalid, the site already has 1,000 rules, or this node may not write
    /// to the space.
    pub async fn set_path_rule(&self, mut rule: PathRule) -> Result<Receipt, EdgeError> {
        if rule.is_plain() {
            return self.set_rule(&rule.pattern, rule.control.as_deref()).await;
        }
        CompiledRule::new(rule.clone())?.check_effect()?;
        rule.check_spelling()?;
        rule.pattern = normal(&rule.pattern).into_owned();
        let known = self.path_rules();
        let earlier = known.iter().find(|known| known.pattern == rule.pattern);
        if earlier.is_none() && known.len() >= MAX_RULES {
            let reason =
                format!("the site has reached the limit of {MAX_RULES} rules: remove some");
            return Err(EdgeError::PathRule { pattern: rule.pattern, reason });
        }
        let scope = match earlier.into_iter().chain([&rule]).any(PathRule::affects_the_store) {
            true => Scope::Prefix(rule.pattern.split('*').take(1).collect()),
            // Edges acknowledge a change by acknowledging the purge that follows it, so purge an
            // address that matches nothing.
            false => Scope::Address("/#".to_owned()),
        };
        let pattern = rule.pattern.clone();
        let record = if rule.is_empty() { Record::Rule(None) } else { Record::PathRule(rule) };
        self.publish_rule(&pattern, record, scope).await
    }

    async fn publish_rule(
        &self,
        pattern: &str,
        record: Record,
        scope: Scope,
    ) -> Result<Receipt, EdgeError> {
        // Earlier releases stored patterns without normalizing them. Replace any such rule with an
        // equivalent pattern.
        let same = |known: &&String| normal(known) == pattern && *known != pattern;
        let old: Vec<String> = self.state().rules.keys().filter(same).cloned().collect();
        let old = old.into_iter().map(|known| (format!("{RULE}{known}"), Record::Rule(None)));
        let records = old.chain([(format!("{RULE}{pattern}"), record)]).collect();
        self.publish(records, Purge { scope, is_soft: false }).await
    }

    /// Makes all edges answer every request with this HTML page and status 503. `None` ends
    /// maintenance. Purges the whole site.
    ///
    /// # Errors
    /// Fails if the page exceeds 48 KiB, or this node may not write to the space.
    pub async fn set_maintenance(&self, page: Option<&str>) -> Result<Receipt, EdgeError> {
        if page.is_some_and(|page| page.len() > MAX_PAGE) {
            return Err(EdgeError::Page);
        }
        let record = (MAINTENANCE.to_owned(), Record::Maintenance(page.map(str::to_owned)));
        self.publish(vec![record], Purge { scope: Scope::All, is_soft: false }).await
    }

    /// Whether the site shows a [maintenance page](Self::set_maintenance).
    pub fn is_in_maintenance(&self) -> bool {
        self.state().maintenance.is_some()
    }

    /// Returns the rule that gives a path its caching directives.
    pub fn rule_for(&self, path: &str) -> Option<Rule> {
        let rules = self.rule_set();
        let rule = &rules.controlling(path)?.rule;
        Some(Rule { prefix: rule.pattern.clone(), control: rule.control.clone()? })
    }

    /// Purges responses on all edges, and reports how many edges acknowledged. Addresses are paths
    /// on the site, such as `/a?b`. Offline edges apply the purge when they return. Until then,
    /// edges that have applied the purge fetch no responses from them.
    ///
    /// # Errors
    /// Fails if the path is invalid, or this node may not write to the space.
    pub async fn purge(&self, purge: Purge) -> Result<Receipt, EdgeError> {
        match &purge.scope {
            Scope::Address(path) if !is_path(path) => Err(EdgeError::Path { path: path.clone() }),
            // The empty prefix matches every path.
            Scope::Prefix(path) if !(is_path(path) || path.is_empty()) => {
                Err(EdgeError::Path { path: path.clone() })
            }
            Scope::Address(path) => {
                let scope = Scope::Address(self.stored_as(path));
                self.publish(Vec::new(), Purge { scope, ..purge }.normalized()).await
            }
            _ => self.publish(Vec::new(), purge.normalized()).await,
        }
    }

    /// Publishes records to all edges, followed by a purge.
    async fn publish(
        &self,
        records: Vec<(String, Record)>,
        purge: Purge,
    ) -> Result<Receipt, EdgeError> {
        let started = instant();
        let (confirmation, own) = self.write(records, purge).await?;
        let live = self.peers().await;
        let missing = {
            let state = self.state();
            state.roster.missed().filter(|it| state.is_member(it) && !live.contains(it)).count()
        };
        let asked = live.iter().map(|peer| {
            let call = self.inner.client.call::<usize>("purged", &confirmation).peer(peer);
            call.deadline(PEER_TIMEOUT).idempotent().into_future()
        });
        let counts: Vec<usize> = join_all(asked).await.into_iter().flatten().collect();
        Ok(Receipt {
            edges: 1 + live.len() + missing,
            done: 1 + counts.len(),
            responses: own + counts.iter().sum::<usize>(),
            took: u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX),
        })
    }

    /// Writes records and a purge to the space, and applies them locally. Returns the purge's row
    /// key and sequence number, and how many responses were purged.
    ///
    /// Purges aren't ordered by clocks. Each edge writes its own rows with increasing numbers, and
    /// any new number triggers a purge.
    async fn write(
        &self,
        mut records: Vec<(String, Record)>,
        Purge { scope, is_soft }: Purge,
    ) -> Result<((String, u64), usize), EdgeError> {
        self.check_may_write()?;
        let _one_at_a_time = self.inner.publishing.lock().await;
        self.expire_purges().await?;
        // Use separate rows, so that a soft purge can't overwrite a hard purge that some edge
        // hasn't seen yet.
        let kind = if is_soft { "soft-purged" } else { "purged" };
        let row = format!("{kind} {scope:?}{}", self.author_mark());
        let least = self.state().purged.get(&row).map_or(0, |known| known.at.saturating_add(1));
        let at = millis(clock()).max(least);
        records.push((row.clone(), Record::Purged { scope, is_soft, at }));
        let mut batch = self.inner.records.batch();
        for (row, record) in &records {
            batch = batch.put(row, record)?;
        }
        self.inner.records.write(batch).await?;
        let purged = records.into_iter().map(|(row, record)| self.apply(row, record)).sum();
        Ok(((row, at), purged))
    }

    /// Returns the key suffix of this edge's purge rows.
    fn author_mark(&self) -> String {
        let id = self.inner.node.id().to_string();
        format!(" @{}", &id[id.len() - 8..])
    }

    /// Removes this edge's old purge records, and those written by earlier releases, which have no
    /// author. Other edges' records are left alone, since only the clock that timestamped a purge
    /// can judge its age.
    async fn expire_purges(&self) -> Result<(), EdgeError> {
        let oldest = millis(clock() - PURGE_RETENTION);
        let mark = self.author_mark();
        let is_own =
            |row: &str| row.ends_with(&mark) || row.ends_with(')') || row.ends_with(" All");
        let old: Vec<String> = {
            let state = self.state();
            let old = state.purged.iter().filter(|(row, purged)| purged.at < oldest && is_own(row));
            old.map(|(row, _)| row.clone()).collect()
        };
        for row in old {
            self.inner.records.remove(&row).await?;
        }
        Ok(())
    }
}
