//! One call, in either encoding: streams of messages in and out.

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

/// The time without a leader after which a stream that asked for one ends.
const LEADERLESS: Duration = Duration::from_secs(3);
/// The interval at which that is checked.
const LEADER_CHECK: Duration = Duration::from_secs(1);

pub(super) type Messages<T> = BoxStream<'static, Result<T, Status>>;

/// A message that both encodings can carry.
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

/// The store that a call is for, and what the client said about itself.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    pub(super) store: Store,
    pub(super) accepted: Accepted,
    /// The URL by which the client came.
    pub(super) url: Option<String>,
    /// Whether the client would rather try another member than wait for a leader.
    pub(super) needs_leader: bool,
    /// The id under which the client may repeat the request: its `Idempotency-Key`.
    pub(super) once: Option<HeaderValue>,
    /// What the encoding of responses costs.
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
        let (member_id, raft_term) = group.status().map(|it| (it.me.incarnation, it.term)).ok()?;
        Some(ResponseHeader { cluster_id, member_id, revision, raft_term })
    }

    /// Returns a header with this member's current revision.
    pub(super) fn header(&self) -> Result<Option<ResponseHeader>, Status> {
        Ok(self.header_at(self.store.status()?.revision))
    }

    /// Completes a header that has only a revision.
    pub(super) fn complete(&self, header: &mut Option<ResponseHeader>) {
        *header = self.header_at(header.as_ref().map_or(0, |it| it.revision));
    }

    /// Waits until the door or the member stops, and returns the status that sends a client on.
    async fn stopped(&self) -> Status {
        tokio::select! {
            () = self.store.stopped() => {}
            () = self.accepted.stopping() => {}
        }
        Error::Group(SubmitError::Closed).into()
    }

    /// Waits until a stream must end, as the member has stopped or lacks the leader it needs.
    async fn ending(self) -> Status {
        let mut ticks = tokio::time::interval(LEADER_CHECK);
        let mut leaderless = Duration::ZERO;
        loop {
            // Polled, since the status changes with every write.
            tokio::select! {
                status = self.stopped() => return status,
                _ = ticks.tick(), if self.needs_leader => {}
            }
            let has_leader = self.store.0.group.status().is_ok_and(|it| it.leader.is_some());
            leaderless = if has_leader { Duration::ZERO } else { leaderless + LEADER_CHECK };
            if leaderless > LEADERLESS {
                return no_leader();
            }
        }
    }
}

/// A call whose messages are yet to be read.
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
            let request = request.ok_or_else(|| Status::internal("the request has no message"))?;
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

    /// Like [`unary`](Self::unary), for a call that may wait without end, and so ends at a stop.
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

    /// Answers a call with streams. The responses end with the first error.
    pub(super) async fn streaming<Q: Wire, R: Wire>(
        self,
        handle: impl FnOnce(Caller, Messages<Q>) -> Messages<R>,
    ) -> Response<Body> {
        let Self { caller, is_grpc, body } = self;
        let received = CallMemory::default();
        let requests = requests::read(body, is_grpc, received.clone());
        let mut requests = requests.inspect(move |_| drop(received.take())).boxed();
        // As in etcd, a JSON call whose first message is bad fails as a whole.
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
