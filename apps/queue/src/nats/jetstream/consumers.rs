//! The `$JS.API.CONSUMER` requests.

use std::{collections::BTreeMap, time::Duration};

use aether_mesh::Clock;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    JetStream,
    error::{ApiError, check},
    json::{Fields, ZERO_TIME, compact, exact_time, limit, nanos, page, time_as_given, with, word},
    streams::{self, ConsumerLimits},
};
use crate::{
    door::{format_time, parse_time, random_name},
    error::{Error, Kind},
    machine::op::Mode,
    streams::{AckPolicy, ConsumerConfig, ConsumerStatus, Retention, Start, check_name, passes},
    subjects::{is_literal, is_storable},
};

const ACKS: [(&str, AckPolicy); 3] =
    [("none", AckPolicy::None), ("explicit", AckPolicy::Explicit), ("all", AckPolicy::All)];
const STARTS: [(&str, Start); 6] = [
    ("all", Start::All),
    ("new", Start::New),
    ("last", Start::Last),
    ("last_per_subject", Start::LastPerSubject),
    ("by_start_sequence", Start::Sequence(0)),
    ("by_start_time", Start::Time(0)),
];
const ACTIONS: [(&str, Mode); 3] =
    [("", Mode::Either), ("create", Mode::Create), ("update", Mode::Update)];
/// The default for `max_waiting`: the number of pull requests that may wait on one server.
const MAX_WAITING: usize = 512;

/// JetStream-only consumer settings, which the broker stores as opaque metadata. Durations are in
/// nanoseconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Notes {
    durable_name: String,
    description: String,
    metadata: BTreeMap<String, String>,
    pub(super) deliver_subject: Option<String>,
    pub(super) deliver_group: Option<String>,
    pub(super) flow_control: bool,
    pub(super) idle_heartbeat: Option<u64>,
    pub(super) headers_only: bool,
    max_waiting: Option<usize>,
    pub(super) max_batch: Option<u64>,
    pub(super) max_expires: Option<u64>,
    pub(super) max_bytes: Option<u64>,
    num_replicas: u8,
    mem_storage: bool,
    /// `opt_start_time` and `pause_until` are kept as text, since clients compare them to the
    /// nanosecond.
    opt_start_time: Option<String>,
    pause_until: Option<String>,
    /// Whether the filters were given as `filter_subjects` instead of `filter_subject`.
    has_filter_subjects: bool,
}

impl Notes {
    /// Reads a consumer's JetStream-only settings. A consumer that wasn't created through NATS has
    /// none, and counts as durable.
    pub(super) fn of(name: &str, config: &ConsumerConfig) -> Self {
        let plain = |_| Self { durable_name: name.to_owned(), ..Self::default() };
        serde_json::from_str(&config.notes).unwrap_or_else(plain)
    }

    fn encode(&self) -> String {
        Value::from(compact(self)).to_string()
    }

    pub(super) fn max_waiting(&self) -> usize {
        self.max_waiting.unwrap_or(MAX_WAITING).min(1 << 16)
    }

    fn check(&self) -> Result<(), ApiError> {
        let Some(subject) = &self.deliver_subject else {
            check(
                !self.flow_control,
                10089,
                "consumer flow control requires a push based consumer",
            )?;
            let text = "consumer idle heartbeat requires a push based consumer";
            return check(self.idle_heartbeat.is_none(), 10088, text);
        };
        check(is_storable(subject), 10112, "invalid push consumer deliver subject")?;
        check(is_literal(subject.as_bytes()), 10079, "consumer deliver subject has wildcards")?;
        check(self.max_waiting.is_none(), 10080, "consumer in push mode can not set max waiting")?;
        let is_slow = self.idle_heartbeat.is_none_or(|nanos| nanos >= 100_000_000);
        check(is_slow, 10103, "consumer idle heartbeat needs to be >= 100ms")?;
        let has_beat = !self.flow_control || self.idle_heartbeat.is_some();
        check(has_beat, 10108, "consumer with flow control also needs heartbeats")
    }
}

/// Normalizes `text` to UTC with full precision, and returns the time in Unix milliseconds.
fn read_time(text: &mut Option<String>) -> Result<Option<u64>, ApiError> {
    *text = text.as_deref().map(exact_time).transpose()?;
    text.as_deref().map(parse_time).transpose().map_err(ApiError::bad)
}

fn read_start(fields: &mut Fields, notes: &mut Notes) -> Result<Start, ApiError> {
    let start = fields.word("deliver_policy", &STARTS)?;
    // Go's zero time means "unset", except with `by_start_time`, where it is a valid start.
    notes.opt_start_time.take_if(|time| time == ZERO_TIME && start != Start::Time(0));
    match (start, fields.take("opt_start_seq")?, read_time(&mut notes.opt_start_time)?) {
        (Start::Sequence(_), Some(sequence), None) => Ok(Start::Sequence(sequence)),
        (Start::Time(_), None, Some(time)) => Ok(Start::Time(time)),
        (Start::All | Start::New | Start::Last | Start::LastPerSubject, None, None) => Ok(start),
        _ => Err(ApiError::new(
            400,
            10094,
            "deliver_policy does not match opt_start_seq or opt_start_time",
        )),
    }
}

pub(super) fn read_config(
    mut fields: Fields,
    limits: ConsumerLimits,
) -> Result<(ConsumerConfig, Notes), ApiError> {
    let mut notes = fields.split::<Notes>()?;
    let usual = ConsumerConfig::default();
    notes.check()?;
    notes.max_waiting = notes.max_waiting.filter(|max| *max != MAX_WAITING);
    let one: Option<String> = fields.take("filter_subject")?;
    let mut filters: Vec<String> = fields.take("filter_subjects")?;
    let text = "consumer cannot have both FilterSubject and FilterSubjects specified";
    check(one.is_none() || filters.is_empty(), 10136, text)?;
    check(
        !filters.contains(&String::new()),
        10139,
        "consumer filter in FilterSubjects cannot be empty",
    )?;
    let is_disjoint = filters.len() > 256 || !crate::subjects::any_overlap(&filters);
    check(is_disjoint, 10138, "consumer subject filters cannot overlap")?;
    notes.has_filter_subjects = !filters.is_empty();
    filters.extend(one);
    fields.word("replay_policy", &[("instant", ())])?;
    let backoff = fields.take::<Vec<u64>>("backoff")?.into_iter().map(Duration::from_nanos);
    let backoff: Vec<_> = backoff.collect();
    let ack_wait = fields.duration("ack_wait")?;
    let most = fields.take::<Option<i64>>("max_ack_pending")?.or(limits.max_ack_pending);
    let text = "consumer max ack pending exceeds the stream's limit";
    check(limits.max_ack_pending.is_none_or(|max| most <= Some(max)), 10121, text)?;
    let longest = limits.inactive_threshold.map(Duration::from_nanos);
    let inactive = fields.duration("inactive_threshold")?.or(longest);
    let text = "consumer inactive threshold exceeds the stream's limit";
    check(longest.is_none() || inactive <= longest, 10153, text)?;
    notes.pause_until.take_if(|time| time == ZERO_TIME);
    let config = ConsumerConfig {
        filters,
        start: read_start(&mut fields, &mut notes)?,
        ack: fields.word("ack_policy", &ACKS)?,
        ack_wait: backoff.first().copied().or(ack_wait).unwrap_or(usual.ack_wait),
        backoff,
        max_deliver: fields.limit("max_deliver")?,
        max_ack_pending: most
            .map_or(usual.max_ack_pending, |max| max.try_into().unwrap_or(u64::MAX)),
        inactive_threshold: inactive
            .or(notes.durable_name.is_empty().then_some(Duration::from_secs(5))),
        paused_until: read_time(&mut notes.pause_until)?,
        notes: notes.encode(),
    };
    fields.finish().map(|()| (config, notes))
}

pub(super) fn write_config(name: &str, config: &ConsumerConfig, notes: &Notes) -> Value {
    let (start, sequence, time) = match config.start {
        Start::Sequence(sequence) => (Start::Sequence(0), sequence, None),
        Start::Time(time) => {
            (Start::Time(0), 0, Some(time_as_given(time, notes.opt_start_time.as_deref())))
        }
        start => (start, 0, None),
    };
    let always = json!({
        "name": name, "deliver_policy": word(&STARTS, &start),
        "ack_policy": word(&ACKS, &config.ack), "max_deliver": limit(config.max_deliver),
        "replay_policy": "instant", "num_replicas": 0,
    });
    let has_acks = config.ack != AckPolicy::None;
    let is_list = notes.has_filter_subjects || config.filters.len() > 1;
    let pause = config.paused_until.map(|time| time_as_given(time, notes.pause_until.as_deref()));
    let more = json!({
        "opt_start_seq": sequence, "opt_start_time": time,
        "ack_wait": nanos(has_acks.then_some(config.ack_wait)),
        "max_ack_pending": has_acks.then(|| limit(Some(config.max_ack_pending))),
        "backoff": config.backoff.iter().map(|delay| nanos(Some(*delay))).collect::<Vec<_>>(),
        "filter_subject": config.filters.first().filter(|_| !is_list),
        "filter_subjects": is_list.then_some(&config.filters),
        "inactive_threshold": nanos(config.inactive_threshold),
        "pause_until": pause,
        "max_waiting": notes.deliver_subject.is_none().then(|| notes.max_waiting()),
    });
    let shown = Notes { has_filter_subjects: false, pause_until: None, ..notes.clone() };
    with(with(always, shown), more)
}

/// Picks a consumer's name: the one in the subject, else the durable name, else `given`, else a
/// random one.
fn choose_name(
    in_subject: Option<&str>,
    notes: &Notes,
    given: Option<String>,
) -> Result<String, ApiError> {
    let durable = Some(&*notes.durable_name).filter(|name| !name.is_empty());
    let agree = in_subject.zip(durable).is_none_or(|(one, other)| one == other);
    check(agree, 10017, "consumer name in subject does not match durable name in request")?;
    Ok(in_subject.or(durable).map(str::to_owned).or(given).unwrap_or_else(random_name))
}

fn pause_state(until: Option<u64>) -> Value {
    let left = until.unwrap_or(0).saturating_sub(Clock::wall_millis());
    json!({"paused": left > 0, "pause_remaining": nanos(Some(Duration::from_millis(left)))})
}

impl JetStream {
    fn describe(&self, stream: &str, status: &ConsumerStatus, cluster: &Value) -> Value {
        let notes = Notes::of(&status.name, &status.config);
        let place = |(number, sequence): (u64, u64)| {
            let active = json!({"last_active": (number > 0).then(|| format_time(status.active))});
            with(json!({"consumer_seq": number, "stream_seq": sequence}), active)
        };
        let info = json!({
            "stream_name": stream, "name": status.name, "created": format_time(status.created),
            "config": write_config(&status.name, &status.config, &notes),
            "delivered": place(status.delivered), "ack_floor": place(status.ack_floor),
            "num_ack_pending": status.unacked, "num_redelivered": status.redelivered,
            "num_waiting": self.feeds.waiting(stream, &status.name), "num_pending": status.pending,
            "cluster": cluster, "ts": format_time(Clock::wall_millis()),
        });
        let bound = json!({"push_bound": self.is_bound(&notes)});
        with(with(info, bound), pause_state(status.config.paused_until))
    }

    /// Whether a push consumer has a subscriber.
    pub(super) fn is_bound(&self, notes: &Notes) -> bool {
        let group = notes.deliver_group.as_deref();
        notes.deliver_subject.iter().any(|subject| self.client.is_bound(subject, group))
    }

    /// Rejects an update that would leave the consumer's current clients without messages.
    fn check_update(&self, old: &Notes, new: &Notes) -> Result<(), ApiError> {
        if old.deliver_subject.is_some() != new.deliver_subject.is_some() {
            return Err(ApiError::new(
                500,
                10012,
                "cannot change a consumer between push and pull",
            ));
        }
        let is_moved =
            old.deliver_subject != new.deliver_subject || old.deliver_group != new.deliver_group;
        check(!(is_moved && self.is_bound(old)), 10013, "consumer name already in use")
    }

    /// Creates or updates a consumer. `rest` holds the optional name and filter from the request's
    /// subject.
    pub(super) async fn put_consumer(
        &self,
        stream: &str,
        rest: &[&str],
        mut body: Fields,
    ) -> Result<Value, ApiError> {
        let is_named = body.take::<String>("stream_name")? == stream;
        check(is_named, 10056, "stream name in subject does not match request")?;
        let mode = body.word("action", &ACTIONS)?;
        let mut fields = body.object("config")?;
        let given = fields.take::<Option<String>>("name")?;
        let stream = self.broker.stream(stream);
        let of = stream.status().await?;
        let limits = streams::Notes::of(&of.config).consumer_limits.unwrap_or_default();
        let (mut config, mut notes) =
            read_config(fields, limits).map_err(|error| error.in_settings(10012))?;
        let name = choose_name(rest.first().copied(), &notes, given)?;
        let text = "consumer create request did not match filtered subject from create subject";
        check(rest.get(1).is_none_or(|filter| config.filters == [*filter]), 10131, text)?;
        let is_cycle =
            notes.deliver_subject.iter().any(|subject| passes(&of.config.subjects, subject));
        check(!is_cycle, 10081, "consumer deliver subject forms a cycle")?;
        // Detect an ordered consumer or a key-value watch. Clients recreate these when they are
        // lost, so they don't need to be stored in the broker.
        let is_ordered = notes.durable_name.is_empty()
            && (config.ack, config.paused_until) == (AckPolicy::None, None)
            && (notes.mem_storage || notes.num_replicas == 1)
            && (of.config.retention, &notes.deliver_group) == (Retention::Limits, &None);
        let consumer = stream.consumer(&name);
        let exists = of.consumers.contains(&name);
        let is_local = is_ordered && !exists && mode != Mode::Update;
        if self.client.is_read_only() && !is_local {
            return Err(ApiError::needs_writer(
                "creating a consumer that is not an ordered consumer or a watch",
            ));
        }
        let old = self.broker.local(|rows| consumer.status_in(rows).ok())?;
        if let Some(old) = old {
            let before = Notes::of(&name, &old.config);
            if mode != Mode::Create {
                self.check_update(&before, &notes)?;
            }
            notes.opt_start_time = before.opt_start_time;
            notes.pause_until = before.pause_until;
            config.paused_until = old.config.paused_until;
            config.notes = notes.encode();
        }
        let put = async {
            if is_local {
                check_name(&name)?;
                let reader = stream.read(config.filters.clone(), config.start).await?;
                return self.feeds.add_reader(&consumer, config, reader);
            }
            consumer.put(config, mode).await?;
            self.broker.local(|rows| consumer.status_in(rows))?
        };
        match put.await {
            Ok(status) => Ok(self.describe(&stream.name, &status, &self.cluster()?.info)),
            Err(Error::NotFound(Kind::Consumer, _)) => {
                Err(ApiError::new(400, 10149, "consumer does not exist"))
            }
            Err(error) => Err(ApiError::from(error).in_settings(10012)),
        }
    }

    pub(super) async fn consumer_info(&self, stream: &str, name: &str) -> Result<Value, ApiError> {
        let status = match self.feeds.reader(stream, name) {
            Some(status) => status,
            None => self.broker.stream(stream).consumer(name).status().await?,
        };
        Ok(self.describe(stream, &status, &self.cluster()?.info))
    }

    pub(super) async fn delete_consumer(
        &self,
        stream: &str,
        name: &str,
    ) -> Result<Value, ApiError> {
        if !self.feeds.remove_reader(stream, name) {
            let consumer = self.broker.stream(stream).consumer(name);
            if self.client.is_read_only() {
                consumer.status().await?;
                return Err(ApiError::needs_writer("deleting a consumer"));
            }
            consumer.delete().await?;
        }
        Ok(json!({"success": true}))
    }

    pub(super) async fn pause(
        &self,
        stream: &str,
        name: &str,
        mut body: Fields,
    ) -> Result<Value, ApiError> {
        let consumer = self.broker.stream(stream).consumer(name);
        let config = consumer.status().await?.config;
        let mut notes = Notes::of(name, &config);
        let given: Option<String> = body.take("pause_until")?;
        notes.pause_until = given.filter(|time| time != ZERO_TIME);
        let until = read_time(&mut notes.pause_until)?;
        let config = ConsumerConfig { paused_until: until, notes: notes.encode(), ..config };
        consumer.update(config).await?;
        let shown = notes.pause_until.as_deref().unwrap_or(ZERO_TIME);
        let answer = json!({"paused": false, "pause_until": shown});
        Ok(with(answer, pause_state(until)))
    }

    pub(super) async fn consumers(
        &self,
        stream: &str,
        mut body: Fields,
        is_detailed: bool,
    ) -> Result<Value, ApiError> {
        let offset = body.take::<usize>("offset")?;
        let cluster = self.cluster()?.info;
        let mut all = self.broker.stream(stream).consumers().await?;
        all.extend(self.feeds.readers(stream));
        all.sort_by(|one, other| one.name.cmp(&other.name));
        let item = |status: &ConsumerStatus| match is_detailed {
            true => self.describe(stream, status, &cluster),
            false => status.name.clone().into(),
        };
        let limit = if is_detailed { 256 } else { 1024 };
        Ok(page("consumers", all.len(), offset, limit, all.iter().skip(offset).map(item)))
    }
}
