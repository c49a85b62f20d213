//! The names of a space's maps and documents.

use aether_crdt::Contents;
use aether_node_api::{problem::Problem, spaces::SpaceContents};
use axum::{
    Json,
    extract::{Path, State},
};

use super::{blocking, open};
use crate::spaces::Api;

/// Maximum number of names of each kind in a response.
const MAX_NAMES: usize = 10_000;

/// Lists the maps and documents that any member has written, as known to this node.
#[utoipa::path(get, path = "/v1/spaces/{space}/contents",
    params(("space" = String, Path, description = "The id, or the name if it is unique.")),
    responses(
        (status = 200, body = SpaceContents),
        (status = 404, description = "No such space.", body = Problem),
    ))]
pub(super) async fn contents(
    State(api): State<Api>,
    Path(space): Path<String>,
) -> Result<Json<SpaceContents>, Problem> {
    let space = open(&api.spaces, &space).await?;
    let listed = blocking(move || {
        let Contents { mut maps, mut documents, .. } = space.contents_up_to(MAX_NAMES + 1)?;
        let is_truncated = maps.len().max(documents.len()) > MAX_NAMES;
        maps.truncate(MAX_NAMES);
        documents.truncate(MAX_NAMES);
        Ok(SpaceContents { maps, documents, is_truncated })
    });
    listed.await.map(Json)
}
