//! The bare loop of stores, streams and groups: only what a replicated, durable write can't avoid.
//!
//! A client sends its writes to a leader, all at once. The leader encrypts them for each follower.
//! Every member appends them to a file and syncs it, and the leader answers when all have. Each
//! member is one thread with blocking sockets. There is no protocol, and the client is always at
//! the leader.
//!
//! A loop *with rows* also does what the storage engine must do for a store's put, on every member:
//! it looks a key up, and writes that key's row and a row of the history.

use std::{
    fs::File,
    io::{ErrorKind, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    path::Path,
    thread,
    time::Duration,
};

use aether_store::{Batch, Durability, Keyspace, Options, Store};
use anyhow::{Context as _, anyhow};
use peer_sample::{Latencies, cpu_time, now};
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use ring::aead::Aad;

use super::{
    blob::bare::{TAG, key, nonce},
    runs::{self, Figure},
};

pub(super) const SUBJECT: &str = "bare loop";
pub(super) const RATE: Figure<Sample> = ("rate", "writes/s", |sample| sample.rate);
pub(super) const MEDIAN: Figure<Sample> = ("median", "ms, median", |sample| sample.median_ms);

/// The parameters of one run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trial {
    pub(super) members: usize,
    /// The size of a write, in bytes.
    pub(super) size: usize,
    /// The writes in each round.
    pub(super) in_flight: usize,
    /// The number of distinct keys, if the loop has rows.
    pub(super) keys: Option<u32>,
    pub(super) length: Duration,
}

#[derive(Debug)]
pub(super) struct Sample {
    rate: f64,
    median_ms: f64,
    /// The CPU time of all members and the client for each write, in microseconds.
    pub(super) cpu_micros: f64,
}

/// A member's disk.
struct Disk {
    trial: Trial,
    log: File,
    rows: Option<(Store, Keyspace, u32)>,
    revision: u64,
}

impl Disk {
    fn create(trial: Trial, path: &Path) -> anyhow::Result<Self> {
        let log = File::create_new(path.with_extension("log"))?;
        // A sync costs more if the file has grown.
        log.set_len(1 << 36)?;
        let open = |keys| {
            let store = Store::open(path, Options::default())?;
            let keyspace = store.keyspace("rows")?;
            anyhow::Ok((store, keyspace, keys))
        };
        Ok(Self { trial, log, rows: trial.keys.map(open).transpose()?, revision: 0 })
    }

    fn append(&mut self, writes: &[u8]) -> anyhow::Result<()> {
        self.log.write_all(writes)?;
        Ok(self.log.sync_data()?)
    }

    fn apply(&mut self, writes: &[u8]) -> anyhow::Result<()> {
        let Some((store, keyspace, keys)) = &self.rows else { return Ok(()) };
        let mut batch = Batch::new();
        for value in writes.chunks(self.trial.size) {
            let number = u32::from_be_bytes(*value.first_chunk().context("a write is too short")?);
            // The keys are as long as a store's, which matters to the engine.
            let key = format!("k{:023}", number % keys);
            self.revision += 1;
            let revision = format!("h{:025}", self.revision);
            keyspace.get(key.as_bytes())?;
            batch.put(keyspace, key, revision.as_bytes()).put(keyspace, revision, value);
        }
        Ok(store.commit(batch, Durability::Buffered).wait()?)
    }
}

fn sockets() -> anyhow::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let dialed = TcpStream::connect(listener.local_addr()?)?;
    let (accepted, _) = listener.accept()?;
    dialed.set_nodelay(true)?;
    accepted.set_nodelay(true)?;
    Ok((dialed, accepted))
}

/// Fills the buffer. Returns false if the other side has closed the connection.
fn receive(socket: &mut TcpStream, buffer: &mut [u8]) -> anyhow::Result<bool> {
    match socket.read_exact(buffer) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(false),
        read => Ok(read.map(|()| true)?),
    }
}

impl Trial {
    const fn round_bytes(&self) -> usize {
        self.size * self.in_flight
    }

    /// Runs the trial in this process. Blocks.
    fn sample(self, seed: u64) -> anyhow::Result<Sample> {
        let folder = tempfile::tempdir_in(".")?;
        let disk = |number: usize| Disk::create(self, &folder.path().join(number.to_string()));
        thread::scope(|scope| {
            let mut threads = Vec::new();
            let mut followers = Vec::new();
            for number in 1..self.members {
                let (to_follower, to_leader) = sockets()?;
                let disk = disk(number)?;
                followers.push(to_follower);
                threads.push(scope.spawn(move || self.follow(to_leader, disk)));
            }
            let (to_leader, to_client) = sockets()?;
            let disk = disk(0)?;
            threads.push(scope.spawn(move || self.lead(to_client, followers, disk)));
            let sample = self.submit(to_leader, seed);
            for thread in threads {
                thread.join().map_err(|_| anyhow!("a member panicked"))??;
            }
            sample
        })
    }

    fn submit(self, mut leader: TcpStream, seed: u64) -> anyhow::Result<Sample> {
        let mut draw = ChaCha8Rng::seed_from_u64(seed);
        let mut writes = vec![0; self.round_bytes()];
        let mut latencies = Latencies::new()?;
        let cpu = cpu_time();
        let started = now();
        while started.elapsed() < self.length {
            draw.fill_bytes(&mut writes);
            let sent = now();
            leader.write_all(&writes)?;
            leader.read_exact(&mut [0])?;
            latencies.record(sent.elapsed())?;
        }
        let count = latencies.count() as f64 * self.in_flight as f64;
        Ok(Sample {
            rate: count / started.elapsed().as_secs_f64(),
            median_ms: latencies.millis(0.5),
            cpu_micros: cpu_time().saturating_sub(cpu).as_secs_f64() * 1e6 / count,
        })
    }

    fn lead(
        self,
        mut client: TcpStream,
        mut followers: Vec<TcpStream>,
        mut disk: Disk,
    ) -> anyhow::Result<()> {
        let key = key()?;
        let mut writes = vec![0; self.round_bytes()];
        let mut sealed = Vec::new();
        while receive(&mut client, &mut writes)? {
            for follower in &mut followers {
                sealed.clone_from(&writes);
                key.seal_in_place_append_tag(nonce(0), Aad::empty(), &mut sealed)
                    .context("failed to encrypt")?;
                follower.write_all(&sealed)?;
            }
            disk.append(&writes)?;
            followers.iter_mut().try_for_each(|follower| follower.read_exact(&mut [0]))?;
            client.write_all(&[1])?;
            disk.apply(&writes)?;
        }
        Ok(())
    }

    fn follow(self, mut leader: TcpStream, mut disk: Disk) -> anyhow::Result<()> {
        let key = key()?;
        let mut sealed = vec![0; self.round_bytes() + TAG];
        while receive(&mut leader, &mut sealed)? {
            let writes = key.open_in_place(nonce(0), Aad::empty(), &mut sealed);
            let writes = writes.context("failed to decrypt")?;
            disk.append(writes)?;
            leader.write_all(&[1])?;
            disk.apply(writes)?;
        }
        Ok(())
    }
}

impl runs::Trial for Trial {
    type Sample = Sample;

    async fn run(&self, seed: u64) -> anyhow::Result<Sample> {
        let trial = *self;
        tokio::task::spawn_blocking(move || trial.sample(seed)).await?
    }
}

impl runs::Sample for Sample {
    const TROUBLE: &str = "did nothing";

    fn is_clean(&self) -> bool {
        self.rate > 0.0
    }

    fn summary(&self) -> String {
        let Self { rate, median_ms, cpu_micros } = self;
        format!("{rate:.0} writes/s, a round in {median_ms:.2} ms, {cpu_micros:.1} CPU µs each")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_has_logged_and_applied_what_the_leader_acknowledged() {
        let folder = tempfile::tempdir().unwrap();
        let trial =
            Trial { members: 2, size: 4, in_flight: 2, keys: Some(9), length: Duration::MAX };
        let disk = |name: &str| Disk::create(trial, &folder.path().join(name)).unwrap();
        let (to_follower, to_leader) = sockets().unwrap();
        let (mut client, to_client) = sockets().unwrap();
        let writes = [0, 0, 0, 1, 0, 0, 0, 2];
        thread::scope(|scope| {
            scope.spawn(|| trial.follow(to_leader, disk("follower")).unwrap());
            scope.spawn(|| trial.lead(to_client, vec![to_follower], disk("leader")).unwrap());
            client.write_all(&writes).unwrap();
            client.read_exact(&mut [0]).unwrap();
            let mut logged = [0; 8];
            let mut log = File::open(folder.path().join("follower.log")).unwrap();
            log.read_exact(&mut logged).unwrap();
            drop(client);
            assert_eq!(logged, writes);
        });
        let store = Store::open(folder.path().join("follower"), Options::default()).unwrap();
        assert_eq!(store.keyspace("rows").unwrap().prefix(b"").count(), 4);
    }
}
