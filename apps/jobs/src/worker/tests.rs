//! What a worker refuses, whatever a coordinator says.

use std::time::Duration;

use aether_core::SecretKey;
use aether_mesh::Preset;
use proptest::prelude::*;

use super::*;
use crate::{
    ids::{Blob, decode, encode},
    job::{Draft, Input, Job},
    program::{Map, Program},
    proto::{Order, Record, Source, Work},
};

const JOB: JobId = JobId([1; 6]);
const MAY_RUN_COMMANDS: u8 = 1;
const MAY_RUN_JOBS: u8 = 2;
const STRANGER: u8 = 3;
const COORDINATOR: u8 = 4;

fn key(who: u8) -> SecretKey {
    SecretKey::from_bytes([who; 32])
}

async fn worker() -> Worker {
    let node = Node::spawn(Preset::Local).await.unwrap();
    let mut config = Config::default();
    config.allowed.commands.insert(key(MAY_RUN_COMMANDS).public().into());
    config.allowed.jobs.insert(key(MAY_RUN_JOBS).public().into());
    let storage = Storage::open(&node.blobs());
    Worker::new(&node, config, Arc::new(storage))
}

fn signed_at(time: u64, who: u8) -> SignedJob {
    let job = Job::new(Program::new(Map::Command("cat".into()), None), Input::Staged(Vec::new()));
    job.sign_at(time, &Draft::new(JOB, [key(COORDINATOR).public().into()].into()), &key(who))
}

fn signed(who: u8) -> SignedJob {
    signed_at(Clock::wall_millis(), who)
}

fn assign(signed: impl Into<Option<SignedJob>>) -> Assign {
    Assign {
        job: JOB,
        signed: signed.into(),
        version: (2, 2),
        attempts: BTreeSet::new(),
        orders: Vec::new(),
        received: BTreeSet::new(),
        absent: BTreeSet::new(),
        wait: Duration::ZERO,
    }
}

async fn call(worker: &Worker, who: u8, assign: Assign) -> Result<Option<Progress>, String> {
    worker.answer(key(who).public().into(), assign).await.map_err(|error| error.to_string())
}

#[tokio::test]
async fn a_command_needs_a_valid_signature_of_a_key_that_may_run_commands() {
    let worker = worker().await;
    let mut changed = signed(MAY_RUN_COMMANDS).to_bytes();
    let at = changed.windows(4).position(|bytes| bytes == b"\x63cat").unwrap();
    changed[at + 2] = b'u';
    for (job, reason) in [
        (signed(STRANGER), "--allow-commands"),
        (signed(MAY_RUN_JOBS), "--allow-commands"),
        (SignedJob::from_bytes(&changed).unwrap(), "invalid signature"),
        (signed_at(0, MAY_RUN_COMMANDS), "expired"),
    ] {
        let refusal = call(&worker, COORDINATOR, assign(job)).await.unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }
    assert!(worker.assigned().is_empty());
}

#[tokio::test]
async fn only_the_latest_of_the_signed_coordinators_is_obeyed() {
    let worker = worker().await;
    let job = signed(MAY_RUN_COMMANDS);
    assert!(call(&worker, STRANGER, assign(job.clone())).await.is_err());
    assert!(call(&worker, COORDINATOR, assign(job.clone())).await.unwrap().is_some());
    assert!(call(&worker, STRANGER, assign(None)).await.is_err());
    assert!(call(&worker, COORDINATOR, Assign { version: (1, 9), ..assign(None) }).await.is_err());
    worker.end(JOB);
    assert!(call(&worker, COORDINATOR, assign(job)).await.unwrap_err().contains("has ended"));
}

#[tokio::test]
async fn a_map_reads_only_the_signed_input() {
    let blob = Blob::new(aether_core::BlobId::of(b"other"), 5);
    let work = Work::MapStaged(Source { blob, holders: Vec::new() });
    let mut assign = assign(signed(MAY_RUN_COMMANDS));
    assign.attempts.insert(AttemptId::default());
    assign.orders.push((AttemptId::default(), Order { work, file_holders: Vec::new() }));
    assign.wait = Duration::from_secs(60);
    let progress = call(&worker().await, COORDINATOR, assign).await.unwrap().unwrap();
    let [(_, Outcome::Failed(error))] = &progress.outcomes[..] else { panic!("{progress:?}") };
    assert!(error.message.contains("isn't part of the signed job"));
}

proptest! {
    #[test]
    fn a_damaged_message_never_yields_another_job(at: prop::sample::Index, byte: u8) {
        let job = signed_at(0, STRANGER);
        let mut bytes = encode(&assign(job.clone()));
        *at.get_mut(&mut bytes) = byte;
        let _ = (decode::<Record>("record", &bytes), decode::<Progress>("reply", &bytes));
        if let Ok(Assign { signed: Some(signed), .. }) = decode("request", &bytes) {
            prop_assert!(signed == job || signed.open().is_err());
        }
    }
}
