//! Changes to a site's source and its maintenance page.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{
    Edge, EdgeError,
    state::{MAINTENANCE, Record, SOURCE},
};
use crate::purge::{Purge, Scope};

/// Maximum size of a maintenance page, in bytes.
pub(super) const MAX_PAGE: usize = 48 << 10;
/// How long the other edges get to fetch a folder before it becomes the source.
const SPREAD_TIMEOUT: Duration = Duration::from_secs(15);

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

/// A caching rule for part of a site, which overrides the origin's directives other than `private`
/// and `no-store`. The longest matching prefix wins.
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

impl Edge {
    /// Sets the site's source on all edges, and purges the whole site. For a folder, the other
    /// edges first get up to 15 seconds to fetch it: [`publish_folder`](Self::publish_folder) waits
    /// until they have.
    ///
    /// # Errors
    /// Fails if the source is invalid, or this node may not write to the space.
    pub async fn set_source(&self, source: Source) -> Result<Receipt, EdgeError> {
        self.check_may_write()?;
        self.build_origin(&source)?;
        if let Source::Files(id) = &source
            && let Ok(root) = id.parse()
            && self.inner.node.blobs().collection(root).await.is_ok()
        {
            // The edges go on fetching the files afterwards.
            let _ = tokio::time::timeout(SPREAD_TIMEOUT, self.spread(root, None, drop)).await;
        }
        self.switch_source(source, true).await
    }

    pub(super) async fn switch_source(
        &self,
        source: Source,
        keeps_previous: bool,
    ) -> Result<Receipt, EdgeError> {
        let mut records = Vec::from_iter(self.state().previous_row(&source, keeps_previous));
        records.push((SOURCE.to_owned(), Record::Source(source)));
        self.publish(records, Purge { scope: Scope::All, is_soft: false }).await
    }

    /// Gives the site a source that yields to any that another edge has set or suggested before.
    #[cfg(feature = "hosting")]
    pub(crate) async fn suggest_source(&self, source: Source) -> Result<(), EdgeError> {
        self.check_may_write()?;
        self.build_origin(&source)?;
        let row = super::state::FIRST_SOURCE.to_owned();
        let record = Record::FirstSource(source);
        self.records().put(&row, &record).await?;
        self.apply(row, record);
        Ok(())
    }

    /// Turns a source that was only suggested into the site's own, which partners get.
    pub(super) async fn settle_source(&self) -> Result<(), EdgeError> {
        let is_suggested = !self.state().has_source_row;
        if let Some(source) = self.source().filter(|_| is_suggested) {
            let record = Record::Source(source);
            self.records().put(&SOURCE.to_owned(), &record).await?;
            self.apply(SOURCE.to_owned(), record);
        }
        Ok(())
    }

    /// Publishes records that outdate no stored response.
    #[cfg(feature = "dns")]
    pub(super) async fn publish_settings(
        &self,
        records: Vec<(String, Record)>,
    ) -> Result<Receipt, EdgeError> {
        let scope = Scope::Address("/#".to_owned());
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
}
