//! Section `metrics`.

use serde::{Deserialize, Serialize};

use crate::settings::{Key, Section};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct MetricsSettings {}

impl Section for MetricsSettings {
    const NAME: &str = "metrics";
    const KEYS: &[Key] = &[];
}
