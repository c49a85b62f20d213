//! The event stream of a document's patches.

use aether_crdt::{
    ContentsEvent, ContentsWatch, Document, DocumentError, PatchEvent, Patches, Space,
    proto::document::state::Origin,
};
use aether_node_api::{
    documents::{DocumentEvent, DocumentOrigin},
    problem::Problem,
};
use axum::{
    extract::{Path, State},
    response::sse::{Event, Sse},
};
use futures::{Stream, stream};

use super::{content, read_problem};
use crate::{
    documents::{Api, cache::templates_of},
    spaces::routes::open,
};

/// Streams a document's future changes as server-sent events. To mirror the node's state, open the
/// stream, read the document, and apply the events. The stream ends if the document is deleted.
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
    Path((space, name)): Path<(String, String)>,
) -> Result<Sse<impl Stream<Item = Result<Event, axum::Error>>>, Problem> {
    let permit = api.stream_permit()?;
    let space = open(&api.spaces, &space).await?;
    let contents = space.watch_contents();
    let is_unwritten = templates_of(&space, &name).await.map_err(read_problem)?.is_empty();
    let document = api.documents.find(&space, &name).await.map_err(read_problem)?;
    let patches = subscribe(&document).await.map_err(read_problem)?;
    let contents = is_unwritten.then_some(contents);
    let reader = Subscriber { space, document, patches, contents };
    Ok(api.events(permit, stream::unfold(reader, Subscriber::next)))
}

async fn subscribe(document: &Document) -> Result<Patches, DocumentError> {
    // Load the document before subscribing, so that the stream omits the patches caused by loading.
    // A client that reads the document already sees their effect.
    document.version().await?;
    document.patches().await
}

/// A patch subscriber, which holds a handle to the document.
struct Subscriber {
    space: Space,
    document: Document,
    patches: Patches,
    /// Present until the name has a document, whose template may turn out to be another.
    contents: Option<ContentsWatch>,
}

/// Waits until a name may have got a document. Returns `None` if that is no longer watched.
async fn written(contents: Option<&mut ContentsWatch>, name: &str) -> Option<()> {
    let contents = contents?;
    loop {
        match contents.next().await?.ok()? {
            ContentsEvent::Document(other) if other == name => return Some(()),
            ContentsEvent::Rebuilt => return Some(()),
            _ => {}
        }
    }
}

impl Subscriber {
    /// Follows the document that has got the name, and returns whether it is another one.
    async fn switch(&mut self) -> Result<bool, DocumentError> {
        let Ok(Some(found)) = self.space.find_document(self.document.name()).await else {
            return Ok(false);
        };
        self.contents = None;
        if found.id() == self.document.id() {
            return Ok(false);
        }
        self.patches = subscribe(&found).await?;
        self.document = found;
        Ok(true)
    }

    async fn next(mut self) -> Option<((&'static str, DocumentEvent), Self)> {
        loop {
            let patched = tokio::select! {
                patched = self.patches.next() => patched?,
                Some(()) = written(self.contents.as_mut(), self.document.name()) => {
                    if !self.switch().await.ok()? {
                        continue;
                    }
                    return Some(((DocumentEvent::Missed.name(), DocumentEvent::Missed), self));
                }
            };
            let event = match patched {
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
