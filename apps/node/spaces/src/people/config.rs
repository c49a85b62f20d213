//! Section `keeper`.

use aether_node_frame::settings::{Key, Section, key, values};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct KeeperSettings {
    #[serde(deserialize_with = "values::some_size")]
    pub(crate) space_quota: Option<u64>,
}

impl Section for KeeperSettings {
    const NAME: &str = "keeper";
    const KEYS: &[Key] = &[key(
        "keeper.space_quota",
        "Disk quota for the entries of each space that this node holds as a keeper. Their files \
         count against the quotas of attachments. Default: 1GiB.",
        "\"1GiB\"",
    )];
}
