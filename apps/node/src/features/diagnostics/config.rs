//! Section `audit`.

use serde::{Deserialize, Serialize};

use crate::settings::{Key, Section};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct AuditSettings {}

impl Section for AuditSettings {
    const NAME: &str = "audit";
    const KEYS: &[Key] = &[];
}
