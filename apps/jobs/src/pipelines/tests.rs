//! Pipelines on real brokers.

use std::{collections::BTreeSet, time::Duration};

use aether_core::SecretKey;
use aether_mesh::{Node, Preset};
use aether_queue::{
    Broker, BrokerSlot, Options,
    streams::{NewMessage, Retention, Start, StreamConfig, is_valid_pattern, pattern_matches},
};
use tokio::time::{sleep, timeout};

use super::{
    EventFormat, Output, PartState, Pipeline, PipelineStatus, Pipelines, Warning, Window,
    catalog::{self, PartId},
    proto::Outbox,
    publisher::Publisher,
    runner, sources,
};
use crate::{
    config::Config,
    error::Error,
    fold::Fold,
    ids::JobId,
    journal::Journal,
    program::{Function, Map},
};

const MINUTE: Duration = Duration::from_secs(60);
const SOURCE: &str = "EVENTS_in_ANY";

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes([seed; 32])
}

/// Key 1 may run commands, and key 2 only what is built in.
fn config() -> Config {
    let mut config = Config { lease: Duration::from_secs(1), ..Config::default() };
    config.allowed.commands.insert(key(1).public().into());
    config.allowed.jobs.insert(key(2).public().into());
    config
}

fn plain() -> Pipeline {
    Pipeline::new("test", "in.*")
}

fn command(line: &str) -> Pipeline {
    Pipeline { map: Some(Map::Command(line.into())), ..plain() }
}

struct Member {
    node: Node,
    broker: Broker,
    pipelines: Pipelines,
}

impl Member {
    async fn start(first: Option<&Self>, config: Config) -> Self {
        let node = Node::spawn(Preset::Local).await.unwrap();
        let slot = BrokerSlot::default();
        let pipelines = Pipelines::start(&node, slot.clone(), config).unwrap();
        let broker = match first {
            None => Broker::create(&node, "test", 1, Options::default()).await.unwrap(),
            Some(first) => {
                let ticket = first.broker.ticket(&first.node).await.unwrap();
                Broker::join(&node, &ticket, Options::default()).await.unwrap()
            }
        };
        slot.set(Some(broker.clone()));
        Self { node, broker, pipelines }
    }

    async fn with(pipeline: &Pipeline) -> Self {
        let member = Self::start(None, config()).await;
        member.pipelines.create(pipeline, &key(1)).await.unwrap();
        member
    }

    async fn send(&self, subject: &str, text: &str) {
        self.broker.stream(SOURCE).publish(NewMessage::new(subject, text)).await.unwrap();
    }

    async fn until(&self, holds: impl Fn(&PipelineStatus) -> bool) -> PipelineStatus {
        for _ in 0..3000 {
            match self.pipelines.status("test").await.unwrap() {
                status if holds(&status) => return status,
                _ => sleep(Duration::from_millis(20)).await,
            }
        }
        panic!("timed out: {:?}", self.pipelines.status("test").await);
    }

    async fn until_state(&self, state: PartState, reason: &str) {
        let status = self.until(|status| status.state() == state).await;
        assert!(status.parts[0].reason.clone().unwrap_or_default().contains(reason), "{status:?}");
    }

    async fn read(&self, output: Output, count: usize) -> Vec<String> {
        let mut reader = self.pipelines.follow("test", output, Start::All).await.unwrap();
        let mut all = Vec::new();
        while all.len() < count {
            all.extend(timeout(MINUTE, reader.next()).await.unwrap().unwrap());
        }
        all.into_iter().map(|message| String::from_utf8(message.payload).unwrap()).collect()
    }

    async fn part(&self, number: u32) -> PartId {
        PartId { pipeline: catalog::find(&self.broker, "test").await.unwrap().id, number }
    }
}

#[test]
fn settings_that_would_be_ignored_or_loop_are_refused() {
    let windowed = |window| Pipeline { window: Some(window), ..plain() };
    let minutes = || windowed(Window::Tumbling(MINUTE));
    let cases = [
        (Pipeline::new("a.b", "in"), "name"),
        (Pipeline { to: "in.out".into(), ..plain() }, "its own output"),
        (Pipeline { to: "in".into(), ..plain() }, "its own output"),
        (Pipeline { parts: 2, ..Pipeline::new("a", "in") }, "wildcard"),
        (Pipeline { grep: Some("(".into()), ..plain() }, "--grep"),
        (Pipeline { by: vec!["a".into()], ..plain() }, "add --window"),
        (Pipeline { files: [("../a".into(), String::new())].into(), ..command("a") }, "file name"),
        (windowed(Window::Session(Duration::ZERO)), "1ms"),
        (windowed(Window::Sliding { length: 3 * MINUTE, every: 2 * MINUTE }), "--every"),
        (Pipeline { folds: vec![Fold::Sum], ..minutes() }, "--value"),
        (Pipeline { by: vec!["count".into()], ..minutes() }, "twice"),
        (Pipeline { top: Some(0), ..minutes() }, "--top 0"),
        (Pipeline { top: Some(3), ..minutes() }, "--by"),
        (Pipeline { top: Some(3), parts: 2, by: vec!["a".into()], ..minutes() }, "--parts"),
        (Pipeline { time_format: Some("unix".into()), ..minutes() }, "no effect"),
        (Pipeline { time_zone: Some("UTC".into()), ..plain() }, "no effect"),
        (
            Pipeline { time_zone: Some("UTC".into()), ..windowed(Window::Tumbling(7 * MINUTE)) },
            "divides a day",
        ),
        (Pipeline { skips_bad_lines: true, ..plain() }, "--map"),
        (
            Pipeline { format: Some(EventFormat::AccessLog), by: vec!["url".into()], ..minutes() },
            "path",
        ),
    ];
    for (pipeline, words) in cases {
        let error = pipeline.check().unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signature_works_once_and_deleting_leaves_only_the_source() {
    let member = Member::start(None, config()).await;
    let pipelines = &member.pipelines;
    let is_forbidden = |outcome| matches!(outcome, Err(Error::Forbidden(_)));
    assert!(is_forbidden(pipelines.create(&plain(), &key(3)).await));
    assert!(is_forbidden(pipelines.create(&command("cat"), &key(2)).await));
    assert!(is_forbidden(pipelines.submit(&plain().sign(JobId::random(), &key(2))).await));

    // The second is a repeated request, which finds the pipeline there.
    let signed = [pipelines.prepare().await, pipelines.prepare().await];
    let signed = signed.map(|id| plain().sign(id, &key(2)));
    for one in &signed {
        pipelines.submit(one).await.unwrap();
    }
    assert!(matches!(pipelines.create(&command("cat"), &key(1)).await, Err(Error::Conflict(_))));
    member.send("in.a", "one").await;
    member.read(Output::Results, 1).await;
    pipelines.delete("test").await.unwrap();
    for one in &signed {
        assert!(is_forbidden(pipelines.submit(one).await));
    }
    assert_eq!(member.broker.streams().await.unwrap().len(), 1);
    let journals = Journal::new(&member.broker, "any").stream().status().await.unwrap();
    assert_eq!(journals.messages, 1, "only the empty catalog");

    let only_new = Pipeline { since: Some(Duration::ZERO), ..plain() };
    pipelines.create(&only_new, &key(2)).await.unwrap();
    member.send("in.a", "two").await;
    assert_eq!(member.read(Output::Results, 1).await, ["two"]);
    pipelines.delete("test").await.unwrap();
    pipelines.create(&Pipeline { since: Some(60 * MINUTE), ..plain() }, &key(2)).await.unwrap();
    assert_eq!(member.read(Output::Results, 2).await, ["one", "two"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_member_that_runs_a_part_checks_the_signature_itself() {
    let member = Member::with(&plain()).await;
    let part = member.part(0).await;
    let mut journal = catalog::settings_journal(&member.broker, part.pipeline);
    journal.last::<super::SignedPipeline>().await.unwrap();
    for (id, seed) in [(part.pipeline, 2), (JobId::random(), 1)] {
        journal.replace(&command("cat").sign(id, &key(seed)), None).await.unwrap();
        let outcome = timeout(MINUTE, runner::run(&member.broker, &config(), part)).await;
        assert!(matches!(outcome, Ok(Err(Error::Forbidden(_)))), "{outcome:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_must_be_one_stream_that_keeps_its_messages() {
    let member = Member::with(&plain()).await;
    // Its wildcards don't collide with the journals' subjects.
    let mut work = StreamConfig::new(["*.*.work"]);
    work.retention = Retention::WorkQueue;
    member.broker.create_stream("work", work).await.unwrap();
    for (from, words) in [("a.b.work", "retention"), ("in.>", "narrow it"), ("*", "no stream")] {
        let refused = member.pipelines.create(&Pipeline::new("other", from), &key(1)).await;
        assert!(refused.unwrap_err().to_string().contains(words), "{from}");
    }
}

#[test]
fn a_pattern_covers_another_if_it_matches_all_its_subjects() {
    let all = |tokens: &[&str], length| {
        let mut all: Vec<String> = tokens.iter().map(ToString::to_string).collect();
        for _ in 1..length {
            let longer = |start| tokens.iter().map(move |token| format!("{start}.{token}"));
            all.extend(all.clone().into_iter().flat_map(longer));
        }
        BTreeSet::from_iter(all.into_iter().filter(|pattern| is_valid_pattern(pattern)))
    };
    let patterns = all(&["a", "*", ">"], 3);
    let subjects = all(&["a", "b"], 4);
    for wide in &patterns {
        for narrow in &patterns {
            let mut matched = subjects.iter().filter(|subject| pattern_matches(narrow, subject));
            let expected = matched.all(|subject| pattern_matches(wide, subject));
            assert_eq!(sources::covers(wide, narrow), expected, "{wide} {narrow}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_narrow_source_is_widened_or_refused() {
    let member = Member::with(&Pipeline::new("first", "in.*")).await;
    member.broker.create_stream("mine", StreamConfig::new(["own.a"])).await.unwrap();
    for from in ["own.>", "results.>"] {
        let pipeline = Pipeline { to: "out".into(), ..Pipeline::new("other", from) };
        let refused = member.pipelines.create(&pipeline, &key(1)).await;
        assert!(refused.unwrap_err().to_string().contains("stores only"), "{from}");
    }
    let source = member.broker.stream(SOURCE);
    let narrow = source.status().await.unwrap().config;
    member.pipelines.create(&Pipeline::new("test", "in.>"), &key(1)).await.unwrap();
    member.send("in.a.b", "deep").await;
    assert_eq!(member.read(Output::Results, 1).await, ["deep"]);
    source.update(narrow).await.unwrap();
    member.until(|status| matches!(status.parts[0].warning, Some(Warning::NarrowSource(_)))).await;
}

fn counts_by(time: &str, window: Window, pipeline: Pipeline) -> Pipeline {
    Pipeline { time: Some(time.into()), window: Some(window), idle: Duration::ZERO, ..pipeline }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_rejects_what_a_pause_made_late() {
    let pipeline = counts_by("at", Window::Tumbling(MINUTE), plain());
    let member = Member::with(&pipeline).await;
    member.send("in.a", r#"{"at":1}"#).await;
    let results = member.read(Output::Results, 1).await;
    member.send("in.a", r#"{"at":2}"#).await;
    let rejected = member.read(Output::Rejected, 1).await;
    member.pipelines.delete("test").await.unwrap();
    member.pipelines.create(&pipeline, &key(1)).await.unwrap();
    assert_eq!(member.read(Output::Results, 1).await, results);
    assert_eq!(member.read(Output::Rejected, 1).await, rejected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollup_closes_by_the_watermark_of_its_source() {
    let never = |pipeline| Pipeline { idle: Pipeline::NEVER, ..pipeline };
    let first = never(counts_by("at", Window::Tumbling(MINUTE), Pipeline::new("first", "in.*")));
    let member = Member::with(&first).await;
    let create = async |pipeline| member.pipelines.create(&pipeline, &key(1)).await;
    let hours = |time, from| {
        never(counts_by(time, Window::Tumbling(60 * MINUTE), Pipeline::new("test", from)))
    };
    create(counts_by("at", Window::Session(MINUTE), Pipeline::new("visits", "in.*")))
        .await
        .unwrap();
    for (time, words) in [("start", "--time end"), ("at", "start, end, count")] {
        let error = create(hours(time, "results.visits")).await.unwrap_err();
        assert!(error.to_string().contains(words), "{error}");
    }
    create(hours("start", "results.first")).await.unwrap();
    member.send("in.a", "{\"at\":1}\n{\"at\":3599}\n{\"at\":3601}").await;
    assert!(member.read(Output::Results, 1).await[0].ends_with(r#""count":2}"#));
}

#[tokio::test(flavor = "multi_thread")]
async fn parts_spread_to_a_new_member_and_come_back() {
    let conditions = vec!["n>=10".parse().unwrap()];
    let pipeline = Pipeline { parts: 2, conditions, grep: Some("[02468]}".into()), ..plain() };
    let first = Member::with(&pipeline).await;
    first.until_state(PartState::Running, "").await;
    let second = Member::start(Some(&first), config()).await;
    let is_spread = |status: &PipelineStatus| {
        status.parts.iter().filter_map(|part| part.node).collect::<BTreeSet<_>>().len() == 2
    };
    first.until(is_spread).await;
    let event = |number| format!(r#"{{"n":{number}}}"#);
    for number in 0..40 {
        first.send(&format!("in.{number}"), &event(number)).await;
        if number == 20 {
            second.pipelines.shutdown().await;
        }
    }
    let mut results = first.read(Output::Results, 15).await;
    results.sort();
    assert_eq!(results, (10..40).step_by(2).map(event).collect::<Vec<_>>());
    let status = first.until(|status| status.lag() == 0).await;
    assert_eq!((status.counts().read, status.counts().filtered), (40, 25));
    assert!(status.parts.iter().all(|part| part.counts.read > 0));
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
async fn a_failing_command_shows_its_stderr_and_loses_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let needed = folder.path().join("needed-file");
    let script = format!("#!/bin/sh\ncat {} && tr , '\\t'", needed.display());
    let pipeline = Pipeline {
        files: [("map.sh".into(), script)].into(),
        window: Some(Window::Tumbling(MINUTE)),
        folds: vec![Fold::Sum],
        ..command("./map.sh")
    };
    let member = Member::with(&pipeline).await;
    member.send("in.a", "1,a,0.5\n2,a,2\n99,a,0").await;
    member.until_state(PartState::Failing, "needed-file").await;
    assert_eq!(member.until(|_| true).await.lag(), 1);
    std::fs::write(needed, "").unwrap();
    let results = member.read(Output::Results, 1).await;
    assert!(results[0].ends_with(r#""key":"a","count":2,"sum":2.5}"#), "{results:?}");
    member.until_state(PartState::Running, "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_part_waits_for_a_member_that_has_its_function() {
    let function = Function::new("shout", 1);
    let first =
        Member::with(&Pipeline { map: Some(Map::Function(function.clone())), ..plain() }).await;
    first.send("in.a", "hello").await;
    first.until_state(PartState::Waiting, "shout@1").await;
    let mut config = config();
    config.engine.functions = config.engine.functions.map(function, |_, line, out| {
        out.emit(line.to_ascii_uppercase(), "!")?;
        Ok(())
    });
    let _second = Member::start(Some(&first), config).await;
    assert_eq!(first.read(Output::Results, 1).await, ["HELLO\t!"]);
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
async fn a_part_that_fails_on_the_leader_goes_to_another_member() {
    let mut broken = config();
    broken.engine.wrapper = vec!["false".into()];
    let leader = Member::start(None, broken).await;
    leader.pipelines.create(&command("cat"), &key(1)).await.unwrap();
    leader.send("in.a", "hello").await;
    leader.until_state(PartState::Failing, &leader.node.id().to_string()).await;
    let _other = Member::start(Some(&leader), config()).await;
    assert_eq!(leader.read(Output::Results, 1).await, ["hello"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn too_many_open_windows_stop_a_part_in_its_status_and_metrics() {
    let window = Some(Window::Session(MINUTE));
    let member = Member::with(&Pipeline { window, memory: 100, ..plain() }).await;
    member.send("in.a", "any line").await;
    member.until_state(PartState::Stopped, "--memory").await;
    let lines = ["read_total{@} 1", "running{@} 0"];
    let lines = lines.map(|line| line.replace('@', r#"pipeline="test",part="0""#));
    member.until(|_| lines.iter().all(|line| member.node.metrics().encode().contains(line))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_that_is_deleted_is_reported_and_its_successor_read() {
    let member = Member::with(&plain()).await;
    member.send("in.a", "old").await;
    member.read(Output::Results, 1).await;
    member.broker.stream(SOURCE).delete().await.unwrap();
    member.until_state(PartState::Failing, SOURCE).await;
    member.broker.create_stream(SOURCE, StreamConfig::new(["in.*"])).await.unwrap();
    member.send("in.a", "new").await;
    assert_eq!(member.read(Output::Results, 2).await, ["old", "new"]);
    assert!(member.read(Output::Rejected, 1).await[0].contains("gap"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_broker_is_reported_and_lets_a_pipeline_be_deleted() {
    let member = Member::with(&plain()).await;
    member.broker.set_quota(member.broker.status().unwrap().size + 150_000).await.unwrap();
    member.send("in.a", &"x".repeat(100_000)).await;
    member.until_state(PartState::Failing, "full").await;
    member.broker.set_quota(1).await.unwrap();
    member.pipelines.delete("test").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn racing_publishers_store_each_message_once_and_in_order() {
    let pipeline = Pipeline { parts: 2, ..plain() };
    let member = Member::with(&pipeline).await;
    let stream = member.broker.stream(&pipeline.stream());
    let mut config = stream.status().await.unwrap().config;
    config.duplicate_window = Duration::ZERO;
    stream.update(config).await.unwrap();
    let numbers = |count: u32| (0..count).map(|number| number.to_string().into_bytes());
    let publish = async |number, count| {
        let part = member.part(number).await;
        let payloads = numbers(count).map(Into::into).collect();
        let outbox = Outbox { output: Output::Results, before: 0, payloads };
        let mut publisher = Publisher::new(&member.broker, &pipeline, part, Output::Results);
        publisher.publish(&outbox).await.unwrap();
    };
    publish(0, 10).await;
    stream.publish(NewMessage::new("results.test.0", "")).await.unwrap();
    tokio::join!(publish(0, 600), publish(1, 600), publish(0, 600), publish(0, 5));
    for subject in ["results.test.0", "results.test.1"] {
        let stored = stream.messages(subject, 0, 9999).await.unwrap().into_iter();
        let payloads = stored.map(|message| message.payload).filter(|bytes| !bytes.is_empty());
        assert!(payloads.eq(numbers(600)));
    }
}
