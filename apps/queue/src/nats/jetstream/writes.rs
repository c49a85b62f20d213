//! Turns each published message, acknowledgement or task into one broker operation, in order of
//! arrival.

use std::time::Duration;

use aether_mesh::traces::{Span, SpanKind};
use serde_json::json;

use super::{
    JetStream,
    catalog::{SILENT, STREAMS_GROUP},
    error::{ApiError, check},
    json::Fields,
};
use crate::{
    broker::Pending,
    error::{Error, Kind},
    machine::{
        op::{Ack, ConsumerOp, Op, Receipt, Reply, StreamOp, TaskOp, TaskReply},
        streams::StreamRow,
    },
    model::{message::trace_in, stream::passes},
    nats::{protocol::Message, router::Audience},
    streams::{NewMessage, Published, Rollup, headers},
    tasks::{Pushed, TaskSpec},
};

/// Prefixes of headers that request unsupported features.
const NOT_OFFERED: [&str; 4] = ["Nats-Schedule", "Nats-Batch-", "Nats-Incr", "Nats-Required-"];
/// The error code for a `Nats-Expected-Stream` that names another stream.
const OTHER_STREAM: u16 = 10060;

/// A submitted operation whose reply has not been sent yet.
pub(super) struct Write {
    outcome: Result<Pending, ApiError>,
    reply: Option<Vec<u8>>,
    /// The stream or queue to name in the reply, or `None` for an acknowledgement.
    name: Option<String>,
    /// Whether the stream sends no replies.
    is_silent: bool,
    /// The message for a stream, which is needed again if its subject has moved to another.
    message: Option<NewMessage>,
    span: Span,
}

/// Parses a number of seconds or a Go duration such as `1m30s`. Zero becomes `None`.
fn parse_duration(name: &str, text: &str) -> Result<Option<Duration>, ApiError> {
    let written = || text.parse::<jiff::SignedDuration>().ok()?.try_into().ok();
    match text.parse().map(Duration::from_secs).ok().or_else(written) {
        Some(duration) => Ok(Some(duration).filter(|duration| !duration.is_zero())),
        None => Err(ApiError::new(
            400,
            10165,
            format!("invalid {name}: expected a duration such as 90s"),
        )),
    }
}

fn number<T: std::str::FromStr>(name: &str, text: &str) -> Result<T, ApiError> {
    text.parse()
        .map_err(|_| ApiError::bad(format!("invalid {name}: not a number, or out of range")))
}

pub(super) fn read_message(
    stream: &str,
    subject: &str,
    message: Message<'_>,
) -> Result<NewMessage, ApiError> {
    let mut new = NewMessage::new(subject, message.payload);
    let mut expected = None;
    let mut scope = subject;
    for (name, value) in headers(message.headers).filter(|(_, value)| !value.is_empty()) {
        // Case-sensitive, as in nats-server: any other spelling is an ordinary user header.
        match name {
            "Nats-Msg-Id" => new.id = Some(value.to_owned()),
            "Nats-Expected-Stream" => {
                check(value == stream, OTHER_STREAM, "expected stream does not match")?
            }
            "Nats-Expected-Last-Sequence" => new.expect_last = Some(number(name, value)?),
            "Nats-Expected-Last-Subject-Sequence" => expected = Some(number(name, value)?),
            "Nats-Expected-Last-Subject-Sequence-Subject" => scope = value,
            "Nats-Expected-Last-Msg-Id" => new.expect_last_id = Some(value.to_owned()),
            "Nats-TTL" if value == "never" => return Err(ApiError::not_offered("Nats-TTL: never")),
            "Nats-TTL" => new.ttl = parse_duration("per-message TTL", value)?,
            "Nats-Rollup" if value.eq_ignore_ascii_case("sub") => {
                new.rollup = Some(Rollup::Subject)
            }
            "Nats-Rollup" if value.eq_ignore_ascii_case("all") => new.rollup = Some(Rollup::All),
            "Nats-Rollup" => return Err(ApiError::new(500, 10111, "rollup value invalid")),
            _ if NOT_OFFERED.iter().any(|prefix| name.starts_with(prefix)) => {
                return Err(ApiError::not_offered(name));
            }
            _ => {}
        }
    }
    new.expect_last_of = expected.map(|sequence| (scope.to_owned(), sequence));
    new.headers = message.headers.to_vec();
    Ok(new)
}

pub(super) fn read_task(queue: &str, message: Message<'_>) -> Result<TaskSpec, ApiError> {
    let mut spec = TaskSpec::new(queue, message.payload);
    for (name, value) in headers(message.headers).filter(|(_, value)| !value.is_empty()) {
        match &*name.to_ascii_lowercase() {
            "nats-msg-id" => spec.id = Some(value.to_owned()),
            "aether-key" => spec.key = Some(value.to_owned()),
            "aether-kind" => spec.kind = Some(value.to_owned()),
            "aether-priority" => spec.priority = number(name, value)?,
            "aether-delay" => spec.delay = parse_duration(name, value)?,
            lower if lower.starts_with("aether-") => return Err(ApiError::not_offered(name)),
            _ => {}
        }
    }
    Ok(spec)
}

/// Parses the subject of an acknowledgement: the stream, the consumer, and the delivery.
pub(super) fn read_receipt(subject: &str) -> Option<(&str, &str, Receipt)> {
    let tokens: Vec<&str> = subject.splitn(10, '.').collect();
    let [_, _, stream, consumer, deliveries, sequence, _, nanos, _] = tokens[..] else {
        return None;
    };
    let deliveries = deliveries.parse().ok()?;
    let sequence = sequence.parse().ok()?;
    let time = nanos.parse::<u64>().ok()? / 1_000_000;
    Some((stream, consumer, Receipt { sequence, deliveries, time }))
}

pub(super) fn read_ack(verb: &[u8], rest: &[u8]) -> Option<Ack> {
    let delay = || {
        let json = || Fields::parse(rest).ok()?.duration("delay").ok()?;
        json().or_else(|| parse_duration("", str::from_utf8(rest).ok()?.trim()).ok()?)
    };
    Some(match verb {
        b"" | b"+ACK" | b"+OK" | b"+NXT" => Ack::Done,
        b"-NAK" => Ack::Nak(delay().unwrap_or_default()),
        b"+WPI" => Ack::Progress,
        b"+TERM" => Ack::Term,
        _ => return None,
    })
}

impl JetStream {
    /// Submits the broker operation for a message that arrived on the subscription `sid`.
    pub(super) fn write(&self, sid: &str, subject: &str, message: Message<'_>) -> Option<Write> {
        let mut reply = message.reply.map(<[u8]>::to_vec);
        let begin = |verb: &str, name: &str| {
            let parent = trace_in(message.headers);
            Span::remote(parent, SpanKind::Producer, format_args!("{verb} {name}"))
        };
        let mut span = Span::default();
        let mut is_silent = false;
        let (op, name) = match sid.split_once('/')? {
            ("", "ack") => {
                let (stream, consumer, receipt) = read_receipt(subject)?;
                let end = message.payload.iter().position(|byte| b" {".contains(byte));
                let (verb, rest) = message.payload.split_at(end.unwrap_or(message.payload.len()));
                let op = ConsumerOp::Ack(receipt, read_ack(verb, rest)?);
                if let Some(inbox) = reply.take_if(|_| verb == b"+NXT") {
                    self.pull(&format!("{stream}.{consumer}"), &inbox, rest);
                }
                (Ok(Op::Stream(stream.into(), StreamOp::Consumer(consumer.into(), op))), None)
            }
            ("", _) => {
                let queue = subject.strip_prefix("$TASKS.PUSH.")?;
                span = begin("push", queue);
                let push = |mut spec: TaskSpec| {
                    spec.set_parent(&mut span);
                    Op::Task(TaskOp::Push(spec))
                };
                (read_task(queue, message).map(push), Some(queue))
            }
            (stream, rest) => {
                is_silent = rest.starts_with(SILENT);
                span = begin("publish", stream);
                span.set("messaging.system", "nats");
                span.set("messaging.destination.name", subject);
                let publish = |new| Op::Stream(stream.to_owned(), StreamOp::Publish(new));
                (read_message(stream, subject, message).map(publish), Some(stream))
            }
        };
        let outcome = op.as_ref().map(|op| self.broker.submit(op)).map_err(ApiError::clone);
        let message = match op {
            Ok(Op::Stream(_, StreamOp::Publish(new))) => Some(new),
            Err(error) if error.err_code == OTHER_STREAM => {
                let headers = message.headers.to_vec();
                Some(NewMessage { headers, ..NewMessage::new(subject, message.payload) })
            }
            _ => None,
        };
        Some(Write { outcome, reply, name: name.map(str::to_owned), is_silent, message, span })
    }

    /// Routes a refused message anew if `stream` doesn't have its subject, since this member may
    /// have lagged when it chose that stream. Returns whether it did.
    fn reroute(&self, stream: &String, new: &NewMessage, reply: Option<&[u8]>) -> bool {
        let row = self.broker.local(|rows| rows.load::<StreamRow>(stream));
        let has_subject = |row: StreamRow| passes(&row.config.subjects, &new.subject);
        if row.map_or(true, |row| row.is_some_and(has_subject)) || self.update_catalog().is_err() {
            return false;
        }
        let NewMessage { subject, headers, payload, .. } = new;
        let message = Message { subject: subject.as_bytes(), reply, headers, payload, alias: None };
        let streams = Audience::Groups(&[STREAMS_GROUP.as_bytes()]);
        if !self.client.send_to(&message, streams).has_receiver {
            reply.inspect(|reply| self.client.status(reply, "503"));
        }
        true
    }

    /// Waits for the outcome of a write and replies to its sender.
    pub(super) async fn answer(&self, write: Write) {
        let Write { outcome, reply, name, is_silent, message, mut span } = write;
        let outcome = match outcome {
            Ok(pending) => Ok(span.finish(pending.await)),
            Err(error) => {
                span.fail("invalid headers");
                Err(error)
            }
        };
        if let (Some(stream), Some(message)) = (&name, &message)
            && match &outcome {
                Ok(applied) => matches!(applied, Err(Error::NotFound(..) | Error::Invalid(_))),
                Err(_) => self.broker.snapshot().await.is_ok(),
            }
            && self.reroute(stream, message, reply.as_deref())
        {
            return;
        }
        let Some(reply) = reply.filter(|_| !is_silent) else { return };
        let (sequence, is_duplicate) = match outcome {
            Ok(Ok(Reply::Published(Published { sequence: number, is_duplicate })))
            | Ok(Ok(Reply::Task(TaskReply::Pushed(Pushed { id: number, is_duplicate })))) => {
                (number, is_duplicate)
            }
            // A late acknowledgement has no effect but still succeeds, as in JetStream.
            Ok(Ok(_) | Err(Error::Stale(_))) => return self.client.reply(&reply, b""),
            Ok(Err(Error::NotFound(Kind::Stream | Kind::Consumer, _))) => {
                return self.client.status(&reply, "503");
            }
            // Clients treat any reply to an acknowledgement as success, so report a failure as "no
            // responders".
            _ if name.is_none() => return self.client.status(&reply, "503"),
            Ok(Err(error @ Error::NoSpace)) => {
                let description = self.broker.explain(&error);
                return self.refuse(&reply, name, &ApiError::from(error).described(description));
            }
            Ok(Err(error)) => return self.refuse(&reply, name, &error.into()),
            Err(error) => return self.refuse(&reply, name, &error),
        };
        let name = json!(name);
        let more = if is_duplicate { r#","duplicate":true"# } else { "" };
        self.client
            .reply(&reply, format!(r#"{{"stream":{name},"seq":{sequence}{more}}}"#).as_bytes());
    }

    fn refuse(&self, reply: &[u8], name: Option<String>, error: &ApiError) {
        let answer = json!({"error": error, "stream": name, "seq": 0});
        self.client.reply(reply, answer.to_string().as_bytes());
    }
}
