//! A page's WebSocket: numbered calls of the API's routes, and their event streams.
//!
//! It is at `/_aether/socket`, and carries JSON. The node keeps nothing for a socket that has
//! closed: the page resumes each watch from its last cursor. The socket ends when its session
//! changes, so no watch outlives a grant.
//!
//! | from | message | meaning |
//! |---|---|---|
//! | node | `{"session": {…}}` | first: the user, roles, release, and grants with their ids |
//! | page | `{"wants": {"space:guests": true}}` | what to ask the user for, and whether to write |
//! | page | `{"call": {"id", "method", "path", "body", "cursor"}}` | a call |
//! | node | `{"id", "status", "body"}` | a call's last message |
//! | node | `{"id", "open": true}`, then `{"id", "event", "cursor"}` | the events of a watch |
//! | page | `{"cancel": id}` | ends a watch |
//! | node | `{}` | a heartbeat, every ten seconds |
//!
//! Paths must use the ids of the session's grants. Either body may be `bytes` in base64 instead. A
//! `cursor` resumes a watch, within one `run` of the session.

use std::{collections::BTreeMap, pin::pin, sync::Arc, time::Duration};

use aether_crdt::Space;
use aether_node_api::{client::sse::EventReader, problem::Problem};
use aether_node_frame::server::listeners::Upgrades;
use aether_task::JoinSet;
use axum::{
    body::{Body, to_bytes},
    extract::{
        FromRequestParts as _, Request, WebSocketUpgrade,
        ws::{Message, WebSocket},
    },
    http::{StatusCode, header},
    response::{IntoResponse as _, Response},
};
use data_encoding::BASE64;
use futures::StreamExt as _;
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde_json::{json, value::RawValue};
use tokio::{
    sync::mpsc,
    task::AbortHandle,
    time::{MissedTickBehavior, interval, sleep, timeout},
};

use super::{
    guard::text,
    limits::Slot,
    receipts,
    session::Session,
    visit::{Visit, Who},
    writes,
};
use crate::apps::{
    door::check_public_route,
    grants::{Target, check_route},
    invalid,
};

/// The largest message from a page: a body of 4 MiB in base64.
const MAX_MESSAGE: usize = 6 << 20;
/// The same from a visitor who has signed up, and from an anonymous one.
const MAX_VISITOR_MESSAGE: usize = 1 << 20;
const MAX_ANONYMOUS_MESSAGE: usize = 64 << 10;
const MAX_ANSWER: usize = 32 << 20;
/// The most calls and watches of one page at a time.
const MAX_RUNNING: usize = 256;
const MAX_PUBLIC_RUNNING: usize = 32;
/// How long a public page isn't read after a refusal, so that a flood costs the node little.
const REFUSAL_PAUSE: Duration = Duration::from_millis(20);
/// The number of messages that wait to be sent. A watch that is held up loses nothing.
const MAX_UNSENT: usize = 8;
const SEND_TIMEOUT: Duration = Duration::from_secs(60);
const HEARTBEAT: Duration = Duration::from_secs(10);
/// The number of heartbeats that a page may leave unanswered.
const MAX_SILENT_BEATS: u32 = 6;

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Incoming {
    Call(Call),
    Cancel(u64),
    /// What the page asks to be granted, and whether to write.
    Wants(BTreeMap<String, bool>),
}

#[derive(Deserialize)]
struct Call {
    id: u64,
    method: String,
    path: String,
    body: Option<Box<RawValue>>,
    /// A body that isn't JSON, in base64.
    bytes: Option<String>,
    cursor: Option<String>,
}

/// A batch for a map, for which the page wants a receipt.
struct MapWrite {
    space: Space,
    map: String,
    removed: Vec<String>,
}

#[derive(Deserialize)]
struct Removals {
    #[serde(default)]
    remove: Vec<String>,
}

#[derive(Deserialize)]
struct OfMap {
    map: String,
}

impl Call {
    fn map_in_body(&self) -> Option<String> {
        let OfMap { map } = serde_json::from_str(self.body.as_ref()?.get()).ok()?;
        Some(map)
    }

    fn map_write(&self, session: &Session) -> Option<MapWrite> {
        let (path, query) = self.path.split_once('?').filter(|_| self.method == "POST")?;
        query.split('&').find(|pair| *pair == "receipt=true")?;
        let (space, map) = path.strip_prefix("/v1/spaces/")?.split_once("/maps/")?;
        let Removals { remove } = serde_json::from_str(self.body.as_ref()?.get()).ok()?;
        let map = percent_decode_str(map).decode_utf8_lossy().into_owned();
        Some(MapWrite { space: session.space(space)?.clone(), map, removed: remove })
    }

    fn into_request(self) -> Result<Request, Problem> {
        let mut request = Request::builder().method(&*self.method).uri(self.path);
        if let Some(cursor) = self.cursor {
            request = request.header("last-event-id", cursor);
        }
        let json = self.body.as_deref().unwrap_or(RawValue::NULL).get();
        let (kind, body) = match self.bytes {
            Some(bytes) => ("application/octet-stream", BASE64.decode(bytes.as_bytes())),
            None => ("application/json", Ok(json.into())),
        };
        let body = Body::from(body.map_err(invalid)?);
        request.header(header::CONTENT_TYPE, kind).body(body).map_err(invalid)
    }
}

/// A public page brings its `slot`.
pub(super) async fn accept(
    visit: Visit,
    slot: Option<Slot>,
    request: Request,
) -> Result<Response, Problem> {
    let max_message = match visit.who()? {
        Who::Invited(_) => MAX_MESSAGE,
        Who::SignedUp(_) => MAX_VISITOR_MESSAGE,
        Who::Anonymous => MAX_ANONYMOUS_MESSAGE,
    };
    let busy = || Problem::busy("too many pages are connected to this node: close some");
    let permit = slot.is_none().then(|| visit.audience().sockets.try_acquire().ok_or_else(busy));
    let room = (slot, permit.transpose()?);
    let upgrades = Upgrades::of(&request);
    let (mut head, _) = request.into_parts();
    let upgrade = WebSocketUpgrade::from_request_parts(&mut head, &()).await.map_err(invalid)?;
    let upgrade = upgrade.max_message_size(max_message).max_frame_size(max_message);
    Ok(upgrade.read_buffer_size(16 << 10).on_upgrade(async move |socket| {
        upgrades.run(async move {
            serve(socket, &Arc::new(visit)).await;
            drop(room);
        });
    }))
}

/// Serves a page until either side ends the socket.
async fn serve(mut socket: WebSocket, visit: &Arc<Visit>) -> Option<()> {
    let mut changes = visit.origins.host.registry.changes();
    let session = Session::read(visit).await.ok()?;
    let mut role_changed = pin!(session.role_changed());
    send(&mut socket, json!({ "session": session }).to_string()).await?;
    let (answers, mut unsent) = mpsc::channel(MAX_UNSENT);
    let mut calls = Calls { tasks: JoinSet::new(), by_id: BTreeMap::new(), answers };
    let mut heartbeat = interval(HEARTBEAT);
    heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut silent_beats = 0;
    loop {
        tokio::select! {
            biased;
            _ = changes.changed() => session.is_current(visit).await.then_some(())?,
            () = &mut role_changed => return None,
            _ = heartbeat.tick() => {
                visit.follow_hints().await;
                // An invite may have expired.
                (session.is_current(visit).await && silent_beats < MAX_SILENT_BEATS).then_some(())?;
                silent_beats += 1;
                // The browser answers the ping, and only the text reaches the page.
                send(&mut socket, Message::Ping(Default::default())).await?;
                send(&mut socket, "{}").await?;
            }
            Some(_) = calls.tasks.join_next() => calls.by_id.retain(|_, task| !task.is_finished()),
            message = socket.recv() => {
                silent_beats = 0;
                let Message::Text(text) = message?.ok()? else { continue };
                let incoming = serde_json::from_str(&text).ok()?;
                if let Some(refusal) = calls.handle(incoming, visit, &session).await {
                    send(&mut socket, refusal).await?;
                    if session.terms.who.is_public() {
                        sleep(REFUSAL_PAUSE).await;
                    }
                }
            }
            answer = unsent.recv() => send(&mut socket, answer?).await?,
        }
    }
}

async fn send(socket: &mut WebSocket, message: impl Into<Message>) -> Option<()> {
    timeout(SEND_TIMEOUT, socket.send(message.into())).await.ok()?.ok()
}

/// The running calls and watches of a socket. Dropping this ends them.
struct Calls {
    tasks: JoinSet<Option<()>>,
    by_id: BTreeMap<u64, AbortHandle>,
    answers: mpsc::Sender<String>,
}

impl Calls {
    /// Acts on a page's message, and returns the answer if it is refused.
    async fn handle(
        &mut self,
        incoming: Incoming,
        visit: &Arc<Visit>,
        session: &Session,
    ) -> Option<String> {
        match incoming {
            Incoming::Call(call) => {
                let id = call.id;
                return Some(refusal(id, &self.start(call, visit, session).err()?));
            }
            Incoming::Cancel(id) => self.by_id.remove(&id)?.abort(),
            Incoming::Wants(_) if session.terms.who.is_public() => {}
            Incoming::Wants(wants) => {
                let parse = |(text, write)| Some((Target::try_from(text).ok()?, write));
                let wants = wants.into_iter().filter_map(parse).collect();
                visit.origins.host.registry.want(&visit.app, wants, visit.is_owner()).await;
            }
        }
        None
    }

    fn start(&mut self, call: Call, visit: &Arc<Visit>, session: &Session) -> Result<(), Problem> {
        let limits = visit.limits(&session.terms.who);
        let slot = limits.as_ref().map(|limits| limits.call()).transpose()?;
        let most = if limits.is_some() { MAX_PUBLIC_RUNNING } else { MAX_RUNNING };
        if self.tasks.len() >= most {
            return Err(Problem::busy(format!(
                "too many calls and watches: a page may have {most}"
            )));
        }
        let id = call.id;
        let write = call.map_write(session);
        let map = limits.as_ref().and_then(|_| call.map_in_body());
        let request = call.into_request()?;
        let path = request.uri().path();
        let is_write = check_route(&session.terms.grants, request.method(), path)?;
        if let Some(limits) = limits {
            check_public_route(&request, map.as_deref())?;
            // Writes to spaces are counted by their keys.
            if is_write && !path.starts_with("/v1/spaces/") {
                limits.write(1)?;
            }
        }
        let visit = Arc::clone(visit);
        let who = session.terms.who.clone();
        let answers = self.answers.clone();
        let running = async move {
            let _slot = slot;
            let called = writes::call(&visit, who, request);
            let response = match write {
                Some(MapWrite { space, map, removed }) => {
                    receipts::issue(&space, &map, removed, called).await.into_response()
                }
                None => called.await,
            };
            pass_on(id, response, answers).await
        };
        self.by_id.insert(id, self.tasks.spawn(running));
        Ok(())
    }
}

fn refusal(id: u64, problem: &Problem) -> String {
    json!({ "id": id, "status": problem.status, "body": problem }).to_string()
}

/// Sends a route's answer or its events. JSON passes as it is.
async fn pass_on(id: u64, response: Response, answers: mpsc::Sender<String>) -> Option<()> {
    let (head, body) = response.into_parts();
    if let Some(receipt) = text(&head.headers, receipts::HEADER) {
        let answer = json!({ "id": id, "status": 200, "body": { "receipt": receipt } });
        return answers.send(answer.to_string()).await.ok();
    }
    let status = head.status.as_u16();
    let kind = text(&head.headers, "content-type").unwrap_or_default();
    if kind.starts_with("text/event-stream") {
        answers.send(json!({ "id": id, "open": true }).to_string()).await.ok()?;
        let mut events = pin!(EventReader::new(body.into_data_stream()).with_ids());
        while let Some(Ok(event)) = events.next().await {
            let data = event.data.as_deref().unwrap_or("null");
            let cursor = json!(event.id);
            answers
                .send(format!(r#"{{"id":{id},"event":{data},"cursor":{cursor}}}"#))
                .await
                .ok()?;
        }
        return answers.send(json!({ "id": id, "status": status }).to_string()).await.ok();
    }
    // The body counts against the node's memory, so it is copied only when there is room to send.
    let room = answers.reserve().await.ok()?;
    room.send(match to_bytes(body, MAX_ANSWER).await {
        Ok(body) if body.is_empty() => json!({ "id": id, "status": status }).to_string(),
        Ok(body) if kind.ends_with("json") => {
            format!(r#"{{"id":{id},"status":{status},"body":{}}}"#, String::from_utf8_lossy(&body))
        }
        Ok(body) => {
            json!({ "id": id, "status": status, "bytes": BASE64.encode(&body) }).to_string()
        }
        Err(error) => {
            let detail = format!("failed to read an answer of up to {MAX_ANSWER} bytes: {error}");
            refusal(id, &Problem::new(StatusCode::PAYLOAD_TOO_LARGE, detail))
        }
    });
    Some(())
}
