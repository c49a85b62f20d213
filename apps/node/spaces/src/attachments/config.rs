//! Section `attachments`.

use aether_crdt::AttachmentConfig;
use aether_node_frame::settings::{Key, Section, key, values};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AttachmentsSettings {
    #[serde(deserialize_with = "values::some_size")]
    quota: Option<u64>,
    #[serde(deserialize_with = "values::some_size")]
    space_quota: Option<u64>,
    #[serde(deserialize_with = "values::some_size")]
    person_quota: Option<u64>,
    #[serde(deserialize_with = "values::word")]
    on_demand: bool,
    #[serde(deserialize_with = "values::word")]
    keep_deleted: bool,
}

impl AttachmentsSettings {
    pub(crate) fn config(&self) -> AttachmentConfig {
        let mut config = AttachmentConfig::default();
        config.quota = self.quota.unwrap_or(config.quota);
        config.space_quota = self.space_quota.unwrap_or(config.space_quota);
        config.person_quota = self.person_quota.unwrap_or(config.person_quota);
        config.on_demand = self.on_demand;
        config.keep_deleted = self.keep_deleted;
        config
    }
}

impl Section for AttachmentsSettings {
    const NAME: &str = "attachments";
    const KEYS: &[Key] = &[
        key(
            "attachments.quota",
            "Disk quota for the files of all spaces. Default: 16GiB.",
            "\"16GiB\"",
        ),
        key(
            "attachments.space_quota",
            "Disk quota for the files of each space. Default: only attachments.quota applies.",
            "\"1GiB\"",
        ),
        key(
            "attachments.person_quota",
            "On a keeper, the disk quota for the files of each person. Default: only \
             attachments.quota applies.",
            "\"4GiB\"",
        ),
        key(
            "attachments.on_demand",
            "Fetch other nodes' files only when they are read, and evict them when room is \
             needed. Otherwise the node fetches and keeps all files of its spaces.",
            "false",
        ),
        key(
            "attachments.keep_deleted",
            "Hold deleted files until a compaction, or until room is needed, so that they return \
             if an expulsion revokes their deletion.",
            "false",
        ),
    ];
}
