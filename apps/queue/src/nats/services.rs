//! Exposes the mesh's services to this server's clients as NATS services (NATS ADR-32).
//!
//! A JSON request on `SERVICE.ENDPOINT` calls one instance. The server does the load balancing, so
//! it answers `$SRV` requests once per service, with its own statistics.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};

use aether_mesh::{
    Announced, CallFailed, Clock, Node,
    traces::{Span, SpanKind},
};
use aether_task::JoinSet;
use ciborium::Value as Cbor;
use serde_json::{Value, json};
use tokio::time::{MissedTickBehavior, interval};

use super::{
    internal::{Internal, messages},
    protocol::Message,
    router::{Kind, Router},
};
use crate::{door::format_time, limits::MAX_PAYLOAD, model::message::trace_in};

/// The interval at which the list of mesh services is refreshed.
const ROUND: Duration = Duration::from_millis(500);
/// The maximum number of calls in flight.
const MAX_CALLS: usize = 1024;
/// The default queue group of services in the NATS client libraries.
const GROUP: &str = "q";
const VERBS: [&str; 3] = ["PING", "INFO", "STATS"];

#[derive(Debug, Default)]
struct Counts {
    requests: u64,
    errors: u64,
    last_error: String,
    time: Duration,
}

#[derive(Debug)]
struct Service {
    version: String,
    started: u64,
    endpoints: BTreeMap<String, Counts>,
}

/// A finished call.
struct Ended {
    subject: String,
    time: Duration,
    error: Option<String>,
}

struct Bridge {
    client: Arc<Internal>,
    node: Node,
    services: BTreeMap<String, Service>,
    calls: JoinSet<Ended>,
}

fn is_name(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
}

/// Whether a service belongs to an application, not to Aether, and has a name that NATS allows.
fn is_shown(Announced { service, .. }: &Announced) -> bool {
    is_name(service) && !["aether", "pmap-"].iter().any(|prefix| service.starts_with(prefix))
}

pub(super) async fn run(router: Arc<Router>, node: Node) -> Infallible {
    let client = Arc::new(Internal::connect(router, Kind::Private));
    let mut bridge = Bridge { client, node, services: BTreeMap::new(), calls: JoinSet::new() };
    let mut rounds = interval(ROUND);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        tokio::select! {
            _ = rounds.tick() => {
                let all = bridge.node.services().await.unwrap_or_default();
                bridge.update(all.into_iter().filter(is_shown));
            }
            Some(ended) = bridge.calls.join_next() => {
                ended.into_iter().for_each(|call| bridge.count(call));
            }
            bytes = bridge.client.receive() => {
                messages(&bytes).for_each(|(sid, message)| bridge.on_message(sid, message));
            }
        }
    }
}

impl Bridge {
    /// Returns the subject and queue group of each subscription that a service needs.
    fn subscriptions(&self, name: &str, service: &Service) -> Vec<(String, Option<&'static str>)> {
        let endpoints =
            service.endpoints.keys().map(|endpoint| (format!("{name}.{endpoint}"), Some(GROUP)));
        let scopes = [String::new(), format!(".{name}"), format!(".{name}.{}", self.node.id())];
        let verbs =
            VERBS.iter().flat_map(|verb| scopes.iter().map(move |to| format!("$SRV.{verb}{to}")));
        endpoints.chain(verbs.map(|subject| (subject, None))).collect()
    }

    fn update(&mut self, instances: impl Iterator<Item = Announced>) {
        let mut found = BTreeMap::<String, Service>::new();
        for Announced { service, version, endpoints, .. } in instances {
            let new =
                Service { version, started: Clock::wall_millis(), endpoints: BTreeMap::new() };
            let endpoints = endpoints.into_iter().filter(|name| is_name(name));
            let own = &mut found.entry(service).or_insert(new).endpoints;
            own.extend(endpoints.map(|name| (name, Counts::default())));
        }
        let mut known = BTreeMap::new();
        for (name, old) in std::mem::take(&mut self.services) {
            let is_same = |new: &Service| {
                new.version == old.version && new.endpoints.keys().eq(old.endpoints.keys())
            };
            if found.get(&name).is_some_and(is_same) {
                found.remove(&name);
                known.insert(name, old);
                continue;
            }
            for (subject, _) in self.subscriptions(&name, &old) {
                self.client.unsubscribe(&format!("{name}/{subject}"));
            }
        }
        for (name, new) in &found {
            for (subject, group) in self.subscriptions(name, new) {
                self.client.subscribe(&format!("{name}/{subject}"), &subject, group);
            }
        }
        known.append(&mut found);
        self.services = known;
    }

    fn on_message(&mut self, sid: &str, message: Message<'_>) {
        let Some((name, subject)) = sid.split_once('/') else { return };
        let Some(reply) = message.reply else { return };
        let (first, rest) = subject.split_once('.').unwrap_or_default();
        if first == "$SRV" {
            let described =
                self.services.get(name).map(|service| self.describe(name, service, rest));
            return described.iter().for_each(|json| self.client.reply(reply, json.as_bytes()));
        } else if self.calls.len() >= MAX_CALLS {
            return refuse(
                &self.client,
                reply,
                503,
                "too many service calls in flight: retry later",
            );
        }
        let arguments = match serde_json::from_slice(message.payload) {
            _ if message.payload.is_empty() => Value::Null,
            Ok(arguments) => arguments,
            Err(error) => {
                return refuse(&self.client, reply, 400, &format!("invalid JSON: {error}"));
            }
        };
        let parent = trace_in(message.headers);
        let mut span = Span::remote(parent, SpanKind::Server, format_args!("request {subject}"));
        span.set("messaging.system", "nats");
        span.set("messaging.destination.name", subject);
        let call = span.scope(self.node.client(name).call::<Cbor>(rest, &arguments).into_future());
        let client = Arc::clone(&self.client);
        let reply = reply.to_vec();
        let subject = subject.into();
        self.calls.spawn(async move {
            let clock = Clock::start();
            let started = clock.now();
            let result = span.finish(call.await).map_err(failure).and_then(to_json);
            match &result {
                Ok(json) => client.reply(&reply, json),
                Err((code, text)) => refuse(&client, &reply, *code, text),
            }
            let time = clock.now().since(started);
            Ended { subject, time, error: result.err().map(|(_, text)| text) }
        });
    }

    fn count(&mut self, Ended { subject, time, error }: Ended) {
        let (name, endpoint) = subject.split_once('.').unwrap_or_default();
        let counts =
            self.services.get_mut(name).and_then(|service| service.endpoints.get_mut(endpoint));
        let Some(counts) = counts else { return };
        counts.requests += 1;
        counts.time += time;
        if let Some(error) = error {
            counts.errors += 1;
            counts.last_error = error;
        }
    }

    fn describe(&self, name: &str, service: &Service, request: &str) -> String {
        let verb = request.split('.').next().unwrap_or_default().to_lowercase();
        let mut reply = json!({
            "type": format!("io.nats.micro.v1.{verb}_response"), "name": name,
            "id": self.node.id().to_string(), "version": service.version, "metadata": {},
        });
        let endpoints = service.endpoints.iter().map(|(endpoint, counts)| {
            let subject = format!("{name}.{endpoint}");
            let mut all = json!({"name": endpoint, "subject": subject, "queue_group": GROUP});
            if verb == "stats" {
                let nanos = counts.time.as_nanos() as u64;
                all["num_requests"] = counts.requests.into();
                all["num_errors"] = counts.errors.into();
                all["last_error"] = counts.last_error.clone().into();
                all["processing_time"] = nanos.into();
                all["average_processing_time"] = (nanos / counts.requests.max(1)).into();
            }
            all
        });
        match &*verb {
            "info" => reply["description"] = "an Aether mesh service".into(),
            "stats" => reply["started"] = format_time(service.started).into(),
            _ => return reply.to_string(),
        }
        reply["endpoints"] = endpoints.collect();
        reply.to_string()
    }
}

fn to_json(reply: Cbor) -> Result<Vec<u8>, (u32, String)> {
    match serde_json::to_vec(&reply) {
        Ok(json) if json.len() <= MAX_PAYLOAD => Ok(json),
        Ok(_) => Err((502, "reply too large: the limit is 1 MiB".to_owned())),
        Err(error) => Err((502, format!("failed to encode the reply as JSON: {error}"))),
    }
}

fn failure(error: CallFailed) -> (u32, String) {
    match error {
        CallFailed::Service(failure) => {
            (if failure.code == 0 { 500 } else { failure.code }, failure.message)
        }
        CallFailed::Refused(refusal) if refusal.code.is_unstarted() => (400, refusal.to_string()),
        CallFailed::DeadlineExceeded => (504, error.to_string()),
        _ => (503, error.to_string()),
    }
}

fn refuse(client: &Internal, subject: &[u8], code: u32, text: &str) {
    let text = text.replace(char::is_control, " ");
    let headers = format!(
        "NATS/1.0\r\nNats-Service-Error: {text}\r\nNats-Service-Error-Code: {code}\r\n\r\n"
    );
    client.send(&Message { subject, headers: headers.as_bytes(), ..Message::default() });
}
