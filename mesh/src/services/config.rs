//! Service settings.

use std::time::Duration;

use super::proto::{
    balancer, directory,
    session::{caller, server},
};

/// Configuration for serving and calling services.
#[derive(Clone, Debug)]
pub struct Config {
    /// Settings for announcing and discovering instances.
    pub directory: directory::Config,
    /// Settings for load balancing, retries and circuit breaking.
    pub balancer: balancer::Config,
    /// Limits of each outbound session.
    pub caller: caller::Config,
    /// Limits of each inbound session.
    pub server: server::Config,
    /// Maximum bytes of requests and replies across all calls being served. Calls beyond that are
    /// refused as overloaded.
    pub max_room: usize,
    /// Time that a shutdown waits for the calls being served.
    pub drain: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            directory: directory::Config::default(),
            balancer: balancer::Config::default(),
            caller: caller::Config::default(),
            server: server::Config::default(),
            max_room: 64 * 1024 * 1024,
            drain: Duration::from_secs(5),
        }
    }
}
