//! The JetStream API, implemented on top of the broker.
//!
//! Each server that is a member of the broker subscribes to the JetStream subjects and to the
//! subjects of all streams, in queue groups. Each request thus reaches one server, preferably the
//! one that the client is connected to. In a closed mesh, each route to a node with the reader role
//! gets its own read-only JetStream instance, which replies only on that route.
//!
//! `writes` turns published messages and acknowledgements into broker operations. `streams` and
//! `consumers` handle the requests under `$JS.API`, with the help of `json` and `error`. A `feed`
//! delivers one consumer's messages, by push or in answer to a `pull`. `catalog` keeps the
//! subscriptions up to date.

mod catalog;
mod consumers;
mod error;
mod feed;
#[cfg(fuzzing)]
pub(crate) mod fuzz;
mod json;
mod leader;
mod pull;
mod streams;
mod writes;

use std::{
    convert::Infallible,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use aether_mesh::Clock;
use aether_task::JoinSet;
use serde_json::{Value, json};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};

use self::{catalog::Catalog, error::ApiError, feed::Feeds, json::Fields, writes::Write};
use super::{
    catch_up,
    internal::{Internal, messages},
    protocol::Message,
    router::{BROKER_GROUP, Kind, Router},
};
use crate::broker::{Broker, BrokerSlot};

/// The maximum number of writes in flight, after which publishers wait. Each write counts as one,
/// plus one for each 2 KiB of its size.
const MAX_WRITES: usize = 8192;
/// The maximum number of API requests in flight, weighted by size like writes.
const MAX_CALLS: usize = 4096;
/// [`MAX_CALLS`] for the route to a reader node. Also the maximum weight of one request.
const MAX_READER_CALLS: usize = 512;
/// Prefixes of the API requests that a reader node may make. It may create and delete only
/// consumers that store nothing in the broker.
const READS: [&str; 10] = [
    "INFO",
    "STREAM.INFO.",
    "STREAM.NAMES",
    "STREAM.LIST",
    "STREAM.MSG.GET.",
    "CONSUMER.INFO.",
    "CONSUMER.NAMES.",
    "CONSUMER.LIST.",
    "CONSUMER.CREATE.",
    "CONSUMER.DELETE.",
];
const TASKS: &str = "$TASKS.PUSH.>";

struct JetStream {
    client: Internal,
    broker: Broker,
    clock: Clock,
    catalog: Mutex<Catalog>,
    feeds: Feeds,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Tells the router which broker this node is a member of.
pub(super) fn set_member(router: &Router, broker: Option<&Broker>) {
    let id = broker.map(|broker| broker.0.group.id().to_string());
    router.with_brokers(|brokers| brokers.set_member(id));
}

/// Serves the broker that is currently in `slot`, as an [internal](Kind::Internal) or
/// [read-only](Kind::ReadOnly) client of the router.
pub(super) async fn run(router: Arc<Router>, slot: BrokerSlot, kind: Kind) -> Infallible {
    let mut brokers = slot.0.subscribe();
    loop {
        let broker = brokers.borrow_and_update().clone();
        let serving = async {
            let announce = |broker: Option<&Broker>| {
                if kind == Kind::Internal {
                    set_member(&router, broker);
                }
            };
            if let Some(broker) = broker {
                announce(Some(&broker));
                Box::pin(serve(Arc::clone(&router), broker, kind)).await;
            }
            announce(None);
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = serving => {}
            _ = brokers.changed() => {}
        }
    }
}

/// Serves until this node's broker member stops.
async fn serve(router: Arc<Router>, broker: Broker, kind: Kind) {
    // While this member is still copying the broker's state, leave requests to other servers.
    let _ = broker.wait_for(|status| !status.membership.voters.is_empty()).await;
    let flow = format!("$JS.FC.{}.*.*", router.rank);
    let client = Internal::connect(router, kind);
    let is_read_only = client.is_read_only();
    let (feeds, started) = Feeds::new(is_read_only);
    let clock = Clock::start();
    let catalog = Mutex::default();
    let server = Arc::new(JetStream { client, broker, clock, catalog, feeds });
    if !is_read_only {
        if server.update_catalog().is_err() {
            return;
        }
        server.client.subscribe("/ack", "$JS.ACK.>", Some(BROKER_GROUP));
        server.client.subscribe_as(Kind::Private, "/task", TASKS, Some(BROKER_GROUP));
    }
    server.client.subscribe("/flow", &flow, None);
    server.client.subscribe("/api", "$JS.API.>", Some(BROKER_GROUP));
    let room = Semaphore::new(MAX_WRITES);
    let (writes, mut written) = mpsc::channel::<(Write, SemaphorePermit<'_>)>(MAX_WRITES);
    let answer = async {
        while let Some((write, _permit)) = written.recv().await {
            server.answer(write).await;
        }
    };
    tokio::select! {
        () = server.receive(&room, writes) => {}
        () = answer => {}
        () = feed::run_all(&server, started) => {}
        _ = server.follow_catalog(), if !is_read_only => {}
        _ = server.advise(), if !is_read_only => {}
        () = server.follow_gateway(), if !is_read_only => {}
    }
}

impl JetStream {
    /// Accepts tasks from the clients of other servers for as long as this member runs a task
    /// gateway.
    async fn follow_gateway(&self) {
        let mut gateways = self.broker.0.gateways.subscribe();
        while gateways.wait_for(|count| *count > 0).await.is_ok() {
            self.client.subscribe("/gateway", TASKS, Some(BROKER_GROUP));
            let _ = gateways.wait_for(|count| *count == 0).await;
            self.client.unsubscribe("/gateway");
        }
    }

    /// Dispatches the messages of JetStream's subscriptions, in order of arrival.
    async fn receive<'a>(
        self: &Arc<Self>,
        room: &'a Semaphore,
        writes: mpsc::Sender<(Write, SemaphorePermit<'a>)>,
    ) {
        let max_calls = if self.client.is_read_only() { MAX_READER_CALLS } else { MAX_CALLS };
        let call_room = Arc::new(Semaphore::new(max_calls));
        let mut calls = JoinSet::new();
        loop {
            let bytes = self.client.receive().await;
            while calls.try_join_next().is_some() {}
            for (sid, message) in messages(&bytes) {
                let weight = 1 + (message.headers.len() + message.payload.len()) as u32 / 2048;
                let Ok(subject) = str::from_utf8(message.subject) else { continue };
                match (sid, subject.strip_prefix("$JS.API."), message.reply) {
                    ("/flow", ..) => self.on_flow(subject),
                    ("/api", Some(call), Some(reply)) => {
                        if let Some(names) = call.strip_prefix("CONSUMER.MSG.NEXT.") {
                            self.pull(names, reply, message.payload);
                            continue;
                        }
                        let weight = weight.min(MAX_READER_CALLS as u32);
                        let permit = Arc::clone(&call_room).acquire_many_owned(weight);
                        let permit = permit.await;
                        let server = Arc::clone(self);
                        let call = call.into();
                        let reply = reply.into();
                        let body = message.payload.into();
                        calls
                            .spawn(async move { (server.call(call, reply, body).await, permit).0 });
                    }
                    ("/api", ..) => {}
                    _ => {
                        // Avoid yielding, so that writes that arrived together are batched into one
                        // Raft command.
                        let permit = match room.try_acquire_many(weight) {
                            Ok(permit) => permit,
                            Err(_) => room
                                .acquire_many(weight)
                                .await
                                .expect("the semaphore is never closed"),
                        };
                        if let Some(write) = self.write(sid, subject, message) {
                            let _ = writes.try_send((write, permit));
                        }
                    }
                }
            }
        }
    }

    async fn call(&self, call: String, reply: Vec<u8>, body: Vec<u8>) {
        if let Some(rest) = call.strip_prefix("DIRECT.GET.") {
            return self.direct_get(rest, &reply, &body).await;
        } else if call == catch_up::CALL && !self.client.is_read_only() {
            return self.catch_up(&reply).await;
        }
        let plain = ["INFO", "STREAM.DELETE.", "CONSUMER.INFO.", "CONSUMER.DELETE."];
        let body =
            if plain.iter().any(|prefix| call.starts_with(prefix)) { &[][..] } else { &body };
        let (kind, result) = match Fields::parse(body) {
            Ok(request) => self.dispatch(&call, request).await,
            Err(error) => ("system", Err(error)),
        };
        let mut answer = result.unwrap_or_else(|error| json!({ "error": error }));
        answer["type"] = format!("io.nats.jetstream.api.v1.{kind}_response").into();
        let payload = answer.to_string();
        let payload = payload.as_bytes();
        self.client.send(&Message { subject: &reply, payload, ..Message::default() });
    }

    async fn dispatch(&self, call: &str, body: Fields) -> (&str, Result<Value, ApiError>) {
        use crate::machine::op::Mode::{Create, Update};
        if self.client.is_read_only() && !READS.iter().any(|read| call.starts_with(read)) {
            return ("system", Err(ApiError::needs_writer(&format!("$JS.API.{call}"))));
        }
        let tokens: Vec<&str> = call.splitn(5, '.').collect();
        match tokens[..] {
            ["INFO"] => ("account_info", self.account().await),
            ["STREAM", "CREATE", stream] => {
                ("stream_create", self.put_stream(stream, body, Create).await)
            }
            ["STREAM", "UPDATE", stream] => {
                ("stream_update", self.put_stream(stream, body, Update).await)
            }
            ["STREAM", "INFO", stream] => ("stream_info", self.stream_info(stream, body).await),
            ["STREAM", "DELETE", stream] => ("stream_delete", self.delete_stream(stream).await),
            ["STREAM", "PURGE", stream] => ("stream_purge", self.purge(stream, body).await),
            ["STREAM", "NAMES"] => ("stream_names", self.list_streams(body, false).await),
            ["STREAM", "LIST"] => ("stream_list", self.list_streams(body, true).await),
            ["STREAM", "MSG", "GET", stream] => ("stream_msg_get", self.get(stream, body).await),
            ["STREAM", "MSG", "DELETE", stream] => {
                ("stream_msg_delete", self.remove(stream, body).await)
            }
            ["STREAM", "LEADER", "STEPDOWN", stream] => {
                ("stream_leader_stepdown", self.step_down(stream, None, body).await)
            }
            ["CONSUMER", "LEADER", "STEPDOWN", stream, name] => {
                ("consumer_leader_stepdown", self.step_down(stream, Some(name), body).await)
            }
            ["CONSUMER", "CREATE", stream, ref rest @ ..]
            | ["CONSUMER", "DURABLE", "CREATE", stream, ref rest @ ..] => {
                ("consumer_create", self.put_consumer(stream, rest, body).await)
            }
            ["CONSUMER", "INFO", stream, name] => {
                ("consumer_info", self.consumer_info(stream, name).await)
            }
            ["CONSUMER", "DELETE", stream, name] => {
                ("consumer_delete", self.delete_consumer(stream, name).await)
            }
            ["CONSUMER", "PAUSE", stream, name] => {
                ("consumer_pause", self.pause(stream, name, body).await)
            }
            ["CONSUMER", "NAMES", stream] => {
                ("consumer_names", self.consumers(stream, body, false).await)
            }
            ["CONSUMER", "LIST", stream] => {
                ("consumer_list", self.consumers(stream, body, true).await)
            }
            _ => ("system", Err(ApiError::not_offered(&format!("$JS.API.{call}")))),
        }
    }
}
