//! Simulated workers around the real planner. A blob's content is a note of where it came from.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aether_core::{BlobId, SecretKey};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use crate::{
    fold::Fold,
    ids::{Blob, JobId, NodeId, decode, encode},
    job::{Draft, Input, Job},
    program::{Map, Program, Reduce, TaskError},
    proto::{AttemptId, Entry, Outcome, Output, Presence, Record, Source, State, Submission, Work},
    status::{JobState, JobStatus, Phase},
};

const TICK_MILLIS: u64 = 250;
const LEASE_TICKS: u64 = 4;
const SPLITS_OF_A_SHARER: u32 = 2;

pub(super) fn node(index: usize) -> NodeId {
    SecretKey::from_bytes([index as u8; 32]).public().into()
}

fn blob(content: &impl std::fmt::Debug) -> Blob {
    Blob::new(BlobId::of(format!("{content:?}").as_bytes()), 1)
}

fn job(input: Input) -> Job {
    let mut job = Job::new(Program::new(Map::Words, Some(Reduce::Fold(vec![Fold::Count]))), input);
    job.wait = Duration::from_secs(30);
    job
}

pub(super) fn staged(splits: u32) -> Job {
    job(Input::Staged((0..splits).map(|split| blob(&split)).collect()))
}

pub(super) fn shared() -> Job {
    job(Input::Shared("logs".into()))
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Fault {
    /// The node is unreachable, but keeps its attempts.
    Cut,
    Killed,
    Hangs,
    /// Other jobs use all slots.
    Busy,
    Fails,
    DiskFull,
    Lies,
}

#[derive(Clone, Debug, PartialEq)]
enum Content {
    Map { split: Blob, nonce: u64 },
    Reduce { partition: u32, maps: Vec<Blob> },
    Collection(Vec<Blob>),
    Lie,
}

#[derive(Default)]
struct Machine {
    fault: Option<Fault>,
    heard: u64,
    disk: BTreeSet<Blob>,
    /// The work of each attempt, until it has an outcome.
    attempts: BTreeMap<AttemptId, Result<Outcome, Work>>,
}

impl Machine {
    fn is_up(&self) -> bool {
        !matches!(self.fault, Some(Fault::Cut | Fault::Killed))
    }
}

pub(super) struct World {
    seed: u64,
    pub(super) rng: ChaCha8Rng,
    pub(super) are_maps_random: bool,
    pub(super) maps_run: u32,
    /// The nodes whose wrong outputs have reached the journal.
    pub(super) reported_lies: BTreeSet<NodeId>,
    ticks: u64,
    submission: Submission,
    journal: Vec<Vec<u8>>,
    state: State,
    ended: Option<JobStatus>,
    machines: BTreeMap<NodeId, Machine>,
    contents: BTreeMap<Blob, Content>,
}

impl World {
    /// Node 0 is the asker.
    pub(super) fn new(seed: u64, nodes: usize, job: Job) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut machines: BTreeMap<_, _> =
            (0..nodes).map(|n| (node(n), Machine::default())).collect();
        machines.get_mut(&node(0)).unwrap().disk.extend(job.staged());
        let sharers = machines.keys().copied().filter(|_| job.input.share().is_some()).collect();
        let nodes = machines.keys().map(|node| (*node, Presence::Works(2))).collect();
        let draft = Draft::new(JobId(rng.random()), BTreeSet::new());
        let signed = job.sign_at(0, &draft, &SecretKey::from_bytes([99; 32]));
        let submission = Submission { signed, time: 0, asker: node(0), sharers, nodes };
        Self {
            seed,
            rng,
            are_maps_random: false,
            maps_run: 0,
            reported_lies: BTreeSet::new(),
            ticks: 0,
            state: State::new(submission.clone()).unwrap(),
            submission,
            journal: Vec::new(),
            ended: None,
            machines,
            contents: BTreeMap::new(),
        }
    }

    fn machine(&mut self, node: NodeId) -> &mut Machine {
        self.machines.get_mut(&node).unwrap()
    }

    pub(super) fn inflict(&mut self, victim: usize, fault: Fault) {
        let machine = self.machine(node(victim));
        machine.fault = Some(fault);
        if fault == Fault::Killed {
            machine.attempts.values_mut().for_each(|attempt| *attempt = Ok(Outcome::Interrupted));
        }
    }

    pub(super) fn heal(&mut self, victim: usize) {
        self.machine(node(victim)).fault = None;
    }

    pub(super) fn lose_outputs(&mut self, victim: usize) {
        let staged: BTreeSet<Blob> = self.state.terms.job.staged().collect();
        self.machine(node(victim)).disk.retain(|blob| staged.contains(blob));
    }

    pub(super) fn replace_coordinator(&mut self, successor: usize) {
        let mut state = State::new(self.submission.clone()).unwrap();
        for record in &self.journal {
            let Ok(Record::Step { time, entries }) = decode("step", record) else { panic!() };
            entries.into_iter().for_each(|entry| state.apply(time, entry));
        }
        if self.ended.is_none() {
            assert_eq!(state.status(), self.state.status());
            self.state = state;
            let token = self.state.token() + 1;
            self.step(vec![Entry::Leads { node: node(successor), token }]);
        }
    }

    fn step(&mut self, observed: Vec<Entry>) {
        let time = self.ticks * TICK_MILLIS;
        match self.state.step(time, observed) {
            Ok(entries) => self.journal.push(encode(&Record::Step { time, entries })),
            Err(end) => self.ended = Some(self.state.ended(time, end).status),
        }
    }

    pub(super) fn status(&self) -> JobStatus {
        self.ended.clone().unwrap_or_else(|| self.state.status())
    }

    pub(super) fn run_for(&mut self, ticks: u64) {
        for _ in 0..ticks {
            if self.ended.is_some() {
                return;
            }
            self.ticks += 1;
            assert!(self.ticks < 1000, "the job hangs: {:#?}", self.status());
            let nodes = Vec::from_iter(self.machines.keys().copied());
            let observed: Vec<Entry> =
                nodes.into_iter().flat_map(|node| self.visit(node)).collect();
            self.note_lies(&observed);
            self.step(observed);
        }
    }

    fn note_lies(&mut self, observed: &[Entry]) {
        if !self.state.job().is_verified() {
            return;
        }
        let mut state = self.state.clone();
        for entry in observed {
            if let Entry::Reported { attempt, outcome: Outcome::Done { output, .. }, .. } = entry
                && output.blob == blob(&Content::Lie)
            {
                self.reported_lies.extend(state.attempts.get(attempt).map(|attempt| attempt.node));
            }
            state.apply(0, entry.clone());
        }
    }

    pub(super) fn run_through(&mut self, phase: Phase) {
        while self.status().phases.iter().any(|one| one.phase == phase && one.done < one.total) {
            assert!(self.ended.is_none(), "{:#?}", self.ended);
            self.run_for(1);
        }
    }

    /// Does what a link and its worker do in one tick.
    fn visit(&mut self, node: NodeId) -> Vec<Entry> {
        let now = self.ticks;
        let machine = self.machine(node);
        if !machine.is_up() {
            let is_late = now >= machine.heard + LEASE_TICKS;
            return Vec::from_iter(is_late.then_some(Entry::Seen(node, Presence::Absent)));
        }
        machine.heard = now;
        let mut earlier = std::mem::take(&mut machine.attempts);
        let mut observed = vec![Entry::Seen(node, Presence::Works(2))];
        for (attempt, _) in Vec::from_iter(self.state.attempts().filter(|(_, at)| *at == node)) {
            let next = match earlier.remove(&attempt) {
                None => Err(self.state.order(attempt).work),
                Some(Err(work)) if self.rng.random_bool(0.5) => self.work(node, &work).ok_or(work),
                Some(unchanged) => unchanged,
            };
            observed.push(Entry::Queued(attempt, self.machines[&node].fault == Some(Fault::Busy)));
            if let Ok(outcome) = next.clone() {
                let draw = self.rng.random_range(0..100);
                observed.push(Entry::Reported { attempt, outcome, draw });
            }
            self.machine(node).attempts.insert(attempt, next);
        }
        observed
    }

    /// Fails with the attempt's outcome, or with `None` while the fetch would still be waiting.
    fn fetch(&self, Source { blob, holders }: &Source) -> Result<Blob, Option<Outcome>> {
        let up = || holders.iter().map(|node| &self.machines[node]).filter(|one| one.is_up());
        if up().any(|machine| machine.disk.contains(blob)) {
            Ok(*blob)
        } else if holders.iter().all(|node| !self.state.is_present(node)) {
            Err(Some(Outcome::Unreachable(Vec::new())))
        } else {
            Err(up().next().map(|_| Outcome::Unreachable(holders.clone())))
        }
    }

    fn work(&mut self, node: NodeId, work: &Work) -> Option<Outcome> {
        let done = |output| Some(Outcome::Done { output, stderr: String::new() });
        if self.machines[&node].fault == Some(Fault::DiskFull) {
            return Some(Outcome::Failed(TaskError::new("the disk is full")));
        }
        let sources = match work {
            Work::Copy(one) | Work::MapStaged(one) => std::slice::from_ref(one),
            Work::Reduce { maps: many, .. } | Work::Commit(many) => many,
            Work::Split | Work::MapShared { .. } => &[],
        };
        let inputs: Vec<Blob> = match sources.iter().map(|source| self.fetch(source)).collect() {
            Ok(inputs) => inputs,
            Err(outcome) => return outcome,
        };
        if !matches!(work, Work::Reduce { .. }) {
            self.machine(node).disk.extend(&inputs);
        }
        let nonce = if self.are_maps_random { self.rng.random() } else { 0 };
        let content = match (work, self.machines[&node].fault) {
            (Work::Copy(source), _) => return done(source.blob.into()),
            (Work::Split, _) => {
                return done(Output { splits: Some(SPLITS_OF_A_SHARER), ..blob(&node).into() });
            }
            (_, Some(Fault::Lies)) => Content::Lie,
            (Work::Commit(_), _) => Content::Collection(inputs),
            (_, Some(Fault::Hangs | Fault::Busy)) => return None,
            (_, Some(Fault::Fails)) => return Some(Outcome::Failed(TaskError::new("exit 2"))),
            (Work::MapStaged(input), _) => Content::Map { split: input.blob, nonce },
            (Work::MapShared { index, .. }, _) => {
                Content::Map { split: blob(&(node, index)), nonce }
            }
            (&Work::Reduce { partition, .. }, _) => Content::Reduce { partition, maps: inputs },
        };
        self.maps_run += u32::from(matches!(content, Content::Map { .. }));
        let output = blob(&content);
        self.contents.insert(output, content);
        self.machine(node).disk.insert(output);
        done(output.into())
    }

    pub(super) fn finish(&mut self) -> JobStatus {
        self.run_for(u64::MAX);
        self.status()
    }

    /// Runs to the end, and checks that the result has each split exactly once, in order.
    pub(super) fn succeed(&mut self) -> JobStatus {
        let status = self.finish();
        assert_eq!(status.state, JobState::Succeeded, "{status:#?}");
        let result = status.result.as_ref().unwrap();
        let Content::Collection(parts) = &self.contents[&result.collection] else {
            panic!("a lie")
        };
        for holder in &result.holders {
            assert!(parts.iter().all(|part| self.machines[holder].disk.contains(part)));
        }
        let job = self.state.job();
        let mut outputs = parts;
        if job.program.reduce.is_some() {
            let Content::Reduce { maps, .. } = &self.contents[&parts[0]] else { panic!("a lie") };
            let reduce = |partition| blob(&Content::Reduce { partition, maps: maps.clone() });
            assert!(parts.iter().copied().eq((0..job.program.reducers).map(reduce)), "mixed maps");
            outputs = maps;
        }
        let splits = outputs.iter().map(|output| match self.contents[output] {
            Content::Map { split, .. } => split,
            _ => panic!("a lie"),
        });
        let sharers = status.sharers.iter().filter(|node| !status.left_out.contains_key(node));
        let shared =
            sharers.flat_map(|node| (0..SPLITS_OF_A_SHARER).map(move |n| blob(&(node, n))));
        assert!(splits.eq(job.staged().chain(shared)), "a split is lost, doubled or out of order");
        status
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("repeat: AETHER_SEED={} cargo test -p aether-jobs --lib proto", self.seed);
        }
    }
}
