//! The authors of a document's operations, for editors that have their own Automerge.

use aether_node_api::{problem::Problem, spaces::SpaceUser};
use axum::{
    Json,
    extract::{Path, Query, State},
};
use data_encoding::HEXLOWER;
use serde::Serialize;
use utoipa::ToSchema;

use super::{
    changes::{TemplateQuery, parse_template},
    read_problem,
};
use crate::{documents::Api, spaces::routes::open, users::Users};

/// The author of an actor's operations, up to the next row of that actor.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct ActorAuthor {
    /// The Automerge actor in hexadecimal.
    actor: String,
    /// The counter of the first operation.
    from: u64,
    user: SpaceUser,
}

/// Returns who made the operations that this node has of a document. Reads the entire history.
#[utoipa::path(get, path = "/v1/spaces/{space}/documents/{document}/authors",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("document" = String, Path, description = "The document's name, percent-encoded."),
        ("template" = Option<String>, Query,
            description = "The document's first change in base64, or empty if it has no initial \
                content. By default an empty text."),
    ),
    responses(
        (status = 200, body = Vec<ActorAuthor>),
        (status = 422, description = "Invalid template.", body = Problem),
    ))]
pub(super) async fn authors(
    State(api): State<Api>,
    Path((space, name)): Path<(String, String)>,
    Query(TemplateQuery { template }): Query<TemplateQuery>,
) -> Result<Json<Vec<ActorAuthor>>, Problem> {
    let template = parse_template(template.as_deref())?;
    let space = open(&api.spaces, &space).await?;
    let _permit = api.work_permit().await?;
    let document = api.documents.open_from(&space, &name, &template);
    let mut changes = document.authors().await.map_err(read_problem)?;
    changes.dedup_by(|next, first| next.actor == first.actor && next.author == first.author);
    let mut users = Users::of(&space);
    let mut rows = Vec::new();
    for change in changes {
        let user = users.author(&change.author).await;
        rows.push(ActorAuthor {
            actor: HEXLOWER.encode(&change.actor.0),
            from: change.start_op,
            user,
        });
    }
    Ok(Json(rows))
}
