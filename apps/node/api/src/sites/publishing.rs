//! API types and the client method for publishing a folder.

use std::{num::NonZeroUsize, path::Path};

use aether_cdn::Published;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::SiteReceipt;
use crate::{
    blobs::client::path_str,
    client::{Client, ClientError, Events},
};

/// A request to publish a folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SitePublish {
    /// An absolute path on the node's machine.
    pub path: String,
    /// Publish all files and folders whose names begin with a dot, and not only `.well-known`.
    #[serde(default)]
    pub hidden: bool,
    /// The hidden files and folders to publish, by name or by their path in the folder.
    #[serde(default)]
    pub include: Vec<String>,
    /// How many of the site's own edges must hold the files [default: 2, if two have room].
    #[serde(default)]
    #[schema(value_type = Option<usize>, minimum = 1)]
    pub copies: Option<NonZeroUsize>,
    /// Delete the previous version at once, instead of serving its assets to pages that are open.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drop_previous: bool,
    /// Let a folder without files replace what the site serves.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_empty: bool,
}

impl SitePublish {
    /// Returns a request to publish a folder without its hidden files.
    ///
    /// # Errors
    /// Fails if the path isn't valid UTF-8.
    pub fn new(folder: &Path) -> Result<Self, ClientError> {
        let path = path_str(folder)?.to_owned();
        Ok(Self {
            path,
            hidden: false,
            include: Vec::new(),
            copies: None,
            drop_previous: false,
            allow_empty: false,
        })
    }
}

/// A folder that has become a site's content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SitePublished {
    /// How many edges have switched to the folder.
    #[serde(flatten)]
    pub receipt: SiteReceipt,
    /// The folder's id.
    pub id: String,
    /// The number of files.
    pub files: usize,
    /// The number of edges that hold all files.
    pub holders: usize,
    /// The hidden files and folders that were left out.
    pub left_out: Vec<String>,
}

impl From<Published> for SitePublished {
    fn from(Published { id, files, left_out, holders, receipt, .. }: Published) -> Self {
        Self { receipt: receipt.into(), id, files, holders, left_out }
    }
}

/// An event of publishing a folder. The field `event` names the variant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "lowercase")]
#[non_exhaustive]
pub enum SitePublishEvent {
    /// The node is reading the folder.
    Reading {
        /// Bytes so far.
        bytes: u64,
    },
    /// The other edges are fetching the files.
    Copying {
        /// The number of edges that hold them.
        holders: usize,
        /// The number of edges that were asked to.
        edges: usize,
    },
    /// The folder is the site's content.
    Published(SitePublished),
    /// Publishing has failed.
    Failed {
        /// The error message.
        error: String,
    },
}

impl Client {
    /// Publishes a folder on the node's machine as a site.
    pub async fn publish_site(
        &self,
        host: Option<&str>,
        folder: &SitePublish,
    ) -> Result<Events<SitePublishEvent>, ClientError> {
        self.events(self.http.post(self.site_url(Some("publish"), host)?).json(folder)).await
    }
}
