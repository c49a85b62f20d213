//! Checks that a connection leads to the node of a data folder, before any request is sent on it.
//!
//! A node that was killed leaves its `api.json` behind, and another program may take its port. So
//! each new connection is checked twice. The listener must belong to the folder's owner, to this
//! account or to root. And it must name the node's peer id, unless TLS has proved the node already.

use std::{
    error::Error,
    net::SocketAddr,
    sync::Arc,
    task::{Context, Poll},
};

use aether_listener::account;
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::{
    Request, StatusCode,
    client::conn::http1,
    header::HOST,
    http::Extensions,
    rt::{Read, Write},
};
use hyper_util::client::legacy::connect::{Connection, HttpInfo};
use serde::Deserialize;
use tokio::time::timeout;
use tower_layer::Layer;
use tower_service::Service;

use super::CONNECT_TIMEOUT;
use crate::problem::Problem;

/// The header that asks a node for its peer id alone, which needs no token. Web pages can't set it.
#[doc(hidden)]
pub const IDENTIFY: &str = "sec-aether-identify";

/// The size limit of an answer. Release 0.1.2 ignores the header, and sends its whole status.
const MAX_ANSWER: usize = 4 << 20;

type BoxError = Box<dyn Error + Send + Sync>;

/// Why a connection wasn't used. No request was sent on it.
#[doc(hidden)]
#[derive(Debug, thiserror::Error)]
pub enum WrongListener {
    #[error("the port now belongs to user {0}")]
    OtherAccount(u32),
    #[error("the port now belongs to another node, {0}")]
    OtherNode(String),
    #[error("the port now belongs to another program")]
    OtherProgram,
    #[error("{}", .0.detail)]
    Busy(Problem),
}

impl WrongListener {
    /// Finds one among the causes of an error.
    pub fn within<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a Self> {
        std::iter::successors(Some(error), |&error| error.source())
            .find_map(|cause| cause.downcast_ref())
    }
}

/// The node that a client is meant for.
#[derive(Clone, Debug)]
pub(super) struct OwnNode {
    /// The peer id, if that is known.
    pub(super) peer: Option<Arc<str>>,
    /// The user id that owns the node's files, if that is known.
    pub(super) owner: Option<u32>,
    pub(super) is_tls: bool,
}

#[derive(Deserialize)]
struct Identity {
    peer: String,
}

impl OwnNode {
    async fn check(
        &self,
        stream: &mut (impl Connection + Read + Write + Unpin),
    ) -> Result<(), BoxError> {
        let mut extras = Extensions::new();
        stream.connected().get_extras(&mut extras);
        let address = extras.get().map(HttpInfo::remote_addr).ok_or("the connection is closed")?;
        if let Some(user) = account::other_listener(address, self.owner) {
            return Err(WrongListener::OtherAccount(user).into());
        }
        if self.is_tls || self.peer.is_none() {
            return Ok(());
        }
        let (status, body) = ask_identity(stream, address).await?;
        Ok(self.judge(status, &body)?)
    }

    fn judge(&self, status: StatusCode, body: &[u8]) -> Result<(), WrongListener> {
        match (serde_json::from_slice(body), serde_json::from_slice::<Problem>(body)) {
            (Ok(Identity { peer }), _) if Some(&*peer) == self.peer.as_deref() => Ok(()),
            (Ok(Identity { peer }), _) => Err(WrongListener::OtherNode(peer)),
            // A node of 0.1.2 that wants tokens. It refuses those of other nodes.
            (_, Ok(_)) if status == StatusCode::UNAUTHORIZED => Ok(()),
            (_, Ok(problem)) if status.is_server_error() => Err(WrongListener::Busy(problem)),
            _ => Err(WrongListener::OtherProgram),
        }
    }
}

/// Makes one request without credentials, and leaves the connection ready for the next.
async fn ask_identity(
    stream: &mut (impl Read + Write + Unpin),
    address: SocketAddr,
) -> Result<(StatusCode, Bytes), BoxError> {
    let request =
        Request::get("/v1/status").header(HOST, address.to_string()).header(IDENTIFY, "1");
    let request = request.body(Empty::<Bytes>::new())?;
    let (mut sender, connection) = http1::handshake(stream).await?;
    let response = sender.send_request(request);
    let mut answer = std::pin::pin!(async {
        let (head, body) = response.await?.into_parts();
        Ok((head.status, Limited::new(body, MAX_ANSWER).collect().await?.to_bytes()))
    });
    tokio::select! {
        answer = &mut answer => answer,
        _ = connection => answer.await,
    }
}

impl<S> Layer<S> for OwnNode {
    type Service = Checked<S>;

    fn layer(&self, connector: S) -> Checked<S> {
        Checked { connector, node: self.clone() }
    }
}

/// A connector whose connections lead to the node.
#[derive(Clone)]
pub(super) struct Checked<S> {
    connector: S,
    node: OwnNode,
}

impl<S, Target> Service<Target> for Checked<S>
where
    S: Service<Target, Error = BoxError, Future: Send + 'static>,
    S::Response: Connection + Read + Write + Unpin + Send,
{
    type Response = S::Response;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<S::Response, BoxError>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.connector.poll_ready(context)
    }

    fn call(&mut self, target: Target) -> Self::Future {
        let connecting = self.connector.call(target);
        let node = self.node.clone();
        Box::pin(async move {
            let mut stream = timeout(CONNECT_TIMEOUT, connecting).await??;
            // A slow node is still the right one, so only the request's own timeout applies here.
            node.check(&mut stream).await?;
            Ok(stream)
        })
    }
}
