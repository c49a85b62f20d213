//! Section `log`.

use serde::{Deserialize, Serialize};

use super::{Key, Section, key, values};

/// Section `log`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Log {
    /// The output format.
    #[serde(deserialize_with = "values::word")]
    pub format: LogFormat,
    /// The event filter, made of `level` and `module=level` directives.
    #[serde(deserialize_with = "values::filter")]
    pub filter: String,
}

impl Default for Log {
    fn default() -> Self {
        // AutoNAT warns repeatedly about every peer that is too slow for it.
        let filter = "warn,aether=info,libp2p_autonat=error".to_owned();
        Self { format: LogFormat::Human, filter }
    }
}

/// The format of log events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// A line of text.
    Human,
    /// A JSON object on a line.
    Json,
}

impl Section for Log {
    const NAME: &str = "log";
    const KEYS: &[Key] = &[
        key("log.format", "Log format: human or json.", "\"human\""),
        key(
            "log.filter",
            "The log level, with optional levels per module.",
            "\"warn,aether=info,libp2p_autonat=error\"",
        ),
    ];
}
