//! The bare loop: only what a durable, verified, encrypted download can't avoid.
//!
//! One thread reads a file, encrypts it with AES-GCM in place, and writes it to a TCP socket.
//! Another decrypts, hashes with BLAKE3 and writes, while a third syncs what is written.

use std::{
    fs::File,
    io::{Read as _, Write as _},
    net::{TcpListener, TcpStream},
    path::Path,
    sync::mpsc,
    thread,
};

use anyhow::{Context as _, anyhow};
use peer_sample::{BLOCK, cpu_time, now, random_file, warm};
use ring::aead::{AES_128_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};

use crate::{
    process::{fresh, memory},
    works::{runs, transfer::Sample},
};

pub(in crate::works) const TAG: usize = 16;
/// The blocks written between syncs: 16 MiB, as in a blob store.
const SYNC_EVERY: u64 = 64;

/// The parameters of one run, passed to a fresh process of this program.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Trial {
    /// The size of the file, in blocks.
    blocks: u64,
    seed: u64,
}

impl Trial {
    pub(in crate::works) const fn new(bytes: u64, seed: u64) -> Self {
        Self { blocks: bytes / BLOCK as u64, seed }
    }

    /// Runs the trial in this process. Blocks.
    pub(crate) fn sample(&self) -> anyhow::Result<Sample> {
        let bytes = self.blocks * BLOCK as u64;
        let folder = tempfile::tempdir()?;
        let source = folder.path().join("source");
        random_file(&source, bytes, self.seed)?;
        let expected = blake3::Hasher::new().update_reader(File::open(&source)?)?.finalize();
        let copy = File::create_new(folder.path().join("copy"))?;
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let receiver = TcpStream::connect(listener.local_addr()?)?;
        let (sender, _) = listener.accept()?;
        warm(folder.path(), bytes)?;

        let started = now();
        let cpu = cpu_time();
        let hash = thread::scope(|scope| {
            let sending = scope.spawn(|| self.send(&source, sender));
            let hash = self.receive(receiver, &copy)?;
            sending.join().map_err(|_| anyhow!("the sender panicked"))?.map(|()| hash)
        })?;
        Ok(Sample {
            bytes,
            received: bytes,
            is_intact: hash == expected,
            seconds: started.elapsed().as_secs_f64(),
            cpu_seconds: cpu_time().saturating_sub(cpu).as_secs_f64(),
            peak: memory()?.peak,
        })
    }

    fn send(&self, source: &Path, mut socket: TcpStream) -> anyhow::Result<()> {
        let key = key()?;
        let mut file = File::open(source)?;
        let mut block = vec![0; BLOCK + TAG];
        socket.set_nodelay(true)?;
        for number in 0..self.blocks {
            let (content, tag) = block.split_at_mut(BLOCK);
            file.read_exact(content)?;
            let sealed = key.seal_in_place_separate_tag(nonce(number), Aad::empty(), content);
            tag.copy_from_slice(sealed.context("failed to encrypt a block")?.as_ref());
            socket.write_all(&block)?;
        }
        Ok(())
    }

    fn receive(&self, mut socket: TcpStream, mut copy: &File) -> anyhow::Result<blake3::Hash> {
        let key = key()?;
        let mut hasher = blake3::Hasher::new();
        let mut block = vec![0; BLOCK + TAG];
        thread::scope(|scope| {
            let (sync, syncs) = mpsc::sync_channel(1);
            let syncing = scope.spawn(move || syncs.iter().try_for_each(|()| copy.sync_data()));
            for number in 0..self.blocks {
                socket.read_exact(&mut block)?;
                let content = key.open_in_place(nonce(number), Aad::empty(), &mut block);
                let content = content.context("failed to decrypt a block")?;
                hasher.update(content);
                copy.write_all(content)?;
                if (number + 1).is_multiple_of(SYNC_EVERY) {
                    // A sync that is already waiting covers these blocks too.
                    let _ = sync.try_send(());
                }
            }
            drop(sync);
            syncing.join().map_err(|_| anyhow!("the syncing thread panicked"))??;
            copy.sync_all()?;
            Ok(hasher.finalize())
        })
    }
}

impl runs::Trial for Trial {
    type Sample = Sample;

    async fn run(&self, seed: u64) -> anyhow::Result<Sample> {
        fresh(super::WORK, &Self { seed, ..*self }).await
    }
}

/// Returns a fixed key: the loop measures encryption, and protects nothing.
pub(in crate::works) fn key() -> anyhow::Result<LessSafeKey> {
    Ok(LessSafeKey::new(UnboundKey::new(&AES_128_GCM, &[7; 16]).context("invalid key")?))
}

pub(in crate::works) fn nonce(number: u64) -> Nonce {
    let mut bytes = [0; 12];
    bytes[4..].copy_from_slice(&number.to_be_bytes());
    Nonce::assume_unique_for_key(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: measures by /proc")]
    fn the_file_arrives_intact() {
        let sample = Trial::new(3 * BLOCK as u64, 1).sample().unwrap();
        assert!(sample.is_intact);
        assert_eq!(sample.bytes, 3 * BLOCK as u64);
    }
}
