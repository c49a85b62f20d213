//! JetStream, as a view of the broker.
//!
//! Each door that has the broker subscribes to JetStream's subjects and to those of all streams, in
//! queue groups. So one door gets each request: the client's own if it can. The route of a closed
//! mesh's reader gets an instance of its own, which only reads, and answers on that route alone.
//!
//! `writes` turns publications and acknowledgements into operations. `streams` and `consumers`
//! answer the calls under `$JS.API`, with `json` and `error`. A `feed` serves one consumer's
//! `pull`s or pushes its messages. `catalog` keeps the subscriptions up to date.

mod catalog;
mod consumers;
mod error;
mod feed;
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
use serde_json::{Value, json};
use tokio::{
    sync::{Semaphore, SemaphorePermit, mpsc},
    task::JoinSet,
};

use self::{catalog::Catalog, error::ApiError, feed::Feeds, json::Fields, writes::Write};
use super::{
    internal::{Internal, messages},
    protocol::Message,
    router::{BROKER_GROUP, Kind, Router},
};
use crate::{Broker, BrokerSlot};

/// The maximum writes in flight, where each counts once for each 2 KiB. Publishers wait then.
const MAX_WRITES: usize = 8192;
/// The maximum calls in flight, each of which counts likewise.
const MAX_CALLS: usize = 4096;
/// The same for a reader's route. One call counts at most this much.
const MAX_READER_CALLS: usize = 512;
/// The calls that a reader may make begin with one of these. It creates and deletes only consumers
/// that write nothing.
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

/// Serves whichever broker is in a slot, as an [internal](Kind::Internal) or a
/// [read-only](Kind::ReadOnly) part of the door.
pub(super) async fn run(router: Arc<Router>, slot: BrokerSlot, kind: Kind) -> Infallible {
    let mut brokers = slot.0.subscribe();
    loop {
        let broker = brokers.borrow_and_update().clone();
        let serving = async {
            let set_member = |id| {
                if kind == Kind::Internal {
                    router.with_brokers(|brokers| brokers.set_member(id));
                }
            };
            if let Some(broker) = broker {
                set_member(Some(broker.0.group.id().to_string()));
                Box::pin(serve(Arc::clone(&router), broker, kind)).await;
            }
            set_member(None);
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = serving => {}
            _ = brokers.changed() => {}
        }
    }
}

/// Serves until the member stops.
async fn serve(router: Arc<Router>, broker: Broker, kind: Kind) {
    // While this member copies the state, another door does better.
    let _ = broker.wait_for(|status| !status.membership.voters.is_empty()).await;
    let flow = format!("$JS.FC.{}.*.*", router.rank);
    let client = Internal::connect(router, kind);
    let is_read_only = client.is_read_only();
    let (feeds, started) = Feeds::new(is_read_only);
    let (clock, catalog) = (Clock::start(), Mutex::default());
    let door = Arc::new(JetStream { client, broker, clock, catalog, feeds });
    if !is_read_only {
        if door.update_catalog().is_err() {
            return;
        }
        door.client.subscribe("/ack", "$JS.ACK.>", Some(BROKER_GROUP));
        door.client.subscribe_as(Kind::Private, "/task", TASKS, Some(BROKER_GROUP));
    }
    door.client.subscribe("/flow", &flow, None);
    door.client.subscribe("/api", "$JS.API.>", Some(BROKER_GROUP));
    let room = Semaphore::new(MAX_WRITES);
    let (writes, mut written) = mpsc::channel::<(Write, SemaphorePermit<'_>)>(MAX_WRITES);
    let answer = async {
        while let Some((write, _permit)) = written.recv().await {
            door.answer(write).await;
        }
    };
    tokio::select! {
        () = door.receive(&room, writes) => {}
        () = answer => {}
        () = feed::run_all(&door, started) => {}
        _ = door.follow_catalog(), if !is_read_only => {}
        _ = door.advise(), if !is_read_only => {}
        () = door.follow_gateway(), if !is_read_only => {}
    }
}

impl JetStream {
    /// Takes tasks from the other doors' clients for as long as this member serves the gateway.
    async fn follow_gateway(&self) {
        let mut gateways = self.broker.0.gateways.subscribe();
        while gateways.wait_for(|count| *count > 0).await.is_ok() {
            self.client.subscribe("/gateway", TASKS, Some(BROKER_GROUP));
            let _ = gateways.wait_for(|count| *count == 0).await;
            self.client.unsubscribe("/gateway");
        }
    }

    /// Hands out the messages for the door's subscriptions, in their order.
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
                        let (permit, door) = (permit.await, Arc::clone(self));
                        let (call, reply, body) =
                            (call.into(), reply.into(), message.payload.into());
                        calls.spawn(async move { (door.call(call, reply, body).await, permit).0 });
                    }
                    ("/api", ..) => {}
                    _ => {
                        // Waiting only when it must keeps what came together in one command.
                        let permit = match room.try_acquire_many(weight) {
                            Ok(permit) => permit,
                            Err(_) => room.acquire_many(weight).await.expect("it is never closed"),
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
        }
        let plain = ["INFO", "STREAM.DELETE.", "CONSUMER.INFO.", "CONSUMER.DELETE."];
        let body = if plain.iter().any(|it| call.starts_with(it)) { &[][..] } else { &body };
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
            ["STREAM", "CREATE", it] => ("stream_create", self.put_stream(it, body, Create).await),
            ["STREAM", "UPDATE", it] => ("stream_update", self.put_stream(it, body, Update).await),
            ["STREAM", "INFO", it] => ("stream_info", self.stream_info(it, body).await),
            ["STREAM", "DELETE", it] => ("stream_delete", self.delete_stream(it).await),
            ["STREAM", "PURGE", it] => ("stream_purge", self.purge(it, body).await),
            ["STREAM", "NAMES"] => ("stream_names", self.list_streams(body, false).await),
            ["STREAM", "LIST"] => ("stream_list", self.list_streams(body, true).await),
            ["STREAM", "MSG", "GET", it] => ("stream_msg_get", self.get(it, body).await),
            ["STREAM", "MSG", "DELETE", it] => ("stream_msg_delete", self.remove(it, body).await),
            ["STREAM", "LEADER", "STEPDOWN", stream] => {
                ("stream_leader_stepdown", self.step_down(stream, None, body).await)
            }
            ["CONSUMER", "LEADER", "STEPDOWN", stream, name] => {
                ("consumer_leader_stepdown", self.step_down(stream, Some(name), body).await)
            }
            ["CONSUMER", "CREATE", it, ref rest @ ..]
            | ["CONSUMER", "DURABLE", "CREATE", it, ref rest @ ..] => {
                ("consumer_create", self.put_consumer(it, rest, body).await)
            }
            ["CONSUMER", "INFO", it, name] => ("consumer_info", self.consumer_info(it, name).await),
            ["CONSUMER", "DELETE", it, name] => {
                ("consumer_delete", self.delete_consumer(it, name).await)
            }
            ["CONSUMER", "PAUSE", it, name] => ("consumer_pause", self.pause(it, name, body).await),
            ["CONSUMER", "NAMES", it] => ("consumer_names", self.consumers(it, body, false).await),
            ["CONSUMER", "LIST", it] => ("consumer_list", self.consumers(it, body, true).await),
            _ => ("system", Err(ApiError::not_offered(&format!("$JS.API.{call}")))),
        }
    }
}
