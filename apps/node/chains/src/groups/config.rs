//! Section `groups`.

use aether_node_frame::settings::{Key, Section, key, values};
use serde::{Deserialize, Serialize};

/// Section `groups`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Groups {
    /// Whether to retain all blocks.
    #[serde(deserialize_with = "values::word")]
    pub archive: bool,
}

impl Default for Groups {
    fn default() -> Self {
        Self { archive: true }
    }
}

impl Section for Groups {
    const NAME: &str = "groups";
    const KEYS: &[Key] = &[key(
        "groups.archive",
        "Retain all blocks of groups and ledgers. Otherwise old blocks not needed for state sync \
         are pruned, and this node can't show them or prove their contents.",
        "true",
    )];
}
