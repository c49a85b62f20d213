//! Small runs of each subject, on each transport.

use aether_bench::{
    process::output,
    subjects::{Subject, Transport},
    works::{
        blob,
        gossip::trial::{Load, Sample, Trial},
        service, transfer,
    },
};
use serde::{Serialize, de::DeserializeOwned};

mod consensus;
mod floors;

const NODES: usize = 3;

/// Runs a trial in the program. Awaiting it here would compile its nodes and swarms once more.
async fn run<S: DeserializeOwned>(work: &str, trial: &impl Serialize) -> S {
    let trial = serde_json::to_string(trial).expect("a trial is plain data");
    let arguments = [work, "--trial", &trial].map(str::to_owned);
    let program = env!("CARGO_BIN_EXE_aether-bench");
    output(program.as_ref(), &arguments).await.expect("a small run ends well")
}

async fn sample(subject: Subject, transport: Transport, size: usize, load: Load) -> Sample {
    let trial = Trial { subject, transport, nodes: NODES, size, load, seed: 7 };
    let sample: Sample = run("gossip", &trial).await;
    // On a machine busy with other tests, receivers miss some messages at full throughput.
    let is_clean = match load {
        Load::Latency { .. } => sample.is_clean(),
        Load::Throughput { .. } => sample.duplicates == 0,
    };
    assert!(is_clean, "{trial:?}: {sample:?}");
    assert_eq!(sample.mesh_degree, 2.0, "all are in each other's mesh");
    assert_eq!(sample.payload_bytes, sample.deliveries * size as u64);
    // Node 0 sends each payload twice and forwarding adds more, but the ratio stays below four.
    let ratio = sample.sent_bytes as f64 / sample.payload_bytes as f64;
    assert!(ratio >= 1.0 && (size < 1024 || ratio < 4.0), "{trial:?}: {sample:?}");
    assert!(sample.cpu_seconds > 0.0 && sample.peak >= sample.resident, "{sample:?}");
    sample
}

async fn steady(subject: Subject, transport: Transport, express: bool) {
    let load = Load::Latency { messages: 20, rate: 100, express };
    let sample = sample(subject, transport, 64, load).await;
    assert_eq!(sample.deliveries, 20 * (NODES as u64 - 1));
    assert!(sample.p50 > 0.0 && sample.p99 >= sample.p50, "{sample:?}");
}

async fn flat_out(subject: Subject, transport: Transport, window: Option<usize>) {
    let load = Load::Throughput { seconds: 0.2, window };
    let sample = sample(subject, transport, 32 * 1024, load).await;
    assert!(sample.deliveries > 0 && sample.seconds > 0.0, "{sample:?}");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: measures by /proc")]
async fn aether_is_measured() {
    steady(Subject::Aether, Transport::Tcp, false).await;
    steady(Subject::Aether, Transport::Quic, true).await;
    flat_out(Subject::Aether, Transport::Tcp, None).await;
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: measures by /proc")]
async fn plain_gossipsub_is_measured() {
    steady(Subject::Plain, Transport::Tcp, false).await;
    steady(Subject::Plain, Transport::Quic, false).await;
    flat_out(Subject::Plain, Transport::Tcp, Some(8)).await;
}

async fn calls(subject: service::trial::Subject, transport: Transport) {
    let trial =
        service::trial::Trial { subject, transport, depth: 8, size: 64, seconds: 0.2, seed: 7 };
    let sample: service::trial::Sample = run("service", &trial).await;
    assert!(sample.is_clean(), "{trial:?}: {sample:?}");
    assert!(sample.p50 > 0.0 && sample.p99 >= sample.p50, "{sample:?}");
    assert!(sample.seconds > 0.1 && sample.cpu_seconds > 0.0 && sample.peak > 0, "{sample:?}");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: measures by /proc")]
async fn aether_services_are_measured() {
    calls(service::trial::Subject::Aether, Transport::Tcp).await;
    calls(service::trial::Subject::Aether, Transport::Quic).await;
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: measures by /proc")]
async fn request_response_is_measured() {
    for is_lazy in [false, true] {
        calls(service::trial::Subject::RequestResponse { is_lazy }, Transport::Tcp).await;
        calls(service::trial::Subject::RequestResponse { is_lazy }, Transport::Quic).await;
    }
}

async fn transfer(subject: blob::trial::Subject, transport: Transport, providers: u64) {
    let trial = blob::trial::Trial { subject, transport, providers, bytes: 3_000_000, seed: 7 };
    let sample: transfer::Sample = run("blob", &trial).await;
    assert!(sample.is_intact && sample.received >= sample.bytes, "{trial:?}: {sample:?}");
    assert!(sample.seconds > 0.0 && sample.cpu_seconds > 0.0 && sample.peak > 0, "{sample:?}");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: measures by /proc")]
async fn blobs_are_measured() {
    transfer(blob::trial::Subject::Aether, Transport::Tcp, 1).await;
    transfer(blob::trial::Subject::Aether, Transport::Quic, 2).await;
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: measures by /proc")]
async fn bare_streams_are_measured() {
    transfer(blob::trial::Subject::Stream, Transport::Tcp, 2).await;
    transfer(blob::trial::Subject::Stream, Transport::Quic, 1).await;
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: measures by /proc")]
fn a_smoke_run_needs_no_rows_and_fails_without_its_program() {
    let folder = tempfile::tempdir().unwrap();
    let smoke = |work| {
        let mut bench = std::process::Command::new(env!("CARGO_BIN_EXE_aether-bench"));
        bench.current_dir(&folder).args([work, "--smoke", "--aether", "absent"]).output().unwrap()
    };
    let passed = smoke("documents");
    assert!(passed.status.success(), "{passed:?}");
    let failed = smoke("dashboard");
    assert_eq!(failed.status.code(), Some(1), "{failed:?}");
    assert!(String::from_utf8_lossy(&failed.stderr).contains("absent: build it"), "{failed:?}");
}
