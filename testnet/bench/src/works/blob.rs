//! Blobs compared with a raw stream, iroh-blobs and plain TCP: speed, byte overhead, CPU time and
//! memory.
//!
//! A downloader fetches a file of random bytes from one provider, or from four that each have the
//! whole file. A run is valid if the file arrives intact.
//!
//! - **Aether**: nodes with on-disk stores and real sockets, all in one process. Measured from the
//!   call to `get` until the blob is complete, verified and synced in the downloader's store.
//! - **Stream**: the same nodes with one raw libp2p stream per provider. Each provider sends its
//!   share from a file; the downloader writes to a file and syncs it at the end. Nothing is
//!   verified beyond the transport.
//! - **Bare loop**: threads that only encrypt, hash, write and sync, over one TCP connection.
//! - **iroh-blobs** (QUIC, also synced at the end) and **TCP** (not encrypted, verified or synced)
//!   run as programs of `testnet/peers`, and are reported as skipped if those aren't built.

pub(crate) mod bare;
pub mod trial;

use trial::{Subject, Trial};

use super::{
    Effort,
    runs::{self, compare, interleave},
    transfer::{FIGURES, Sample},
};
use crate::{
    process::{fresh, output, peer},
    report::{Report, Row},
    subjects::Transport,
};

const WORK: &str = "blob";
const AETHER: &str = "aether";
const STREAM: &str = "stream";

const MIB: u64 = 1024 * 1024;

type Runs = runs::Runs<Trial>;

/// Runs all blob benchmarks, on both transports.
pub async fn measure(effort: Effort, report: &mut Report) {
    for transport in [Transport::Tcp, Transport::Quic] {
        for providers in [1, 4] {
            Bench { effort, transport, providers }.transfers(report).await;
        }
    }
}

#[derive(Clone, Copy)]
struct Bench {
    effort: Effort,
    transport: Transport,
    providers: u64,
}

impl Bench {
    async fn transfers(self, report: &mut Report) {
        // iroh-blobs only runs over QUIC, and the TCP baseline only over TCP.
        let other = match self.transport {
            Transport::Tcp => Subject::Tcp,
            Transport::Quic => Subject::IrohBlobs,
        };
        let is_built = peer(other.name()).is_some();
        let subjects = [Subject::Aether, Subject::Stream, other];
        let taken = if is_built { 3 } else { 2 };
        let mut all: Vec<Runs> =
            subjects.into_iter().take(taken).map(|subject| self.runs(subject)).collect();
        let has_bare = self.transport == Transport::Tcp && self.providers == 1;
        let mut bare = runs::Runs::new(WORK, bare::Trial::new(self.bytes(), 0));
        for _ in 0..self.effort.runs {
            interleave(1, &mut all, report).await;
            if has_bare {
                bare.run_once().await;
            }
        }
        let (aether, stream) = (&all[0], &all[1]);
        let conditions = format!(
            "{} MiB, one process, {}, synced, {AETHER} verified, {}",
            self.bytes() / MIB,
            self.transport.describe(),
            self.effort.describe(),
        );
        for figure in FIGURES {
            let metric = self.metric(figure.0, "");
            let base = stream.row(STREAM, &metric, &conditions, figure);
            compare(report, base, [aether.row(AETHER, &metric, &conditions, figure)]);
        }
        for figure in [FIGURES[0], FIGURES[2]].into_iter().filter(|_| has_bare) {
            let metric = self.metric(figure.0, "-beside-bare-loop");
            let base = bare.row("bare loop", &metric, &conditions, figure);
            compare(report, base, [aether.row(AETHER, &metric, &conditions, figure)]);
        }
        let name = other.name();
        let Some(beside) = all.get(2) else {
            report.omit(name, "it isn't built; testnet/peers/build.sh builds it");
            let metric = self.metric(FIGURES[0].0, &other.metric_suffix());
            let row = Row::new(WORK, name, &metric, FIGURES[0].1, None);
            return report.push(row.under("left out: it isn't built"));
        };
        let conditions = format!(
            "Aether as in {}; {name} in a process of its own, {}, {}",
            self.metric(FIGURES[0].0, ""),
            other.conditions(),
            self.effort.describe(),
        );
        for figure in FIGURES {
            let metric = self.metric(figure.0, &other.metric_suffix());
            let base = beside.row(name, &metric, &conditions, figure);
            compare(report, base, [aether.row(AETHER, &metric, &conditions, figure)]);
        }
    }

    fn bytes(self) -> u64 {
        if self.effort.quick { 64 * MIB } else { 256 * MIB }
    }

    fn metric(self, figure: &str, beside: &str) -> String {
        format!("{figure}-from-{}{beside}/{}", self.providers, self.transport.name())
    }

    fn runs(self, subject: Subject) -> Runs {
        let Self { transport, providers, .. } = self;
        Runs::new(WORK, Trial { subject, transport, providers, bytes: self.bytes(), seed: 0 })
    }
}

impl runs::Trial for Trial {
    type Sample = Sample;

    async fn run(&self, seed: u64) -> anyhow::Result<Sample> {
        let trial = Self { seed, ..self.clone() };
        if matches!(self.subject, Subject::Aether | Subject::Stream) {
            return fresh(WORK, &trial).await;
        }
        let name = self.subject.name();
        let program = peer(name).ok_or_else(|| anyhow::anyhow!("{name} isn't built"))?;
        output(&program, &trial.arguments()).await
    }

    fn is_peer(&self) -> bool {
        self.subject != Subject::Aether
    }
}
