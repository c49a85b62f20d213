//! The input files, and the comparison of results.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    fs::{self, File},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io::{self, BufRead as _, BufReader, Write as _},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use crate::process::configured;
use tempfile::TempDir;

const TEXT_SCRIPT: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../apps/jobs/tests/judges/text.sh");

/// A set of input files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Set {
    Text,
    Flights,
    Skewed,
    SkewedTenth,
}

/// A summary of lines that have a key and numbers, which doesn't depend on their order.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Digest {
    lines: u64,
    sum: u64,
}

impl Digest {
    fn add(&mut self, key: &[u8], numbers: &[u64]) {
        let mut hasher = DefaultHasher::new();
        (key, numbers).hash(&mut hasher);
        self.sum = self.sum.wrapping_add(hasher.finish());
        self.lines += 1;
    }
}

/// The sets that have been written, and their right results.
pub(super) struct Data {
    pub(super) folder: TempDir,
    files: usize,
    /// The size of a generated file.
    file_bytes: usize,
    expected: RefCell<BTreeMap<Set, Digest>>,
}

/// Lists the files of a folder whose names start with `part`, in order.
pub(super) fn parts(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut entries = fs::read_dir(folder)?.collect::<io::Result<Vec<_>>>()?;
    entries.retain(|entry| entry.file_name().to_string_lossy().starts_with("part"));
    entries.sort_by_key(fs::DirEntry::file_name);
    Ok(entries.iter().map(fs::DirEntry::path).collect())
}

impl Data {
    pub(super) fn new(files: usize, file_bytes: usize) -> Result<Self> {
        Ok(Self {
            folder: tempfile::tempdir_in(".")?,
            files,
            file_bytes,
            expected: RefCell::default(),
        })
    }

    /// Returns a set's folder, which is filled on first use.
    pub(super) fn prepare(&self, set: Set) -> Result<PathBuf> {
        let folder = self.folder.path().join(format!("{set:?}"));
        if !folder.exists() {
            let draft = tempfile::tempdir_in(&self.folder)?;
            match set {
                Set::Text => self.copy_text(draft.path())?,
                Set::Flights => self.write_flights(draft.path())?,
                Set::Skewed => self.write_skewed(set, draft.path(), self.file_bytes)?,
                Set::SkewedTenth => self.write_skewed(set, draft.path(), self.file_bytes / 10)?,
            }
            fs::rename(draft.keep(), &folder)?;
        }
        for path in parts(&folder)? {
            let mut file = File::open(path)?;
            file.sync_all()?;
            io::copy(&mut file, &mut io::sink())?;
        }
        Ok(folder)
    }

    fn copy_text(&self, folder: &Path) -> Result<()> {
        let text = configured("AETHER_TEXT", "text")?;
        ensure!(
            text.is_dir() || Command::new(TEXT_SCRIPT).arg(&text).status()?.success(),
            "can't download the text"
        );
        let sources = parts(&text)?;
        ensure!(sources.len() >= self.files, "{} has only {} files", text.display(), sources.len());
        for number in 0..self.files {
            let source = &sources[number * sources.len() / self.files];
            fs::copy(source, folder.join(format!("part-{number:03}.txt")))?;
        }
        Ok(())
    }

    fn write_flights(&self, folder: &Path) -> Result<()> {
        let mut random = ChaCha8Rng::seed_from_u64(0);
        for number in 0..self.files {
            let mut rows = b"date,flight,carrier,origin,distance,delay,remark\n".to_vec();
            while rows.len() < self.file_bytes - 100 {
                let [day, flight, carrier, origin, distance, delay, cents] =
                    [19, 10_000, 1000, 300, 5000, 200, 100].map(|bound| random.next_u32() % bound);
                let remark = if delay > 180 { "\"late, weather\"" } else { "as planned" };
                write!(rows, "2013-01-{},{flight},C{carrier},A{origin},{distance},", 10 + day)?;
                writeln!(rows, "{}.{cents:02},{remark}", i64::from(delay) - 30)?;
            }
            fs::write(folder.join(format!("part-{number:03}.csv")), rows)?;
        }
        Ok(())
    }

    /// Writes lines of 64 bytes, of which every other has the key 0.
    fn write_skewed(&self, set: Set, folder: &Path, file_bytes: usize) -> Result<()> {
        let mut random = ChaCha8Rng::seed_from_u64(0);
        let mut counts = vec![0; 100_000];
        for number in 0..self.files {
            let mut lines = Vec::new();
            for line in 0..file_bytes / 64 {
                let key = line % 2 * random.next_u32() as usize % counts.len();
                counts[key] += 1;
                writeln!(lines, "{key:08}\t{:.<54x}", random.next_u64())?;
            }
            fs::write(folder.join(format!("part-{number:03}.txt")), lines)?;
        }
        let mut digest = Digest::default();
        for (key, count) in counts.into_iter().enumerate().filter(|(_, count)| *count > 0) {
            digest.add(format!("{key:08}").as_bytes(), &[count]);
        }
        self.expected.borrow_mut().insert(set, digest);
        Ok(())
    }

    /// Whether the result in a folder, from some `copies` of a set, agrees with the earlier ones.
    pub(super) fn agrees(&self, set: Set, copies: u64, result: &Path) -> Result<bool> {
        let number = |field: &[u8]| {
            let number: u64 = str::from_utf8(field).ok()?.replace('.', "").parse().ok()?;
            number.is_multiple_of(copies).then_some(number / copies)
        };
        let mut digest = Digest::default();
        for path in parts(result)? {
            for line in BufReader::new(File::open(path)?).split(b'\n') {
                let line = line?;
                let mut fields = line.split(|byte| *byte == b'\t');
                let key = fields.next().unwrap_or_default();
                let numbers: Option<Vec<u64>> = fields.map(number).collect();
                digest.add(
                    key,
                    &numbers.with_context(|| format!("wrong line {}", line.escape_ascii()))?,
                );
            }
        }
        Ok(digest.lines > 0 && *self.expected.borrow_mut().entry(set).or_insert(digest) == digest)
    }
}
