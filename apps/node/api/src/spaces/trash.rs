//! The trash of a space.

use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::client::{Client, ClientError};

/// Something that a space has lost, and can get back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceTrashItem {
    /// The id by which it is restored.
    pub id: String,
    /// `value`, `file`, `document`, or `revoked` for writes that a removal has revoked.
    pub kind: String,
    /// A value's map, or the id of a collection that has no listed name.
    pub collection: Option<String>,
    /// The key, or the name of the file or document. Revoked writes have none.
    pub name: String,
    /// The bytes of a value or file, or the number of revoked writes.
    pub size: u64,
    /// Whether another value or file took its place.
    pub is_replaced: bool,
    /// The node that deleted or replaced it, or whose writes were revoked.
    #[schema(value_type = String)]
    pub device: PeerId,
    /// When, by that node's clock (RFC 3339).
    pub time: String,
    /// For revoked writes that the node lacks: the connected node that says that it has them.
    #[schema(value_type = Option<String>)]
    pub holder: Option<PeerId>,
}

/// What to restore: one item, or else all that a device has deleted or changed since a time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SpaceRestore {
    /// The id of an item.
    pub item: Option<String>,
    /// The id of a node.
    #[schema(value_type = Option<String>)]
    pub device: Option<PeerId>,
    /// The time, by that node's clock (RFC 3339).
    pub since: Option<String>,
}

/// What has come back from the trash.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceRestored {
    /// The number of values.
    pub values: u64,
    /// The number of files.
    pub files: u64,
    /// The documents that got their content back.
    pub documents: Vec<String>,
    /// The number of revoked writes that count again, once their holder has sent them.
    pub revoked: u64,
    /// The keys and names that were left as they are, because another node has written them since.
    pub overwritten: Vec<String>,
    /// The documents that were left as they are, because the device began them in that time.
    pub recent: Vec<String>,
    /// The files whose content is on no running node.
    pub unavailable: Vec<String>,
}

impl Client {
    /// Lists a space's trash, the latest first. It can be narrowed to what one node did, and to
    /// what happened since a time (RFC 3339).
    pub async fn space_trash(
        &self,
        space: &str,
        device: Option<&PeerId>,
        since: Option<&str>,
        limit: usize,
    ) -> Result<Vec<SpaceTrashItem>, ClientError> {
        let mut url = self.path(["v1", "spaces", space, "trash"])?;
        url.query_pairs_mut()
            .append_pair("limit", &limit.to_string())
            .extend_pairs(device.map(|device| ("device", device.to_string())))
            .extend_pairs(since.map(|since| ("since", since)));
        self.json(self.http.get(url)).await
    }

    /// Restores from a space's trash.
    pub async fn restore_in_space(
        &self,
        space: &str,
        what: &SpaceRestore,
    ) -> Result<SpaceRestored, ClientError> {
        let url = self.path(["v1", "spaces", space, "trash", "restore"])?;
        self.json(self.http.post(url).json(what)).await
    }

    /// Frees a space's deleted files and revoked writes on the node.
    pub async fn empty_space_trash(&self, space: &str) -> Result<(), ClientError> {
        let url = self.path(["v1", "spaces", space, "trash"])?;
        self.send(self.http.delete(url)).await.map(drop)
    }
}
