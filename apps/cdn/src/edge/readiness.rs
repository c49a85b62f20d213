//! What keeps an edge from serving. Does no I/O.
//!
//! Each edge judges itself, for the whole site and for each name, and tells the others with every
//! report. DNS, health checks, status and draining all read that judgment.
//!
//! `aether cdn drain` and `aether drain` wait while the site has other edges of its own, but none
//! could take over a name or the published files. `aether cdn drain` waits only for edges that run.

use std::{collections::BTreeMap, fmt, time::Instant};

use serde::{Deserialize, Serialize};

use super::{Source, copies::CopyState, origin::Given, state::State};

/// A reason why an edge can't serve a site, or one of its names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Obstacle {
    /// The edge has joined the site, but no other edge has given it the site's settings yet.
    NoSettings,
    /// The site has neither an origin nor a published folder.
    NoSource,
    /// At this edge, the name leads to another site.
    OtherSite,
    /// The edge has no valid certificate for the name.
    NoCertificate,
    /// The edge lacks a change of the site that another edge has, or fails to apply one.
    Behind,
    /// The edge reaches none of the site's origin servers, or all fail its health checks.
    OriginDown,
    /// The edge can't reach the origin server of a rule.
    RuleOriginDown,
    /// The edge lacks published files, and can't get them from another edge.
    MissingFiles,
    /// A later release has reported a reason that this one doesn't know.
    #[serde(other)]
    Unknown,
}

impl Obstacle {
    /// Returns a name for programs, such as `no_certificate`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::NoSettings => "no_settings",
            Self::NoSource => "no_source",
            Self::OtherSite => "other_site",
            Self::NoCertificate => "no_certificate",
            Self::Behind => "behind",
            Self::OriginDown => "origin_down",
            Self::RuleOriginDown => "rule_origin_down",
            Self::MissingFiles => "missing_files",
            Self::Unknown => "unknown",
        }
    }

    /// Whether the edge can't even serve what it has cached.
    pub const fn is_total(self) -> bool {
        matches!(self, Self::NoSettings | Self::NoSource | Self::OtherSite | Self::NoCertificate)
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoSettings => "it has not received the site's settings from another edge",
            Self::NoSource => "the site has no origin or folder yet",
            Self::OtherSite => "the name leads to the wrong site there",
            Self::NoCertificate => "it has no valid certificate",
            Self::Behind => "it has not applied the site's latest changes",
            Self::OriginDown => "the origin is unreachable from it, or fails its health checks",
            Self::RuleOriginDown => "the origin of a rule is unreachable from it",
            Self::MissingFiles => "it lacks published files, and can't get them",
            Self::Unknown => "it runs a later release, whose status says why",
        })
    }
}

/// What an edge says about one name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NameState {
    /// Whether the name is in this edge's own settings.
    pub(crate) is_own: bool,
    /// Whether this edge has a valid certificate for the name.
    pub(crate) is_certified: bool,
    pub(crate) obstacle: Option<Obstacle>,
}

/// What an edge says about the names of its site. By default, it serves any name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NameStates {
    /// The names in the settings of any of the site's edges.
    pub(crate) listed: BTreeMap<String, NameState>,
    /// The names that the edge gives to a further site, although this one has them too, or a
    /// wildcard above them. Each comes with what keeps the edge from serving it there.
    pub(crate) further: BTreeMap<String, Option<Obstacle>>,
    /// What keeps the edge from serving any other name.
    pub(crate) unlisted: Option<Obstacle>,
}

impl NameStates {
    pub(super) fn obstacle(&self, name: &str) -> Option<Obstacle> {
        let listed = self.listed.get(name).map(|state| state.obstacle);
        listed.or_else(|| self.further.get(name).copied()).unwrap_or(self.unlisted)
    }

    /// Returns the listed names that have an obstacle, or only one of them.
    pub(super) fn unserved(&self, only: Option<&str>) -> BTreeMap<String, Obstacle> {
        let obstacle = |(name, state): (&String, &NameState)| {
            state.obstacle.map(|obstacle| (name.clone(), obstacle))
        };
        match only {
            Some(name) => self.listed.get_key_value(name).and_then(obstacle).into_iter().collect(),
            None => self.listed.iter().filter_map(obstacle).collect(),
        }
    }

    /// Returns an obstacle if the edge can serve none of its own names.
    pub(super) fn obstacle_to_all(&self) -> Option<Obstacle> {
        let own = self.listed.values().filter(|state| state.is_own);
        own.map(|state| state.obstacle).min().unwrap_or(self.unlisted)
    }
}

/// What an edge has found out about its own condition.
#[derive(Default)]
pub(super) struct Condition {
    /// Whether the edge has joined a site, and no other edge has given it the settings yet.
    pub(super) awaits_settings: bool,
    /// When the edge first had a source.
    pub(super) has_source_since: Option<Instant>,
    /// Whether the edge has had all changes of another edge at some time since it started.
    pub(super) has_caught_up: bool,
    /// Whether the last attempt to read the site's changes failed.
    pub(super) fails_to_follow: bool,
    /// Whether the site's latest source could not be set up.
    pub(super) has_unusable_source: bool,
    /// The URLs of the origin servers that the edge can't reach.
    pub(super) unreachable: Vec<String>,
    /// The obstacles that were last logged.
    pub(super) logged: Vec<Obstacle>,
}

impl State {
    /// Returns what keeps this edge from serving the site, under any name.
    pub(super) fn obstacles(&self, now: Instant) -> Vec<Obstacle> {
        if self.condition.awaits_settings {
            return vec![Obstacle::NoSettings];
        }
        let mut obstacles = Vec::new();
        if self.is_behind(now) {
            obstacles.push(Obstacle::Behind);
        }
        // A maintenance page needs no source.
        if self.maintenance.is_none() {
            obstacles.extend(self.source_obstacle());
            let mut rule_origins = self.rules.values().filter_map(|rule| rule.rule.origin.as_ref());
            if rule_origins.any(|url| self.condition.unreachable.contains(url)) {
                obstacles.push(Obstacle::RuleOriginDown);
            }
        }
        obstacles
    }

    fn is_behind(&self, now: Instant) -> bool {
        let Condition { has_caught_up, fails_to_follow, has_unusable_source, .. } = self.condition;
        // A change takes a moment to arrive, but an edge that has just started may lack a lot.
        let mut overdue = self.roster.awaited(has_caught_up.then_some(now));
        fails_to_follow || has_unusable_source || overdue.any(|change| self.purged.lacks(change))
    }

    fn source_obstacle(&self) -> Option<Obstacle> {
        if !matches!(self.given, Given::None) {
            return None;
        }
        match &self.source {
            None => Some(Obstacle::NoSource),
            Some((Source::Servers { urls, .. }, origin)) => {
                let is_unreachable = |url| self.condition.unreachable.contains(url);
                (urls.iter().all(is_unreachable) || origin.all_fail_checks())
                    .then_some(Obstacle::OriginDown)
            }
            Some((Source::Files(id), _)) => {
                let has_files = match self.copies.of(id) {
                    CopyState::Held => true,
                    CopyState::Unwritable => false,
                    // Files are then fetched as visitors ask for them.
                    _ => self.roster.holders(id).next().is_some() && !self.copies.is_stalled(id),
                };
                (!has_files).then_some(Obstacle::MissingFiles)
            }
        }
    }
}
