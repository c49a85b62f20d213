//! One attempt: fetches its input, computes in a slot, and stores its output.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, Read as _, Write},
    ops::Range,
    sync::{Arc, OnceLock},
};

use aether_mesh::{
    GetError,
    blobs::{Collection, Entry},
};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use crate::{
    config::Config,
    engine::{self, Engine, MapInput, ReadAt, Report, SourceFile, Split, Task},
    ids::{Blob, NodeId, decode, encode},
    job::Terms,
    metrics::{Counted, Metrics},
    program::TaskError,
    proto::{AttemptId, Order, Outcome, Output, Source, Work},
    shares::Selection,
    storage::{Hold, blocking},
};

const FETCHES_AT_ONCE: usize = 8;
/// A map's output of at most this size is fetched in one go, rather than its index first.
const SMALL_OUTPUT: u64 = 128 << 10;

/// What the attempts of all jobs share.
#[derive(Debug)]
pub(super) struct Machine {
    pub(super) config: Config,
    /// Slots go in the order of asking, so jobs take turns.
    pub(super) slots: Arc<Semaphore>,
    pub(super) metrics: Arc<Metrics>,
}

/// What the attempts of one job share.
#[derive(Debug)]
pub(super) struct Context {
    machine: Arc<Machine>,
    pub(super) terms: Terms,
    pub(super) absent: watch::Sender<BTreeSet<NodeId>>,
    /// The attempts that wait for a slot.
    pub(super) queued: watch::Sender<BTreeSet<AttemptId>>,
    hold: Hold,
    /// This node's list of splits, decoded.
    splits: OnceLock<(Blob, Vec<Split>)>,
}

fn failed(error: impl std::fmt::Display) -> Outcome {
    Outcome::Failed(TaskError::new(error))
}

impl Context {
    pub(super) fn new(machine: Arc<Machine>, terms: Terms, hold: Hold) -> Self {
        Self {
            machine,
            terms,
            hold,
            absent: watch::Sender::default(),
            queued: watch::Sender::default(),
            splits: OnceLock::new(),
        }
    }

    /// Runs an attempt. Dropping the future stops it, and its command.
    pub(super) async fn run(self: Arc<Self>, id: AttemptId, order: Order) -> Outcome {
        let phase = match order.work {
            Work::Copy(_) => "copy",
            Work::Split => "split",
            Work::MapStaged(_) | Work::MapShared { .. } => "map",
            Work::Reduce { .. } => "reduce",
            Work::Commit(_) => "commit",
        };
        let outcome = match self.fetch_input(&order).await {
            Ok(()) => self.compute_in_slot(id, order.work).await,
            Err(outcome) => outcome,
        };
        let label = if matches!(outcome, Outcome::Done { .. }) { "done" } else { "failed" };
        self.machine.metrics.attempts.get_or_create(&[("phase", phase), ("outcome", label)]).inc();
        outcome.bounded()
    }

    async fn fetch_input(&self, order: &Order) -> Result<(), Outcome> {
        let job = &self.terms.job;
        let mut wanted: Vec<(Source, Option<u32>)> = match &order.work {
            Work::MapStaged(input) if !job.input.staged().contains(&input.blob) => {
                return Err(failed("its input isn't part of the signed job"));
            }
            Work::Copy(source) | Work::MapStaged(source) => vec![(source.clone(), None)],
            Work::Split | Work::MapShared { .. } => Vec::new(),
            Work::Reduce { partition, maps } => {
                maps.iter().map(|map| (map.clone(), Some(*partition))).collect()
            }
            Work::Commit(parts) => parts.iter().map(|part| (part.clone(), None)).collect(),
        };
        if runs_program(&order.work) {
            let files = job.files.values().copied().zip(order.file_holders.clone());
            wanted.extend(files.map(|(blob, holders)| (Source { blob, holders }, None)));
        }
        let fetches = stream::iter(wanted).map(|(source, part)| self.fetch_part(source, part));
        fetches.buffer_unordered(FETCHES_AT_ONCE).try_collect().await
    }

    /// Fetches one partition of a map's output, or else a whole blob.
    async fn fetch_part(&self, source: Source, partition: Option<u32>) -> Result<(), Outcome> {
        let size = source.blob.size();
        let reducers = self.terms.job.program.reducers;
        let Some(partition) = partition.filter(|_| size > SMALL_OUTPUT && reducers > 1) else {
            return self.fetch(&source, None).await;
        };
        let index = engine::index_range(size, reducers);
        self.fetch(&source, Some(index.clone())).await?;
        let output = self.hold.ranges(source.blob);
        let mut bytes = vec![0; (index.end - index.start) as usize];
        let read = move || output.read_exact_at(&mut bytes, index.start).map(|()| bytes);
        let bytes = blocking(read).await.flatten().map_err(failed)?;
        let range = engine::partition_range(&bytes, size, partition).map_err(Outcome::Failed)?;
        self.fetch(&source, Some(range)).await
    }

    async fn fetch(&self, source: &Source, range: Option<Range<u64>>) -> Result<(), Outcome> {
        let mut absent = self.absent.subscribe();
        let is_gone =
            |absent: &BTreeSet<NodeId>| source.holders.iter().all(|node| absent.contains(node));
        let fetched = tokio::select! {
            fetched = self.hold.fetch(source, range) => fetched,
            _ = absent.wait_for(is_gone) => return Err(Outcome::Unreachable(Vec::new())),
        };
        fetched.map_err(|error| match error {
            GetError::NoProviders { .. } => Outcome::Unreachable(source.holders.clone()),
            GetError::Closed(_) => Outcome::Interrupted,
            error => failed(format!("failed to fetch its input: {error}")),
        })
    }

    async fn compute_in_slot(self: &Arc<Self>, id: AttemptId, work: Work) -> Outcome {
        let mut slot = None;
        if !matches!(work, Work::Copy(_) | Work::Commit(_)) {
            self.queued.send_if_modified(|queued| queued.insert(id));
            let Ok(permit) = Arc::clone(&self.machine.slots).acquire_owned().await else {
                return Outcome::Interrupted;
            };
            self.queued.send_if_modified(|queued| queued.remove(&id));
            slot = Some((permit, Counted::new(&self.machine.metrics.busy_slots)));
        }
        let cancel = CancellationToken::new();
        let _cancel_on_drop = cancel.clone().drop_guard();
        let context = Arc::clone(self);
        let compute = move || {
            let _slot = slot;
            context.compute(&work, &cancel).unwrap_or_else(Outcome::Failed)
        };
        blocking(compute).await.unwrap_or_else(failed)
    }
}

const fn runs_program(work: &Work) -> bool {
    matches!(work, Work::MapStaged(_) | Work::MapShared { .. } | Work::Reduce { .. })
}

/// The part that blocks.
impl Context {
    fn compute(&self, work: &Work, cancel: &CancellationToken) -> Result<Outcome, TaskError> {
        let done = |blob: Blob| Outcome::Done { output: blob.into(), stderr: String::new() };
        match work {
            Work::Copy(source) => Ok(done(source.blob)),
            Work::Split => self.list_splits(cancel),
            Work::MapStaged(input) => self.run_program(cancel, |engine, task, out| {
                let reader = self.hold.store().reader(&input.blob.id());
                engine.map(task, MapInput::Packed(&mut reader.map_err(TaskError::new)?), out)
            }),
            Work::MapShared { list, index } => self.run_program(cancel, |engine, task, out| {
                let selection = self.selection()?;
                let locate = |name: &str| selection.locate(name);
                let task = &Task { node: self.machine.config.name.as_deref(), ..*task };
                engine.map(task, MapInput::Files(self.split(*list, *index)?, &locate), out)
            }),
            Work::Reduce { partition, maps } => self.run_program(cancel, |engine, task, out| {
                let maps: Vec<_> = maps.iter().map(|map| self.hold.ranges(map.blob)).collect();
                let maps: Vec<_> = maps.iter().map(|map| map as &dyn ReadAt).collect();
                engine.reduce(task, *partition, &maps, out)
            }),
            Work::Commit(parts) => {
                let mut collection = Collection::new();
                for (index, Source { blob, .. }) in parts.iter().enumerate() {
                    let file = Entry { id: blob.id(), size: blob.size() };
                    collection.insert(format!("part-{index:05}"), file).map_err(TaskError::new)?;
                }
                self.add_bytes(&collection.encode().map_err(TaskError::new)?).map(done)
            }
        }
    }

    fn selection(&self) -> Result<Selection, TaskError> {
        Selection::new(&self.machine.config.shares, &self.terms.job.input)
    }

    fn add_bytes(&self, bytes: &[u8]) -> Result<Blob, TaskError> {
        Ok(self.hold.add(|out| out.write_all(bytes)).flatten().map_err(unwritable)?.0)
    }

    fn list_splits(&self, cancel: &CancellationToken) -> Result<Outcome, TaskError> {
        let files = self.selection()?.files()?;
        let splits = engine::split(&self.terms.job.program, &files, true, cancel)?;
        let mut output = Output::from(self.add_bytes(&encode(&splits))?);
        if files.is_empty() {
            return Ok(Outcome::Done { output, stderr: "no file matches on this node".into() });
        }
        output.splits = Some(splits.len().try_into().unwrap_or(u32::MAX));
        Ok(Outcome::Done { output, stderr: String::new() })
    }

    fn split(&self, list: Blob, index: u32) -> Result<&Split, TaskError> {
        let lost = || TaskError::permanent("this node lost its list of splits: run the job again");
        if self.splits.get().is_none() {
            let mut bytes = Vec::new();
            let mut reader = self.hold.store().reader(&list.id()).map_err(|_| lost())?;
            reader.read_to_end(&mut bytes).map_err(TaskError::new)?;
            let splits = decode("list of splits", &bytes).map_err(TaskError::permanent)?;
            self.splits.get_or_init(|| (list, splits));
        }
        let known = self.splits.get().filter(|(known, _)| *known == list);
        known.and_then(|(_, splits)| splits.get(index as usize)).ok_or_else(lost)
    }

    /// Runs a map or a reduce with the job's files, and stores its output.
    fn run_program(
        &self,
        cancel: &CancellationToken,
        run: impl FnOnce(&Engine, &Task<'_>, &mut dyn Write) -> Result<Report, TaskError>,
    ) -> Result<Outcome, TaskError> {
        let engine = &self.machine.config.engine;
        let folder = engine.scratch_folder()?;
        let mut files = Vec::new();
        for (name, blob) in &self.terms.job.files {
            let path = folder.path().join(name);
            let mut content = self.hold.store().reader(&blob.id()).map_err(TaskError::new)?;
            let file = File::create(&path);
            file.and_then(|mut file| io::copy(&mut content, &mut file)).map_err(unwritable)?;
            files.push(SourceFile::new(name.clone(), path));
        }
        let task = Task::new(&self.terms.job.program, &files, cancel);
        let (blob, report) = self.hold.add(|out| run(engine, &task, out)).map_err(unwritable)??;
        let findings = (report.findings != Default::default()).then(|| report.findings.into());
        let output = Output {
            findings,
            counters: report.counters,
            text_bytes: report.text_bytes,
            ..blob.into()
        };
        Ok(Outcome::Done { output, stderr: report.stderr })
    }
}

fn unwritable(error: io::Error) -> TaskError {
    TaskError::new(format!("failed to write to the worker's disk: {error}"))
}
