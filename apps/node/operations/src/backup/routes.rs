//! The route that streams a backup.

use std::io::{self, BufWriter, Write};

use aether_node_api::problem::Problem;
use aether_node_frame::{
    encryption::EncryptQuery,
    server::{Binary, Routes, Tag, download},
};
use aether_task::spawn_blocking;
use axum::{
    body::Body,
    extract::{Query, State},
};
use bytes::Bytes;
use futures::stream;
use tokio::sync::mpsc;
use utoipa_axum::routes;

use super::Api;

const TAG: Tag = Tag::new("backup", "Backups of the whole node.");

/// The most bytes in a piece of the response, and how many pieces may wait for the client.
const PIECE: usize = 256 << 10;
const MAX_PIECES: usize = 4;

pub(super) fn table() -> Routes {
    Routes::new(&TAG).admin(routes!(back_up_node))
}

/// Returns a backup of the whole node, with its key and other secrets.
///
/// It has the node's own copy of everything at one moment, and asks no other node. The response
/// breaks off if the node can't read its data.
#[utoipa::path(get, path = "/v1/backup",
    params(("recipient" = Option<String>, Query,
        description = "Encrypt it for these age recipients, separated by commas.")),
    responses(
        (status = 200, content_type = "application/octet-stream", body = String),
        (status = 422, description = "Invalid recipient.", body = Problem),
    ))]
async fn back_up_node(
    State(api): State<Api>,
    Query(encrypt): Query<EncryptQuery>,
) -> Result<Binary<Body>, Problem> {
    let permit = api.transfer_permit().await?;
    let (sender, mut pieces) = mpsc::channel(MAX_PIECES);
    let body = encrypt.wrap(stream::poll_fn(move |context| pieces.poll_recv(context)))?;
    let store = api.node.store().clone();
    let data = api.data.clone();
    // The thread ends at its next write once the response is dropped.
    spawn_blocking(move || {
        let saved =
            aether_backup::save(&data, &store, BufWriter::with_capacity(PIECE, Pieces(&sender)));
        if let Err(error) = saved
            && !sender.is_closed()
        {
            let error = format!("{error:#}");
            tracing::error!(error, "a backup failed");
            let _ = sender.blocking_send(Err(io::Error::other(error)));
        }
    });
    Ok(download(permit, body))
}

/// Writes to a response, and blocks while its client lags.
struct Pieces<'a>(&'a mpsc::Sender<io::Result<Bytes>>);

impl Write for Pieces<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let piece = &bytes[..bytes.len().min(PIECE)];
        let sent = self.0.blocking_send(Ok(Bytes::copy_from_slice(piece)));
        sent.map(|()| piece.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
