//! A single run: applying, typing or opening a history, or syncing many documents.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use aether_core::{Protocol as _, PublicKey, SecretKey, Time};
use aether_crdt::{
    Spaces,
    proto::{
        document::{
            ActorId,
            body::{Body, Settings},
            content::{ObjId, TextUnit},
            edit::{Edit, EditError},
            op::{read_op, write_op},
            state::{Config, Document},
            template::{self, TEXT, Template},
            view::View,
            weight::DEFAULT_LIMIT,
        },
        entry::{Collection, Draft},
        id::{FeedId, Position},
        replica::{self, Input, Output, Replica},
        space::{Genesis, Mode},
        store,
        time::Wall,
    },
};
use aether_mesh::{Node, Preset};
use anyhow::{Context as _, ensure};
use automerge::{Automerge, ReadDoc as _, transaction::Transactable as _};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};

use super::history::{History, Splice};
use crate::{
    process::{cpu_time, fresh, memory},
    works::runs,
};

/// The number of changes per entry.
const OPS: usize = 64;
/// The number of documents written concurrently, and the time limit for a new peer to sync.
const WRITERS: usize = 256;
const TIMEOUT: Duration = Duration::from_secs(120);

/// The parameters of one run, passed to a fresh process of this program.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trial {
    /// The scenario to measure.
    pub subject: Subject,
    /// The number of edits or documents.
    pub count: usize,
    /// The trace file. If `None`, the history is generated.
    pub trace: Option<PathBuf>,
    /// The folder for the document file that is opened later.
    pub folder: Option<PathBuf>,
    /// The random seed.
    pub seed: u64,
}

/// The scenario to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Subject {
    /// A replica that receives a history.
    Apply,
    /// Automerge, given the same changes.
    ApplyAutomerge,
    /// Typing into a document.
    Type,
    /// Typing into plain Automerge.
    TypeAutomerge,
    /// Opening a document.
    Open,
    /// Opening a document and preparing it for edits.
    Ready,
    /// Automerge, opening the same file.
    OpenAutomerge,
    /// A setup step that writes the file to open, and measures nothing.
    Write,
    /// A node that joins a space with many documents.
    Many,
}

/// The measurements of one run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// CPU time or wall-clock time, depending on the scenario.
    pub seconds: f64,
    /// Memory usage, in bytes.
    pub bytes: f64,
    /// Whether the final text was correct, or all documents arrived.
    pub is_right: bool,
}

impl runs::Sample for Sample {
    const TROUBLE: &'static str = "ended with another text";

    fn is_clean(&self) -> bool {
        self.is_right
    }

    fn summary(&self) -> String {
        format!("{:.2} s, {:.1} MiB", self.seconds, self.bytes / f64::from(1 << 20))
    }
}

/// Runs one trial.
pub async fn run(trial: &Trial) -> anyhow::Result<Sample> {
    if trial.subject == Subject::Many {
        return many(trial.count).await;
    }
    let history = History::new(trial.trace.as_deref(), trial.count, trial.seed)?;
    match trial.subject {
        Subject::Apply => apply(&history),
        Subject::ApplyAutomerge => apply_automerge(&history),
        Subject::Type => type_all(&history),
        Subject::TypeAutomerge => type_automerge(&history),
        Subject::Write => write(&history, trial.folder.as_deref().context("no folder")?),
        Subject::Open | Subject::Ready | Subject::OpenAutomerge => {
            // Write the file in another process, since writing holds all of it in memory.
            let folder = tempfile::tempdir()?;
            let path = folder.path().to_owned();
            let first = Trial { subject: Subject::Write, folder: Some(path), ..trial.clone() };
            let written: Sample = fresh(super::WORK, &first).await?;
            ensure!(written.is_right, "the written text doesn't match the history");
            open(&history, trial.subject, folder.path())
        }
        Subject::Many => unreachable!("done above"),
    }
}

#[expect(clippy::disallowed_methods, reason = "a bench measures time")]
fn now() -> Instant {
    Instant::now()
}

fn letter() -> Collection {
    Template::text().document("letter")
}

fn settings(actor: ActorId) -> Settings {
    Settings { actor, unit: TextUnit::CodePoint, limit: DEFAULT_LIMIT }
}

pub(crate) fn splice(edit: &mut Edit<'_>, (at, delete, insert): &Splice) -> Result<(), EditError> {
    let text = edit.view()?.get(ObjId::Root, TEXT)?.and_then(|node| node.object());
    edit.splice_text(text.ok_or(EditError::NotFound)?, *at, *delete, insert)
}

pub(crate) fn text(view: &View<'_>) -> anyhow::Result<String> {
    let text = view.get(ObjId::Root, TEXT)?.and_then(|node| node.object());
    Ok(view.text(text.context("the document has no text")?)?)
}

pub(crate) fn text_of(document: &Automerge) -> anyhow::Result<String> {
    let (_, text) = document.get(automerge::ROOT, TEXT)?.context("the document has no text")?;
    Ok(document.text(&text)?)
}

/// Returns a document body for `actor`, initialized with the text template.
fn body(actor: ActorId) -> anyhow::Result<Body> {
    let (mut body, template) = (Body::new(settings(actor)), Template::text());
    let (_, chunk) = template.change().context("the template has no change")?;
    body.take(chunk, &template::ACTOR, |_| true)?;
    body.apply()?;
    Ok(body)
}

/// Converts a history into changes, one per edit.
fn changes(history: &History, actor: ActorId) -> anyhow::Result<Vec<Vec<u8>>> {
    let (mut body, mut all) = (body(actor)?, Vec::with_capacity(history.edits.len()));
    for edit in &history.edits {
        body.edit(|document| splice(document, edit))?;
        all.push(body.commit(0)?.context("the edit made no change")?.bytes);
    }
    Ok(all)
}

/// A replica with in-memory storage.
struct MemoryReplica {
    key: PublicKey,
    replica: Replica<BTreeMap<Vec<u8>, Vec<u8>>>,
    outbox: Vec<Vec<u8>>,
}

impl MemoryReplica {
    fn new(byte: u8) -> anyhow::Result<Self> {
        let key = SecretKey::from_bytes([byte; 32]);
        let owner = SecretKey::from_bytes([9; 32]).public();
        let genesis = Genesis::new(Mode::Open, [7; 16], "bench", [owner])?;
        let (public, config) = (key.public(), replica::Config::default());
        let replica =
            Replica::open(config, genesis, key.into(), [byte; 32], BTreeMap::new(), None)?;
        let mut side = Self { key: public, replica, outbox: Vec::new() };
        side.handle(Input::Wall(Wall::from_millis(1_800_000_000_000)))?;
        Ok(side)
    }

    fn handle(&mut self, input: Input) -> anyhow::Result<()> {
        let now = Time::from_millis(1);
        self.replica.handle(now, input);
        while let Some(output) = self.replica.poll_output() {
            match output {
                Output::Persist { generation, changes, .. } => {
                    let disk = self.replica.base_mut();
                    for (row, value) in std::sync::Arc::unwrap_or_clone(changes) {
                        match value {
                            Some(value) => disk.insert(row, value),
                            None => disk.remove(&row),
                        };
                    }
                    self.replica.handle(now, Input::Persisted { generation });
                }
                Output::Send { message, .. } => self.outbox.push(message.encode()),
                Output::Refused { why, .. } => return Err(why.into()),
                _ => {}
            }
        }
        while let Some((_, notice)) = self.replica.poll_notice() {
            self.outbox.push(notice);
        }
        Ok(())
    }
}

fn actor(feed: &FeedId, side: &MemoryReplica) -> ActorId {
    ActorId::of(&side.replica.genesis().space_id(), &letter(), feed, 0)
}

fn apply(history: &History) -> anyhow::Result<Sample> {
    let (mut one, mut other) = (MemoryReplica::new(1)?, MemoryReplica::new(2)?);
    let feed = one.replica.own_feed(Time::ZERO);
    let writer = actor(&feed, &one);
    for some in changes(history, writer)?.chunks(OPS) {
        let mut draft = Draft::new();
        for change in some {
            draft.op(letter(), write_op(0, change))?;
        }
        one.handle(Input::Write { token: 1, draft, cites: Vec::new() })?;
    }
    let own = other.replica.own_feed(Time::ZERO);
    let mut document = Document::new(Config::new(settings(actor(&own, &other))));
    let template = Template::text();
    let (_, chunk) = template.change().context("the template has no change")?;
    document.receive(Time::ZERO, chunk, &template::ACTOR, |_| true)?;
    document.settle();

    let (mut spent, mut at) = (Duration::ZERO, Position::ZERO);
    one.handle(Input::Connected { peer: other.key, opens: true })?;
    other.handle(Input::Connected { peer: one.key, opens: false })?;
    loop {
        let messages = std::mem::take(&mut one.outbox);
        let started = cpu_time();
        for bytes in messages {
            other.handle(Input::Message { from: one.key, bytes })?;
        }
        let rows = other.replica.store().rows();
        for found in store::changes(rows, &letter(), at) {
            let (position, local, tip) = found?;
            at = position;
            let entry = store::entry(rows, local, tip)?.context("a stored entry is missing")?;
            for (_, op) in entry.payload().ops() {
                let (_, chunk) = read_op(op).context("operation is not a change")?;
                document.receive(Time::ZERO, chunk, &writer, |_| true)?;
            }
        }
        spent += cpu_time().saturating_sub(started);
        let messages = std::mem::take(&mut other.outbox);
        if messages.is_empty() && one.outbox.is_empty() {
            break;
        }
        for bytes in messages {
            one.handle(Input::Message { from: other.key, bytes })?;
        }
    }
    let started = cpu_time();
    document.settle();
    let found = text(&document.view().context("document unreadable")?)?;
    spent += cpu_time().saturating_sub(started);
    let bytes = memory()?.resident as f64;
    Ok(Sample { seconds: spent.as_secs_f64(), bytes, is_right: found == history.end })
}

fn apply_automerge(history: &History) -> anyhow::Result<Sample> {
    let all = changes(history, ActorId([7; 16]))?;
    let mut document = automerge()?;
    let started = cpu_time();
    for some in all.chunks(OPS) {
        let decoded = some.iter().map(|bytes| automerge::Change::try_from(&bytes[..]));
        document.apply_changes(decoded.collect::<Result<Vec<_>, _>>()?)?;
    }
    let found = text_of(&document)?;
    let spent = cpu_time().saturating_sub(started);
    let bytes = memory()?.resident as f64;
    Ok(Sample { seconds: spent.as_secs_f64(), bytes, is_right: found == history.end })
}

/// Returns an Automerge document initialized with the same template.
fn automerge() -> anyhow::Result<Automerge> {
    let (mut document, template) = (Automerge::new(), Template::text());
    let (_, chunk) = template.change().context("the template has no change")?;
    document.apply_changes([automerge::Change::try_from(chunk)?])?;
    Ok(document)
}

fn type_all(history: &History) -> anyhow::Result<Sample> {
    let before = memory()?.resident;
    let (started, time) = (cpu_time(), now());
    let mut document = Document::new(Config::new(settings(ActorId([7; 16]))));
    let template = Template::text();
    let (_, chunk) = template.change().context("the template has no change")?;
    document.receive(Time::ZERO, chunk, &template::ACTOR, |_| true)?;
    document.settle();
    let wall = Wall::from_millis(1_800_000_000_000);
    for edit in &history.edits {
        let micros = u64::try_from(time.elapsed().as_micros()).unwrap_or(u64::MAX);
        let now = Time::from_micros(micros);
        if document.poll_timeout().is_some_and(|due| due <= now) {
            document.on_timeout(now);
        }
        let done = document.edit(now, wall, |document| splice(document, edit));
        done.context("the document is not loaded")??;
        while document.poll_output().is_some() {}
    }
    document.flush();
    while document.poll_output().is_some() {}
    let found = text(&document.view().context("document unreadable")?)?;
    let spent = cpu_time().saturating_sub(started);
    let bytes = memory()?.resident.saturating_sub(before) as f64;
    Ok(Sample { seconds: spent.as_secs_f64(), bytes, is_right: found == history.end })
}

/// Returns an Automerge document with one change for each edit.
pub(crate) fn typed_automerge(history: &History) -> anyhow::Result<Automerge> {
    let mut document = automerge()?;
    let (_, id) = document.get(automerge::ROOT, TEXT)?.context("the document has no text")?;
    for (at, delete, insert) in &history.edits {
        let mut tx = document.transaction();
        tx.splice_text(&id, *at, delete.cast_signed(), insert)?;
        tx.commit();
    }
    Ok(document)
}

fn type_automerge(history: &History) -> anyhow::Result<Sample> {
    let before = memory()?.resident;
    let started = cpu_time();
    let document = typed_automerge(history)?;
    let found = text_of(&document)?;
    let spent = cpu_time().saturating_sub(started);
    let bytes = memory()?.resident.saturating_sub(before) as f64;
    Ok(Sample { seconds: spent.as_secs_f64(), bytes, is_right: found == history.end })
}

fn file(folder: &Path) -> PathBuf {
    folder.join("document")
}

fn write(history: &History, folder: &Path) -> anyhow::Result<Sample> {
    let mut body = body(ActorId([7; 16]))?;
    for edit in &history.edits {
        body.edit(|document| splice(document, edit))?;
        body.commit(0)?;
    }
    let is_right = text(&body.view()?)? == history.end;
    std::fs::write(file(folder), body.save()?)?;
    Ok(Sample { seconds: 0.0, bytes: 0.0, is_right })
}

fn open(history: &History, subject: Subject, folder: &Path) -> anyhow::Result<Sample> {
    let before = memory()?.resident;
    let started = now();
    let bytes = std::fs::read(file(folder))?;
    let found = if subject == Subject::OpenAutomerge {
        text_of(&Automerge::load(&bytes)?)?
    } else {
        let mut document = Document::asleep(Config::new(settings(ActorId([8; 16]))));
        document.wake(&bytes)?;
        if subject == Subject::Ready {
            document.make_ready();
        }
        text(&document.view().context("document unreadable")?)?
    };
    let seconds = started.elapsed().as_secs_f64();
    let bytes = memory()?.peak.saturating_sub(before) as f64;
    Ok(Sample { seconds, bytes, is_right: found == history.end })
}

async fn many(count: usize) -> anyhow::Result<Sample> {
    let folder = tempfile::tempdir_in(".")?;
    let node = |name: &str| {
        Node::builder(Preset::Local).mesh("bench").data(folder.path().join(name)).spawn()
    };
    let (one, other) = (node("one").await?, node("other").await?);
    let (here, there) = (Spaces::open(&one).await?, Spaces::open(&other).await?);
    let space = here.create("many").await?;
    let all = stream::iter(0..count).map(|number| {
        let document = space.document_from(&format!("document {number}"), &Template::text());
        async move {
            let line = (0, 0, format!("This is document {number}."));
            document.commit(move |edit| splice(edit, &line)).await
        }
    });
    all.buffer_unordered(WRITERS).try_collect::<Vec<()>>().await?;
    let ticket = space.ticket().await?;

    let started = now();
    let joined = there.join(&ticket.to_string()).await?;
    let digest = space.status().await?.digest;
    while joined.status().await?.digest != digest {
        ensure!(started.elapsed() < TIMEOUT, "document sync timed out after {TIMEOUT:?}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let seconds = started.elapsed().as_secs_f64();
    let mut is_right = true;
    for number in (0..count).step_by((count / 50).max(1)) {
        let document = joined.document_from(&format!("document {number}"), &Template::text());
        let found = document.view(text).await??;
        is_right &= found == format!("This is document {number}.");
    }
    let bytes = memory()?.resident as f64;
    drop((here, there, space, joined));
    futures::join!(one.shutdown(), other.shutdown());
    Ok(Sample { seconds, bytes, is_right })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: measures by /proc")]
    async fn what_is_measured_ends_with_the_right_text() {
        use Subject::{Apply, ApplyAutomerge, Type, TypeAutomerge};
        for subject in [Apply, ApplyAutomerge, Type, TypeAutomerge] {
            let trial = Trial { subject, count: 300, trace: None, folder: None, seed: 1 };
            let sample = run(&trial).await.unwrap();
            assert!(sample.is_right, "{subject:?}");
        }
    }
}
