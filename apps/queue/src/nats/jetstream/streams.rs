//! The `$JS.API` requests for streams and their messages.

use std::{collections::BTreeMap, time::Duration};

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{
    JetStream,
    error::{ApiError, check},
    json::{Fields, compact, limit, nanos, page, time, with, word},
};
use crate::{
    door::format_time,
    error::{Error, Kind, missing},
    machine::{
        log::Log,
        op::Mode,
        rows::Rows,
        streams::{StreamRow, overlapping},
    },
    nats::protocol,
    streams::{
        ConsumerConfig, Discard, Keep, Message, Retention, StreamConfig, StreamStatus, find, passes,
    },
    subjects::{is_storable, overlaps},
};

const RETENTIONS: [(&str, Retention); 3] = [
    ("limits", Retention::Limits),
    ("interest", Retention::Interest),
    ("workqueue", Retention::WorkQueue),
];
/// The subjects on which the server itself replies.
const RESERVED: [&str; 4] = ["$JS.API.>", "$JS.ACK.>", "$JS.FC.>", super::TASKS];
/// The maximum number of subjects, or of deleted sequence numbers, in one response.
const MAX_PAGE_ITEMS: usize = 100_000;
/// The maximum total size of the subjects in one response.
const MAX_PAGE_BYTES: usize = 4 << 20;

/// What clients are told about the broker's Raft group.
pub(super) struct Cluster {
    voters: usize,
    /// The `cluster` field of responses. Null if the group has only one member.
    pub(super) info: Value,
}

/// JetStream-only stream settings, which the broker stores as opaque metadata.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Notes {
    description: String,
    metadata: BTreeMap<String, String>,
    /// `storage` and `compression` are only echoed back to clients: a stream is always compressed
    /// and on disk.
    storage: String,
    compression: String,
    allow_direct: bool,
    pub(super) no_ack: bool,
    pub(super) consumer_limits: Option<ConsumerLimits>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ConsumerLimits {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) inactive_threshold: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) max_ack_pending: Option<i64>,
}

impl ConsumerLimits {
    fn allow(self, config: &ConsumerConfig) -> bool {
        self.inactive_threshold.is_none_or(|max| nanos(config.inactive_threshold) <= max)
            && self.max_ack_pending.is_none_or(|max| limit(Some(config.max_ack_pending)) <= max)
    }
}

impl Notes {
    pub(super) fn of(config: &StreamConfig) -> Self {
        serde_json::from_str(&config.notes).unwrap_or_default()
    }
}

pub(super) fn read_config(
    name: &str,
    mut fields: Fields,
    voters: u8,
) -> Result<StreamConfig, ApiError> {
    let is_named = fields.take::<String>("name")? == name;
    check(is_named, 10056, "stream name in subject does not match request")?;
    let too_many = format!("num_replicas exceeds the broker's number of voters ({voters})");
    check(fields.take::<i64>("num_replicas")? <= voters.into(), 10074, &too_many)?;
    let is_memory = fields.word("storage", &[("file", false), ("memory", true)])?;
    let is_compressed = fields.word("compression", &[("none", false), ("s2", true)])?;
    let mut notes: Notes = fields.split()?;
    notes.storage = if is_memory { "memory" } else { "" }.to_owned();
    notes.compression = if is_compressed { "s2" } else { "" }.to_owned();
    notes.consumer_limits = notes.consumer_limits.map(|limits| ConsumerLimits {
        inactive_threshold: limits.inactive_threshold.filter(|max| *max > 0),
        max_ack_pending: limits.max_ack_pending.filter(|max| *max > 0),
    });
    let is_new = fields.word("discard", &[("old", false), ("new", true)])?;
    let discard = match (is_new, fields.take("discard_new_per_subject")?) {
        (false, false) => Discard::Old,
        (true, false) => Discard::New,
        (true, true) => Discard::NewPerSubject,
        (false, true) => return Err(ApiError::bad("discard new per subject requires discard new")),
    };
    let max_age = fields.duration("max_age")?;
    let window = fields.duration("duplicate_window")?;
    let fits = max_age.is_none() || window <= max_age;
    check(fits, ApiError::BAD_REQUEST, "duplicates window can not be larger then max age")?;
    let usual = Duration::from_secs(120).min(max_age.unwrap_or(Duration::MAX));
    let notes = compact(notes);
    let config = StreamConfig {
        subjects: fields.take::<Option<_>>("subjects")?.unwrap_or_else(|| vec![name.to_owned()]),
        retention: fields.word("retention", &RETENTIONS)?,
        discard,
        max_messages: fields.limit("max_msgs")?,
        max_bytes: fields.limit("max_bytes")?,
        max_per_subject: fields.limit("max_msgs_per_subject")?,
        max_age,
        max_message_size: fields.limit("max_msg_size")?,
        max_consumers: fields.limit("max_consumers")?,
        duplicate_window: window.unwrap_or(usual),
        first_sequence: fields.take("first_seq")?,
        is_sealed: fields.take("sealed")?,
        deny_delete: fields.take("deny_delete")?,
        deny_purge: fields.take("deny_purge")?,
        allow_rollup: fields.take("allow_rollup_hdrs")?,
        allow_ttl: fields.take("allow_msg_ttl")?,
        notes: if notes.is_empty() { String::new() } else { Value::from(notes).to_string() },
    };
    fields.finish().map(|()| config)
}

/// Returns a stream's configuration and state. `readers` is the number of consumers that exist only
/// on this server.
fn describe(status: &StreamStatus, readers: usize, cluster: &Cluster) -> Value {
    let StreamStatus { config, .. } = status;
    let settings = json!({
        "name": status.name, "subjects": config.subjects,
        "retention": word(&RETENTIONS, &config.retention),
        "max_consumers": limit(config.max_consumers), "max_msgs": limit(config.max_messages),
        "max_bytes": limit(config.max_bytes), "max_age": nanos(config.max_age),
        "max_msgs_per_subject": limit(config.max_per_subject),
        "max_msg_size": limit(config.max_message_size),
        "discard": if config.discard == Discard::Old { "old" } else { "new" },
        "storage": "file", "compression": "none", "num_replicas": cluster.voters,
        "duplicate_window": nanos(Some(config.duplicate_window)),
        "allow_direct": false, "mirror_direct": false, "consumer_limits": {},
        "sealed": config.is_sealed, "deny_delete": config.deny_delete,
        "deny_purge": config.deny_purge, "allow_rollup_hdrs": config.allow_rollup,
        "allow_msg_ttl": config.allow_ttl,
    });
    let per_subject = config.discard == Discard::NewPerSubject;
    let rare = json!({"discard_new_per_subject": per_subject, "first_seq": config.first_sequence});
    let state = json!({
        "messages": status.messages, "bytes": status.bytes,
        "first_seq": if status.last > 0 { status.first } else { 0 },
        "first_ts": time(status.first_time),
        "last_seq": status.last, "last_ts": time(status.last_time),
        "consumer_count": status.consumers.len() + readers,
    });
    let deleted = (status.last + 1).saturating_sub(status.first + status.messages);
    json!({
        "config": with(with(settings, rare), Notes::of(config)),
        "created": format_time(status.created),
        "state": with(state, json!({"num_subjects": status.subjects, "num_deleted": deleted})),
        "cluster": cluster.info, "ts": format_time(aether_mesh::Clock::wall_millis()),
    })
}

fn pattern(fields: &mut Fields, name: &str) -> Result<Option<String>, ApiError> {
    let pattern = fields.take::<Option<String>>(name)?;
    let is_pattern = pattern.as_deref().is_none_or(is_storable);
    check(is_pattern, ApiError::BAD_REQUEST, &format!("invalid subject in {name}"))?;
    Ok(pattern)
}

impl JetStream {
    /// Describes the broker's Raft group.
    pub(super) fn cluster(&self) -> Result<Cluster, ApiError> {
        let group = self.broker.status()?.group;
        let leader =
            group.leader.map(|leader| aether_mesh::identity::peer_id(&leader.node).to_string());
        let cluster = with(json!({"name": self.broker.name()}), json!({ "leader": leader }));
        let is_alone = group.membership.members().count() == 1;
        let info = if is_alone { Value::Null } else { cluster };
        Ok(Cluster { voters: group.membership.voters.len(), info })
    }

    pub(super) async fn account(&self) -> Result<Value, ApiError> {
        let count = |rows: &dyn Rows| {
            let add = |(streams, consumers): (usize, usize), row: StreamRow| {
                (streams + 1, consumers + row.consumers.len())
            };
            Ok((rows.meta(), rows.all(b's').fold((0, 0), add)))
        };
        let (meta, (streams, consumers)) = self.broker.scan(count).await?;
        Ok(json!({
            "memory": 0, "storage": meta.size, "reserved_memory": 0, "reserved_storage": 0,
            "streams": streams, "consumers": consumers, "api": {"total": 0, "errors": 0},
            "limits": {
                "max_memory": -1, "max_storage": limit(Some(meta.quota)), "max_streams": -1,
                "max_consumers": -1, "max_ack_pending": -1, "memory_max_stream_bytes": -1,
                "storage_max_stream_bytes": -1, "max_bytes_required": false,
            },
        }))
    }

    /// Rejects a new stream subject that overlaps a subject on which the server itself replies.
    /// Clients could mistake the stream's publish acknowledgements for those replies.
    fn check_reserved(&self, name: &str, config: &StreamConfig) -> Result<(), ApiError> {
        if Notes::of(config).no_ack {
            return Ok(());
        }
        let old = self.broker.local(|rows| rows.load::<StreamRow>(&name.to_owned()))?;
        let old = old.map(|row| row.config.subjects).unwrap_or_default();
        for subject in config.subjects.iter().filter(|subject| !old.contains(subject)) {
            if let Some(reserved) = RESERVED.iter().find(|reserved| overlaps(subject, reserved)) {
                let text = format!("subject {subject} overlaps reserved {reserved}: set no_ack");
                return Err(ApiError::new(500, 10052, text));
            }
        }
        Ok(())
    }

    pub(super) async fn put_stream(
        &self,
        name: &str,
        mut fields: Fields,
        mode: Mode,
    ) -> Result<Value, ApiError> {
        let stream = self.broker.stream(name);
        let voters = self.broker.status()?.group.membership.target;
        fields.take::<bool>("pedantic")?;
        let config = read_config(name, fields, voters).map_err(|error| error.in_settings(10052))?;
        if let (Some(limits), Mode::Update) = (Notes::of(&config).consumer_limits, mode)
            && let Some(violator) =
                stream.consumers().await?.iter().find(|consumer| !limits.allow(&consumer.config))
        {
            let text = format!("change to limits violates consumers: {}", violator.name);
            return Err(ApiError::new(500, 10069, text));
        }
        self.check_reserved(name, &config)?;
        let put = stream.put(config, mode).await;
        put.map_err(|error| ApiError::from(error).in_settings(10052))?;
        self.update_catalog()?;
        // The client's next publish may go to another server, so wait until the other servers know
        // the new subjects.
        self.client.router.flush_routes().await;
        let status =
            |rows: &dyn Rows| find(rows, &stream.name).map(|(row, _)| StreamStatus::of(rows, row));
        let status = self.broker.local(status)??;
        Ok(describe(&status, self.feeds.readers(name).len(), &self.cluster()?))
    }

    pub(super) async fn stream_info(
        &self,
        name: &str,
        mut body: Fields,
    ) -> Result<Value, ApiError> {
        let filter = pattern(&mut body, "subjects_filter")?;
        let offset = body.take::<usize>("offset")?;
        let lists_deleted: bool = body.take("deleted_details")?;
        let readers = self.feeds.readers(name).len();
        let cluster = self.cluster()?;
        let info = move |rows: &dyn Rows, stream: StreamRow, log: Log| {
            let mut info = describe(&StreamStatus::of(rows, stream), readers, &cluster);
            let mut subjects = Map::new();
            let mut total = 0;
            let mut bytes = 0;
            for (subject, row) in filter.iter().flat_map(|filter| log.subjects(rows, filter)) {
                if total >= offset && subjects.len() < MAX_PAGE_ITEMS && bytes < MAX_PAGE_BYTES {
                    bytes += subject.len() + 16;
                    subjects.insert(subject, row.count.into());
                }
                total += 1;
            }
            let is_gone = |sequence: &u64| rows.get(&log.message_key(*sequence)).is_none();
            let searched = if lists_deleted { log.first..log.last + 1 } else { 0..0 };
            let deleted: Vec<_> = searched.filter(is_gone).take(MAX_PAGE_ITEMS).collect();
            let limit = if filter.is_some() { MAX_PAGE_ITEMS } else { 0 };
            info["total"] = total.into();
            info["offset"] = offset.into();
            info["limit"] = limit.into();
            let details = json!({"subjects": subjects, "deleted": deleted});
            info["state"] = with(info["state"].take(), details);
            Ok::<Value, Error>(info)
        };
        Ok(self.broker.stream(name).scan(info).await?)
    }

    pub(super) async fn list_streams(
        &self,
        mut body: Fields,
        is_detailed: bool,
    ) -> Result<Value, ApiError> {
        let filter = pattern(&mut body, "subject")?;
        let offset = body.take::<usize>("offset")?;
        let cluster = self.cluster()?;
        let list = move |rows: &dyn Rows| {
            let pattern = filter.as_deref().unwrap_or(">");
            let names: std::collections::BTreeSet<String> =
                overlapping(rows, pattern).flatten().collect();
            let total = names.len();
            let rest = names.into_iter().skip(offset);
            if !is_detailed {
                return Ok(page("streams", total, offset, 1024, rest.map(Value::from)));
            }
            let rest = rest.filter_map(|name| rows.load::<StreamRow>(&name));
            let rest = rest.map(|row| describe(&StreamStatus::of(rows, row), 0, &cluster));
            Ok(page("streams", total, offset, 256, rest))
        };
        Ok(self.broker.scan(list).await?)
    }

    pub(super) async fn delete_stream(&self, name: &str) -> Result<Value, ApiError> {
        self.broker.stream(name).delete().await?;
        self.update_catalog()?;
        Ok(json!({"success": true}))
    }

    pub(super) async fn purge(&self, name: &str, mut body: Fields) -> Result<Value, ApiError> {
        let filter = pattern(&mut body, "filter")?;
        let keep = match (body.take("seq")?, body.take("keep")?) {
            (None, None) => Keep::Nothing,
            (Some(sequence), None) => Keep::From(sequence),
            (None, Some(count)) => Keep::Last(count),
            _ => return Err(ApiError::bad("invalid purge request: set seq or keep, not both")),
        };
        body.finish()?;
        let purged = self.broker.stream(name).purge(filter.as_deref().unwrap_or(">"), keep).await?;
        Ok(json!({"success": true, "purged": purged}))
    }

    pub(super) async fn remove(&self, name: &str, mut body: Fields) -> Result<Value, ApiError> {
        let sequence = body.take("seq")?;
        let stream = self.broker.stream(name);
        let removed = match stream.remove(sequence).await {
            Err(Error::NotFound(Kind::Message, _)) => stream.remove_buried(sequence).await,
            removed => removed,
        };
        match removed {
            Err(Error::NotFound(Kind::Message, _)) => {
                Err(ApiError::new(400, 10043, format!("sequence {sequence} not found")))
            }
            removed => Ok(removed.map(|()| json!({"success": true}))?),
        }
    }

    async fn find_message(&self, name: &str, mut body: Fields) -> Result<Message, ApiError> {
        let last = body.take::<Option<String>>("last_by_subj")?;
        let next = pattern(&mut body, "next_by_subj")?;
        let sequence = body.take::<Option<u64>>("seq")?;
        let since = body.time("start_time")?;
        body.finish()?;
        let stream = self.broker.stream(name);
        let found = match (last, sequence, next, since) {
            (Some(pattern), None, None, None) => stream.last(&pattern).await?,
            (None, Some(sequence), None, None) => match stream.get(sequence).await? {
                // nats-server keeps a message in its stream after it has reached `max_deliver`, so
                // look among the dead letters too.
                None => stream.get_buried(sequence).await?,
                found => found,
            },
            (Some(_), ..) | (None, None, None, None) => return Err(ApiError::bad("bad request")),
            (None, sequence, next, since) => {
                let first = move |rows: &dyn Rows, _, log: Log| {
                    let from = since.map(|time| log.first_since(rows, time)).max(sequence);
                    let mut all = log.scan(rows, next.as_slice(), (from.unwrap_or(0), u64::MAX));
                    Ok(all.find(|message| passes(next.as_slice(), &message.subject)))
                };
                stream.scan(first).await?
            }
        };
        Ok(found.ok_or_else(|| missing(Kind::Message, ""))?)
    }

    pub(super) async fn get(&self, name: &str, body: Fields) -> Result<Value, ApiError> {
        let message = self.find_message(name, body).await?;
        let time = format_time(message.time);
        let head = json!({"subject": message.subject, "seq": message.sequence, "time": time});
        let headers = BASE64.encode(&message.headers);
        let content = json!({"hdrs": headers, "data": BASE64.encode(&message.payload)});
        Ok(json!({"message": with(head, content)}))
    }

    /// Handles a direct get request. `rest` is the part of the subject after `DIRECT.GET.`.
    pub(super) async fn direct_get(&self, rest: &str, reply: &[u8], body: &[u8]) {
        let (name, body) = match rest.split_once('.') {
            Some((name, subject)) => (name, json!({ "last_by_subj": subject }).to_string().into()),
            None => (rest, body.to_vec()),
        };
        let Ok(body) = Fields::parse(&body) else {
            return self.client.status(reply, "408 Malformed Request");
        };
        if body.is_empty() {
            return self.client.status(reply, "408 Empty Request");
        }
        let found = self.find_message(name, body).await;
        let stream = self.broker.local(|rows| rows.load::<StreamRow>(&name.to_owned()));
        let is_allowed =
            stream.ok().flatten().is_some_and(|row| Notes::of(&row.config).allow_direct);
        let message = match found.map_err(|error| error.err_code) {
            Ok(message) if is_allowed => message,
            Err(10037) if is_allowed => return self.client.status(reply, "404 Message Not Found"),
            Err(ApiError::BAD_REQUEST) => return self.client.status(reply, "408 Bad Request"),
            _ => return self.client.status(reply, "503"),
        };
        let headers = &message.headers_with(&[
            ("Nats-Stream", &name),
            ("Nats-Subject", &message.subject),
            ("Nats-Sequence", &message.sequence),
            ("Nats-Time-Stamp", &format_time(message.time)),
        ]);
        let subject = reply;
        let payload = &message.payload;
        self.client.send(&protocol::Message { subject, headers, payload, ..Default::default() });
    }
}
