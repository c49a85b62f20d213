//! Answering the streams of peers. One that may not read a space learns nothing, not even whether
//! this node has it.

use std::{sync::Arc, time::Duration};

use aether_mesh::{Incoming, Node, Stream};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::{sleep, timeout},
};

use super::{
    error::Result,
    files::{Files, PATIENCE},
    holders::patience,
    proto::{Holding, Request},
    service::Service,
};
use crate::replication::serve_streams;

/// Maximum number of inbound streams. The mesh limits those of each peer.
const MAX_STREAMS: usize = 1024;
/// Minimum interval between two checks of a peer's role during a transfer.
const RECHECK: Duration = Duration::from_millis(100);

pub(super) async fn accept(service: Arc<Service>, node: Node, incoming: Incoming) {
    let serve = |stream| serve(node.clone(), service.clone(), stream);
    serve_streams(node.clone(), incoming, MAX_STREAMS, serve).await;
}

async fn read_request(stream: &mut Stream) -> Option<Request> {
    let len = stream.read_u16().await.ok()?;
    let mut bytes = Vec::new();
    stream.take(len.into()).read_to_end(&mut bytes).await.ok()?;
    Request::decode(&bytes)
}

async fn serve(node: Node, service: Arc<Service>, mut stream: Stream) -> Option<()> {
    let request = timeout(PATIENCE, read_request(&mut stream)).await.ok()??;
    let files = Files { followed: service.followed(request.space())?, service, node };
    let mut events = files.space().events.subscribe();
    let peer = stream.peer();
    let members = files.members();
    let is_barred = files.space().is_map && files.node.is_outsider(&peer);
    if is_barred || !members.may_read(peer).await {
        return None;
    }
    let expelled = async {
        while files.changed(&mut events).await.is_ok() && members.may_read(peer).await {
            sleep(RECHECK).await;
        }
    };
    let answering = async {
        match request {
            Request::Fetch(_) => send_file(&files, stream).await,
            request => {
                timeout(patience(&request), send_holdings(&files, request, stream)).await.ok()?
            }
        }
    };
    tokio::select! {
        () = expelled => None,
        answered = answering => answered,
    }
}

async fn send_file(files: &Files, stream: Stream) -> Option<()> {
    // A space without files gets no folder.
    files.disk().ledger().ids(files.id()).next()?;
    let _outsiders_permit = match files.node.is_outsider(&stream.peer()) {
        true => Some(timeout(PATIENCE, files.service.served_to_outsiders.acquire()).await.ok()?),
        false => None,
    };
    let _permit = timeout(PATIENCE, files.service.served.acquire()).await.ok()?;
    let folder = files.blocking(|files| files.disk().folder(files.space())).await.ok()?;
    files.transfers(&folder).serve(stream).await;
    Some(())
}

async fn send_holdings(files: &Files, request: Request, mut stream: Stream) -> Option<()> {
    let permit = match request {
        Request::Verify(..) => files.service.verifying.acquire().await,
        _ => files.service.answers.acquire().await,
    };
    let answer = files.blocking(move |files| holdings(files, &request)).await.ok()?;
    drop(permit);
    stream.write_all(&answer).await.ok()?;
    stream.shutdown().await.ok()
}

fn holdings(files: &Files, request: &Request) -> Result<Vec<u8>> {
    let disk = files.disk();
    let is_offer = matches!(request, Request::Offer(..)) && !files.service.on_demand;
    let mut answer = Vec::new();
    for &(id, size) in request.files() {
        let believed = disk.ledger().holding(files.id(), id, size);
        if believed != Holding::Missing {
            disk.check(files.space(), id)?;
        }
        let mut holding = disk.ledger().holding(files.id(), id, size);
        let must_read = matches!(request, Request::Verify(..)) && holding != Holding::Missing;
        if must_read && !disk.lease(files.space(), id, size)?.verify() {
            holding = Holding::Missing;
        }
        let needed = disk.ledger().needed(files.id(), id, size);
        let fits = disk.ledger().check_room(files.id(), needed).is_ok();
        if holding != believed || (is_offer && fits && holding != Holding::Kept) {
            files.followed.fetch.notify_one();
        }
        answer.push(holding as u8);
    }
    Ok(answer)
}
