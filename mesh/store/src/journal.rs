//! Inspection of the engine's journal files.
//!
//! The engine appends to numbered, preallocated files. On open, it silently truncates them at some
//! kinds of invalid batch and fails at others, whether or not the batch was synced. So the store
//! notes its [progress], and after a crash does the [recovery] itself.

pub(crate) mod age;
pub(crate) mod batches;
pub(crate) mod blank;
pub(crate) mod progress;
pub(crate) mod recovery;

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use crate::{
    Faults,
    files::{self, FileExt as _},
    folder,
};

/// The name of the journals' [note](crate::synced), in the engine's folder.
const NOTE: &str = "synced";

/// Reads a journal without its trailing zeros.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let mut bytes = vec![0; usize::try_from(data_end(&file)?).map_err(io::Error::other)?];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

/// Returns the end offset of the data in each journal, by number, oldest first.
pub(crate) fn ends(engine: &Path) -> io::Result<BTreeMap<u64, u64>> {
    let mut ends = BTreeMap::new();
    for entry in fs::read_dir(engine)? {
        let name = entry?.file_name();
        let number = name.to_str().and_then(|name| name.strip_suffix(".jnl")?.parse().ok());
        let Some(number) = number else { continue };
        // A journal whose data has been flushed may be deleted at any time.
        if let Some(file) = absent_is_none(File::open(engine.join(name)))? {
            ends.insert(number, data_end(&file)?);
        }
    }
    Ok(ends)
}

/// Whether there is any journal. The engine always has at least one.
pub(crate) fn exists(engine: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(engine)? {
        if entry?.path().extension().is_some_and(|it| it == "jnl") {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(crate) fn path(engine: &Path, number: u64) -> PathBuf {
    engine.join(format!("{number}.jnl"))
}

/// Rewrites the data of a journal in place; see [`folder::resync`].
pub(crate) fn resync(
    engine: &Path,
    number: u64,
    end: u64,
    faults: Option<&Faults>,
) -> io::Result<()> {
    folder::resync(&path(engine, number), end, faults)
}

/// Returns the offset of a journal's trailing zeros. An entry never ends with a zero.
fn data_end(file: &File) -> io::Result<u64> {
    // Most of the file is usually a hole.
    let mut end = files::last_hole(file).unwrap_or(file.metadata()?.len());
    let mut chunk = [0; 4096];
    while end > 0 {
        let start = (end - 1) & !4095;
        let bytes = &mut chunk[..usize::try_from(end - start).unwrap_or(4096)];
        file.read_exact_at(bytes, start)?;
        // A copied journal has megabytes of zeros, and comparing slices is much faster.
        if *bytes != [0; 4096][..bytes.len()]
            && let Some(last) = bytes.iter().rposition(|byte| *byte != 0)
        {
            return Ok(start + last as u64 + 1);
        }
        end = start;
    }
    Ok(0)
}

fn absent_is_none<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_ends_before_the_zeros_wherever_they_begin() {
        for (data, zeros) in [(0, 0), (0, 9), (1, 0), (4095, 1), (4096, 4096), (9000, 1 << 20)] {
            let file = tempfile::tempfile().unwrap();
            file.write_all_at(&vec![7; data], 0).unwrap();
            file.set_len((data + zeros) as u64).unwrap();
            assert_eq!(data_end(&file).unwrap(), data as u64, "{zeros} zeros");
        }
    }

    #[test]
    fn data_goes_on_after_a_hole() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(2 << 20).unwrap();
        file.write_all_at(&[7], 1 << 20).unwrap();
        assert_eq!(data_end(&file).unwrap(), (1 << 20) + 1);
    }

    #[test]
    fn journals_are_recognized_by_name() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["3.jnl", "12.jnl", "x.jnl", "lock", "3.jnl.old"] {
            fs::write(folder.path().join(name), name).unwrap();
        }
        assert_eq!(ends(folder.path()).unwrap(), [(3, 5), (12, 6)].into());
        assert!(path(folder.path(), 12).exists());
    }
}
