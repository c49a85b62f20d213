//! Section `audit`.

use aether_node_frame::settings::{Key, Section, SettingsError, Sources, key, values};
use serde::{Deserialize, Serialize};

/// Three logs of this size fit into the disk space that the store keeps free.
const DEFAULT_SIZE: u64 = 8 << 20;

const MIN_SIZE: u64 = 16 << 10;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AuditSettings {
    #[serde(deserialize_with = "values::word")]
    pub(super) level: AuditLevel,
    #[serde(deserialize_with = "values::some_size")]
    max_size: Option<u64>,
}

/// Which requests are recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum AuditLevel {
    Off,
    /// Administrative changes, and refusals.
    Changes,
    /// Also writes of data.
    Writes,
}

impl Default for AuditSettings {
    fn default() -> Self {
        Self { level: AuditLevel::Changes, max_size: Some(DEFAULT_SIZE) }
    }
}

impl AuditSettings {
    pub(super) fn max_size(&self) -> u64 {
        self.max_size.unwrap_or(DEFAULT_SIZE)
    }
}

impl Section for AuditSettings {
    const NAME: &str = "audit";
    const KEYS: &[Key] = &[
        key(
            "audit.level",
            "Which API requests the audit log records: changes (administrative ones, and refused \
             requests), writes (also each write of data), or off.",
            "\"changes\"",
        ),
        key(
            "audit.max_size",
            "Disk space for each of the logs of changes, refusals and writes. The older half is \
             deleted when it is used up.",
            "\"8MiB\"",
        ),
    ];

    fn check(&self, sources: &Sources) -> Result<(), SettingsError> {
        if self.max_size() >= MIN_SIZE {
            return Ok(());
        }
        let message = format!(
            "{} bytes is below the minimum of 16KiB; to record nothing, set audit.level = \"off\"",
            self.max_size()
        );
        Err(sources.invalid("audit.max_size", message))
    }
}
