//! Blob settings.

use super::{
    proto::{fetch, finder, serve},
    store::Options,
};

/// Configuration for storing, fetching and serving blobs.
#[derive(Clone, Debug)]
pub struct Config {
    /// The disk quota and eviction policy.
    pub store: Options,
    /// Settings for each download.
    pub fetch: fetch::Config,
    /// Limits on serving blobs to peers.
    pub serve: serve::Config,
    /// Settings for finding holders.
    pub finder: finder::Config,
    /// Maximum number of concurrent downloads. Further ones are queued.
    pub max_downloads: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            store: Options::default(),
            fetch: fetch::Config::default(),
            serve: serve::Config::default(),
            finder: finder::Config::default(),
            max_downloads: 16,
        }
    }
}
