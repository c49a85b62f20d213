//! Handles one call, in gRPC or JSON, as a stream of requests and a stream of responses.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use aether_consensus::SubmitError;
use aether_listener::Accepted;
use aether_mesh::memory::Reservation;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use http::{HeaderValue, Response};
use hyper::body::Incoming;
use prost::Message;
use tonic::{Status, body::Body};

use super::{
    requests,
    responses::{self, refusal},
    status::no_leader,
};
use crate::{
    error::Error,
    machine::meter::Cost,
    rpc::{ResponseHeader, TxnRequest, TxnResponse, json::Json},
    store::Store,
};

/// How long a stream that requires a leader stays open while there is no leader.
const LEADERLESS: Duration = Duration::from_secs(3);
/// How often a stream that requires a leader checks that there is one.
const LEADER_CHECK: Duration = Duration::from_secs(1);

pub(super) type Messages<T> = BoxStream<'static, Result<T, Status>>;

/// A message that can be encoded as both protobuf and JSON.
pub(super) trait Wire: Message + Json + Send + 'static {}

impl<T: Message + Json + Send + 'static> Wire for T {}

/// The memory that is reserved for a call's next message. Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct CallMemory(Arc<Mutex<Reservation>>);

impl CallMemory {
    pub(super) fn lock(&self) -> MutexGuard<'_, Reservation> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn take(&self) -> Reservation {
        std::mem::take(&mut self.lock())
    }
}

/// The context of a call: the store, and the client's connection and request headers.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    pub(super) store: Store,
    pub(super) accepted: Accepted,
    /// The URL that the client used to reach this server.
    pub(super) url: Option<String>,
    /// Whether the call should fail if there is no leader, so that the client can try another
    /// member.
    pub(super) needs_leader: bool,
    /// The request id that makes retries safe, from the `Idempotency-Key` header.
    pub(super) once: Option<HeaderValue>,
    /// The memory cost of encoding responses.
    pub(super) cost: Cost,
    pub(super) memory: CallMemory,
}

impl Caller {
    pub(super) async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Error> {
        let id = self.once.as_ref().map(HeaderValue::as_bytes);
        let (response, memory) = self.store.transact(id, request, self.cost).await?;
        self.hold(memory);
        Ok(response)
    }

    /// Keeps memory reserved until the next response is sent.
    pub(super) fn hold(&self, memory: Reservation) {
        self.memory.lock().merge(memory);
    }

    pub(super) fn header_at(&self, revision: i64) -> Option<ResponseHeader> {
        let group = &self.store.0.group;
        let cluster_id = self.store.0.cluster_id;
        let (member_id, raft_term) =
            group.status().map(|status| (status.me.incarnation, status.term)).ok()?;
        Some(ResponseHeader { cluster_id, member_id, revision, raft_term })
    }

    /// Returns a header with this member's current revision.
    pub(super) fn header(&self) -> Result<Option<ResponseHeader>, Status> {
        Ok(self.header_at(self.store.status()?.revision))
    }

    /// Fills in the other fields of a header that has only a revision.
    pub(super) fn complete(&self, header: &mut Option<ResponseHeader>) {
        *header = self.header_at(header.as_ref().map_or(0, |header| header.revision));
    }

    /// Waits until the server or the member stops. Returns a status that makes the client fail
    /// over.
    async fn stopped(&self) -> Status {
        tokio::select! {
            () = self.store.stopped() => {}
            () = self.accepted.stopping() => {}
        }
        Error::Group(SubmitError::Closed).into()
    }

    /// Waits until a stream must end: on shutdown, or when a required leader is missing for too
    /// long.
    async fn ending(self) -> Status {
        let mut ticks = tokio::time::interval(LEADER_CHECK);
        let mut leaderless = Duration::ZERO;
        loop {
            // Poll instead of subscribing, because the group's status changes with every write.
            tokio::select! {
                status = self.stopped() => return status,
                _ = ticks.tick(), if self.needs_leader => {}
            }
            let has_leader =
                self.store.0.group.status().is_ok_and(|status| status.leader.is_some());
            leaderless = if has_leader { Duration::ZERO } else { leaderless + LEADER_CHECK };
            if leaderless > LEADERLESS {
                return no_leader();
            }
        }
    }
}

/// A call whose request body has not been read yet.
pub(super) struct Exchange {
    pub(super) caller: Caller,
    pub(super) is_grpc: bool,
    pub(super) body: Incoming,
}

impl Exchange {
    /// Answers a call with one request and one response.
    pub(super) async fn unary<Q: Wire, R: Wire, F: Future<Output = Result<R, Status>>>(
        self,
        handle: impl FnOnce(Caller, Q) -> F,
    ) -> Response<Body> {
        let Self { caller, is_grpc, body } = self;
        let memory = caller.memory.clone();
        let answer = async {
            let received = CallMemory::default();
            let mut requests = requests::read(body, is_grpc, received.clone());
            let request = requests.try_next().await?;
            let request = request.ok_or_else(|| Status::internal("missing request message"))?;
            // Reading to the end keeps an HTTP/1.1 connection usable.
            requests.try_next().await?;
            drop(requests);
            handle(caller, request).await
        };
        match answer.await {
            Err(status) => refusal(status, is_grpc),
            Ok(response) if is_grpc => responses::grpc(stream::iter([Ok(response)]), memory),
            Ok(response) => responses::json(response, memory.take()),
        }
    }

    /// Like [`unary`](Self::unary), for a call that may block indefinitely. The call fails when the
    /// server or the member stops.
    pub(super) async fn waiting<Q: Wire, R: Wire, F: Future<Output = Result<R, Status>>>(
        self,
        handle: impl FnOnce(Caller, Q) -> F,
    ) -> Response<Body> {
        let caller = self.caller.clone();
        let is_grpc = self.is_grpc;
        tokio::select! {
            response = self.unary(handle) => response,
            status = caller.stopped() => refusal(status, is_grpc),
        }
    }

    /// Answers a streaming call. The response stream ends at the first error.
    pub(super) async fn streaming<Q: Wire, R: Wire>(
        self,
        handle: impl FnOnce(Caller, Messages<Q>) -> Messages<R>,
    ) -> Response<Body> {
        let Self { caller, is_grpc, body } = self;
        let received = CallMemory::default();
        let requests = requests::read(body, is_grpc, received.clone());
        let mut requests = requests.inspect(move |_| drop(received.take())).boxed();
        // As in etcd, an invalid first message fails a JSON call with an HTTP error status.
        if !is_grpc {
            match requests.try_next().await {
                Ok(first) => requests = stream::iter(first.map(Ok)).chain(requests).boxed(),
                Err(status) => return refusal(status, is_grpc),
            }
        }
        let memory = caller.memory.clone();
        let state = (Box::pin(caller.clone().ending()), handle(caller, requests));
        let responses = stream::try_unfold(state, |(mut ending, mut responses)| async move {
            let next = tokio::select! {
                next = responses.try_next() => next?,
                status = &mut ending => return Err(status),
            };
            Ok(next.map(|response| (response, (ending, responses))))
        });
        match is_grpc {
            true => responses::grpc(responses, memory),
            false => responses::json_lines(responses, memory),
        }
    }
}
