//! The event stream of a document's patches.

use aether_crdt::{Document, PatchEvent, Patches, proto::document::state::Origin};
use aether_node_api::{
    documents::{DocumentEvent, DocumentOrigin},
    problem::Problem,
};
use axum::{
    extract::{Path, State},
    response::sse::{Event, Sse},
};
use futures::{Stream, stream};

use super::{content, open_document, read_problem};
use crate::documents::Api;

/// Streams a document's future changes as server-sent events. To mirror the node's state, open the
/// stream, read the document, and apply the events.
#[utoipa::path(get, path = "/v1/spaces/{space}/documents/{document}/events",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("document" = String, Path, description = "The document's name."),
    ),
    responses(
        (status = 200, content_type = "text/event-stream", body = DocumentEvent),
        (status = 404, description = "No such space.", body = Problem),
        (status = 503, description = "Too many open streams, or shutting down.", body = Problem),
    ))]
pub(super) async fn events(
    State(api): State<Api>,
    Path((space, document)): Path<(String, String)>,
) -> Result<Sse<impl Stream<Item = Result<Event, axum::Error>>>, Problem> {
    let permit = api.stream_permit()?;
    let document = open_document(&api, &space, &document).await?;
    // Load the document before subscribing, so that the stream omits the patches caused by loading.
    // A client that reads the document already sees their effect.
    document.version().await.map_err(read_problem)?;
    let patches = document.patches().await.map_err(read_problem)?;
    let reader = Subscriber { patches, _document: document };
    Ok(api.events(permit, stream::unfold(reader, Subscriber::next)))
}

/// A patch subscriber, which holds a handle to the document.
struct Subscriber {
    patches: Patches,
    _document: Document,
}

impl Subscriber {
    async fn next(mut self) -> Option<((&'static str, DocumentEvent), Self)> {
        loop {
            let event = match self.patches.next().await? {
                Ok(PatchEvent { origin, patches }) => {
                    let patches: Vec<_> = patches.iter().filter_map(content::patch).collect();
                    if patches.is_empty() {
                        continue;
                    }
                    DocumentEvent::Patches { origin: api_origin(origin), patches }
                }
                Err(_) => DocumentEvent::Missed,
            };
            return Some(((event.name(), event), self));
        }
    }
}

const fn api_origin(origin: Origin) -> DocumentOrigin {
    match origin {
        Origin::Local => DocumentOrigin::Local,
        Origin::Undo => DocumentOrigin::Undo,
        Origin::Remote => DocumentOrigin::Remote,
        Origin::Rebuilt => DocumentOrigin::Rebuilt,
    }
}
