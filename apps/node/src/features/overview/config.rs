//! Section `dashboard`.

use serde::{Deserialize, Serialize};

use crate::settings::{Key, Section};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct DashboardSettings {}

impl Section for DashboardSettings {
    const NAME: &str = "dashboard";
    const KEYS: &[Key] = &[];
}
