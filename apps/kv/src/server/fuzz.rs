//! Fuzzing of what surrounds a request's message.

use std::convert::Infallible;

use futures::TryStreamExt as _;
use http::{Request, Response, Uri};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::{
    io::{self, AsyncRead, AsyncReadExt as _},
    runtime,
};

use super::{
    authority::{FixAuthority, PREFACE},
    exchange::CallMemory,
    health::Probe,
    requests,
    routes::method_of,
};
use crate::rpc::TxnRequest;

/// Reads the input as HTTP/2 frames, as a path, and as a body of gRPC or JSON messages.
pub fn framing(data: &[u8]) {
    let runtime = runtime::Builder::new_current_thread().enable_time().build();
    runtime.expect("a runtime starts").block_on(async {
        let whole = fix_authority(PREFACE.chain(data)).await;
        let (front, back) = data.split_at(data.len() / 2);
        assert_eq!(fix_authority(PREFACE.chain(front).chain(back)).await, whole);
        for is_grpc in [false, true] {
            if let Ok(uri) = Uri::try_from(data) {
                Probe::of(&uri);
                method_of(uri.path(), is_grpc);
            }
            read_body(data, is_grpc).await;
        }
    });
}

async fn fix_authority(connection: impl AsyncRead + Unpin) -> Vec<u8> {
    let mut bytes = Vec::new();
    FixAuthority::new(connection).read_to_end(&mut bytes).await.expect("memory can be read");
    bytes
}

/// Only hyper can make an [`Incoming`], so the body arrives by a connection in memory.
async fn read_body(body: &[u8], is_grpc: bool) {
    let head = format!("POST / HTTP/1.1\r\ncontent-length: {}\r\n\r\n", body.len());
    let connection = TokioIo::new(io::join(head.as_bytes().chain(body), io::sink()));
    let service = service_fn(|request: Request<Incoming>| async move {
        let messages = requests::read(request.into_body(), is_grpc, CallMemory::default());
        let _ = messages.try_collect::<Vec<TxnRequest>>().await;
        Ok::<_, Infallible>(Response::new(String::new()))
    });
    let _ = http1::Builder::new().half_close(true).serve_connection(connection, service).await;
}
