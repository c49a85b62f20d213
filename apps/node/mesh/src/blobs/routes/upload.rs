//! Blob uploads.

use aether_mesh::{
    Blobs,
    blobs::{ADDED_PIN, Added, Collection, Entry, PinScope},
};
use aether_node_api::{
    blobs::{BlobFile, BlobForm, BlobUploaded},
    problem::Problem,
};
use aether_node_frame::server::{
    body::BodyReader,
    form::{Form, no_file},
};
use axum::{
    BoxError, Json,
    body::Body,
    extract::{Query, State},
    http::HeaderMap,
};
use bytes::Bytes;
use futures::Stream;
use serde::Deserialize;

use super::refused;
use crate::blobs::Api;

/// Query parameters of an upload.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct UploadQuery {
    pin: Option<String>,
    cache: bool,
}

/// Adds the request body, or the files of a form, as blobs. Responds once they are synced to disk.
///
/// A form with one file yields that file's blob. A form with several files yields a collection
/// keyed by file name, as if a folder had been added, and the response lists each file's blob.
#[utoipa::path(post, path = "/v1/blobs", operation_id = "uploadBlob",
    params(
        ("pin" = Option<String>, Query, description = "Pin the blob under this name."),
        ("cache" = Option<bool>, Query,
            description = "Leave out the pin `added`, so that the blob may be evicted."),
    ),
    request_body(content(
        (Vec<u8> = "application/octet-stream"),
        (BlobForm = "multipart/form-data"),
    )),
    responses(
        (status = 200, body = BlobUploaded),
        (status = 422,
            description = "The quota or the disk is full, or the form has no file or two with the \
                same name.", body = Problem),
    ))]
pub(super) async fn add(
    State(api): State<Api>,
    Query(UploadQuery { pin, cache }): Query<UploadQuery>,
    headers: HeaderMap,
    mut body: Body,
) -> Result<Json<BlobUploaded>, Problem> {
    let _permit = api.transfer_permit().await?;
    let blobs = if cache { api.node().blobs().as_cache() } else { api.node().blobs() };
    // Holding the `Added` values prevents eviction until a form's files are pinned.
    let (added, files) = match Form::from_body(&headers, &mut body)? {
        Some(form) => store_form(&blobs, form).await?,
        None => (store_body(&blobs, &mut body.into_data_stream()).await?, Vec::new()),
    };
    let reach = if files.is_empty() { PinScope::Blob } else { PinScope::Collection };
    // A form's collection is added as plain bytes, whose pin doesn't hold its files.
    let of_form = (!cache && !files.is_empty()).then_some(ADDED_PIN);
    for pin in pin.as_deref().into_iter().chain(of_form) {
        blobs.pin(added.id(), pin, reach).await.map_err(refused)?;
    }
    let content = files.iter().map(|(name, added)| {
        let id = added.id().to_string();
        let size = added.size();
        BlobFile { name: name.clone(), id, size }
    });
    let id = added.id().to_string();
    let size = added.size();
    Ok(Json(BlobUploaded {
        id,
        size,
        files: files.len().max(1) as u64,
        content: content.collect(),
    }))
}

/// Stores a form. Returns its only file, or a collection along with its files by name.
async fn store_form(
    blobs: &Blobs,
    mut form: Form,
) -> Result<(Added, Vec<(String, Added)>), Problem> {
    let cache = blobs.as_cache();
    let mut files = Vec::new();
    while let Some(mut file) = form.next_file().await? {
        let name = file.file_name().unwrap_or("file").to_owned();
        files.push((name, store_body(&cache, &mut file).await?));
    }
    if files.len() < 2 {
        let (_, only) = files.pop().ok_or_else(no_file)?;
        return Ok((blobs.keep(only).await.map_err(refused)?, files));
    }
    let mut folder = Collection::new();
    for (name, added) in &files {
        let entry = Entry { id: added.id(), size: added.size() };
        folder.insert(name, entry).map_err(refused)?;
    }
    let encoded = folder.encode().map_err(refused)?;
    Ok((blobs.add_bytes(encoded).await.map_err(refused)?, files))
}

async fn store_body<S, E>(blobs: &Blobs, body: &mut S) -> Result<Added, Problem>
where
    S: Stream<Item = Result<Bytes, E>> + Unpin,
    E: Into<BoxError>,
{
    let (reader, feeding) = BodyReader::new(body);
    let (fed, added) = tokio::join!(feeding, blobs.add_reader(reader));
    fed?;
    added.map_err(refused)
}
