//! The routes that publish a folder, and go back to the version before it.

use std::path::Path;

use aether_cdn::{EdgeError, PublishOptions, PublishProgress};
use aether_node_api::{
    problem::Problem,
    sites::{
        SiteMeant, SiteReceipt,
        publishing::{SitePublish, SitePublishEvent},
    },
};
use aether_node_frame::server::progress_stream;
use axum::{
    Json,
    extract::{Query, State},
    http::StatusCode,
    response::sse::{Event, Sse},
};
use futures::Stream;
use tokio::sync::mpsc;

use super::{find_site, problem};
use crate::sites::Api;

/// Makes a folder on the node's machine a site's content, without its hidden files. The other edges
/// fetch the files first. Streams `reading` and `copying` events, followed by `published` or
/// `failed`. Closing the connection before the edges switch leaves the site as it was.
#[utoipa::path(post, path = "/v1/cdn/publish", operation_id = "publishSite", params(SiteMeant),
    request_body = SitePublish,
    responses(
        (status = 200, content_type = "text/event-stream", body = SitePublishEvent),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "The path isn't absolute.", body = Problem),
        (status = 503, description = "Too many open streams, or shutting down.", body = Problem),
    ))]
pub(super) async fn publish(
    State(api): State<Api>,
    Query(query): Query<SiteMeant>,
    Json(request): Json<SitePublish>,
) -> Result<Sse<impl Stream<Item = Result<Event, axum::Error>>>, Problem> {
    let SitePublish { path, hidden, include, copies, drop_previous, allow_empty, .. } = request;
    let permit = api.stream_permit()?;
    let site = find_site(&api, &query)?;
    if !Path::new(&path).is_absolute() {
        let wrong =
            format!("invalid path {path:?}: expected an absolute path on the node's machine");
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, wrong));
    }
    let mut options = PublishOptions::default();
    options.hidden = hidden;
    options.include = include;
    options.copies = copies;
    options.drops_previous = drop_previous;
    options.allows_empty = allow_empty;
    let (sender, events) = mpsc::channel(16);
    let steps = sender.clone();
    let progress = move |step| {
        let event = match step {
            PublishProgress::Read(bytes) => SitePublishEvent::Reading { bytes },
            PublishProgress::Copying { holders, edges, .. } => {
                SitePublishEvent::Copying { holders, edges }
            }
            _ => return,
        };
        // A slow reader misses steps.
        let _ = steps.try_send(event);
    };
    let work = async move {
        let last = match site.edge().publish_folder(path, options, progress).await {
            Ok(published) => SitePublishEvent::Published(published.into()),
            Err(error) => SitePublishEvent::Failed { error: explain(error) },
        };
        let _ = sender.send(last).await;
    };
    Ok(api.events(permit, progress_stream(work, events, name)))
}

/// Goes back to what a site served before its published folder, on all edges. Between two
/// folders, a second call undoes the first.
#[utoipa::path(post, path = "/v1/cdn/rollback", operation_id = "rollBackSite", params(SiteMeant),
    responses(
        (status = 200, body = SiteReceipt),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 409, description = "No previous version is kept.", body = Problem),
    ))]
pub(super) async fn roll_back(
    State(api): State<Api>,
    Query(query): Query<SiteMeant>,
) -> Result<Json<SiteReceipt>, Problem> {
    Ok(Json(find_site(&api, &query)?.edge().roll_back().await.map_err(problem)?.into()))
}

const fn name(event: &SitePublishEvent) -> &'static str {
    match event {
        SitePublishEvent::Reading { .. } => "reading",
        SitePublishEvent::Copying { .. } => "copying",
        SitePublishEvent::Published(_) => "published",
        _ => "failed",
    }
}

/// Rewrites an error with its causes, and with the command's flags.
fn explain(error: EdgeError) -> String {
    let advice = match error {
        EdgeError::TooFewCopies { held: held @ 1.., .. } => {
            format!("; mend that, or accept fewer with --copies {held}")
        }
        EdgeError::NoFiles { hidden: 0, .. } => {
            "; to empty the site, pass --allow-empty, and to close it, run `aether cdn maintenance`"
                .to_owned()
        }
        EdgeError::NoFiles { .. } => "; to publish those, pass --hidden".to_owned(),
        _ => String::new(),
    };
    format!("{:#}{advice}", anyhow::Error::from(error))
}
