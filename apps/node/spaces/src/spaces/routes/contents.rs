//! The names of a space's maps and documents.
//!
//! Entries carry only the hash of a collection's name. So the API adds each name that it writes to
//! to a set, which is replicated like the rest of the space.

use aether_crdt::{Set, Space};
use aether_node_api::{problem::Problem, spaces::SpaceContents};
use axum::{
    Json,
    extract::{Path, State},
};

use super::{blocking, open, write_problem};
use crate::spaces::Api;

/// Maximum number of names of each kind in a response.
const MAX_NAMES: usize = 10_000;

/// The longest name that is listed, in bytes: the limit of a set's elements.
const MAX_NAME: usize = 1024;

/// The names of one kind of collection.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Names {
    Maps,
    Documents,
}

impl Names {
    fn set(self, space: &Space) -> Set<String> {
        space.set(match self {
            Self::Maps => "aether maps",
            Self::Documents => "aether documents",
        })
    }

    /// Lists a name, if it isn't yet. Call this after a write, so that a refused one lists nothing.
    /// A failure is only logged, since that write has taken effect; the next one tries again.
    pub(crate) async fn add(self, space: &Space, name: &str) {
        let names = self.set(space);
        let name = name.to_owned();
        let adding = async {
            let set = names.clone();
            let element = name.clone();
            if name.len() > MAX_NAME || blocking(move || set.contains(&element)).await? {
                return Ok(());
            }
            names.insert(&name).await.map_err(write_problem)
        };
        if let Err(problem) = adding.await {
            tracing::warn!("failed to list {name:?} in its space: {}", problem.detail);
        }
    }
}

/// Lists the maps and documents that were written through the API of any node, as known to this
/// one.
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
        let list = |names: Names| {
            names.set(&space).iter().take(MAX_NAMES + 1).collect::<Result<Vec<_>, _>>()
        };
        let mut maps = list(Names::Maps)?;
        let mut documents = list(Names::Documents)?;
        let is_truncated = maps.len().max(documents.len()) > MAX_NAMES;
        maps.truncate(MAX_NAMES);
        documents.truncate(MAX_NAMES);
        Ok(SpaceContents { maps, documents, is_truncated, _non_exhaustive: () })
    });
    listed.await.map(Json)
}
