//! Section `metrics`: the port for monitoring.

use std::net::SocketAddr;

use aether_node_frame::settings::{Key, Section, key, values};
use serde::{Deserialize, Serialize};

/// Section `metrics`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct MetricsSettings {
    #[serde(deserialize_with = "values::some_socket")]
    pub(super) listen: Option<SocketAddr>,
    #[serde(deserialize_with = "values::word")]
    pub(super) trust_network: bool,
}

impl Section for MetricsSettings {
    const NAME: &str = "metrics";
    const KEYS: &[Key] = &[
        key(
            "metrics.listen",
            "Listen address for only /metrics and the health checks, over plain HTTP and without a \
         token. Default: none.",
            "\"127.0.0.1:7090\"",
        ),
        key(
            "metrics.trust_network",
            "Let other accounts read /metrics at a loopback address. Any other address serves \
         everyone.",
            "false",
        ),
    ];
}
