//! Section `traces`.

use serde::{Deserialize, Serialize};

use crate::settings::{Key, Section};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct TracesSettings {}

impl Section for TracesSettings {
    const NAME: &str = "traces";
    const KEYS: &[Key] = &[];
}
