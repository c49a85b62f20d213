//! The files of the audit log: JSON lines in the folder `audit` of the data folder.
//!
//! Each kind of entry has a current file and an older one. So whoever floods the API with refused
//! requests, or with writes, can't push a change out of the log.

use std::{
    fs::{self, File},
    io::{self, Read as _, Seek as _, SeekFrom, Write as _},
    path::{Path, PathBuf},
};

use aether_node_api::diagnostics::{AuditEntry, AuditKind};
use aether_store::files::{create_private, create_private_dir, parent, rename, sync_dir};
use clap::ValueEnum as _;

/// An upper bound of a line's length.
const MAX_LINE: u64 = 2048;

/// Returns the older file of a kind, and the current one.
fn paths(data: &Path, kind: AuditKind) -> [PathBuf; 2] {
    ["old.jsonl", "jsonl"].map(|ending| data.join(format!("audit/{}s.{ending}", kind.as_str())))
}

/// Adds an entry, and syncs it if it is a change. The file is opened each time, so that an operator
/// can move it away.
pub(super) fn append(data: &Path, entry: &AuditEntry, max_size: u64) -> io::Result<()> {
    let [older, current] = paths(data, entry.kind);
    let mut line = serde_json::to_vec(entry)?;
    line.push(b'\n');
    match fs::metadata(&current) {
        Ok(file) if file.len() + (line.len() as u64) < max_size / 2 => {}
        Ok(_) => rename(&current, &older).and_then(|()| create(&current))?,
        Err(_) => create(&current)?,
    }
    let mut file = File::options().read(true).append(true).open(&current)?;
    // A crash or a full disk may have left half a line.
    if read_end(&mut file, 1)?.iter().any(|last| *last != b'\n') {
        line.insert(0, b'\n');
    }
    file.write_all(&line)?;
    if entry.kind == AuditKind::Change { file.sync_data() } else { Ok(()) }
}

fn create(path: &Path) -> io::Result<()> {
    create_private_dir(parent(path))?;
    create_private(path)?;
    sync_dir(parent(path))
}

fn read_end(file: &mut File, len: u64) -> io::Result<Vec<u8>> {
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(len)))?;
    let mut bytes = Vec::new();
    file.take(len).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Returns the newest entries of one kind or of all, oldest first. Skips lines that aren't whole.
pub(crate) fn read(
    data: &Path,
    only: Option<AuditKind>,
    limit: usize,
) -> io::Result<Vec<AuditEntry>> {
    let kinds = only.as_ref().map_or(AuditKind::value_variants(), std::slice::from_ref);
    let mut entries = Vec::<AuditEntry>::new();
    // The current file is read first: if it is rotated meanwhile, its entries come twice, and none
    // is missed.
    for path in kinds.iter().flat_map(|kind| paths(data, *kind).into_iter().rev()) {
        let bytes = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            file => read_end(&mut file?, MAX_LINE.saturating_mul(limit as u64))?,
        };
        let lines = bytes.rsplit(|byte| *byte == b'\n');
        entries.extend(lines.filter_map(|line| serde_json::from_slice(line).ok()).take(limit));
    }
    entries.reverse();
    entries.sort_by(|a, b| a.time.cmp(&b.time));
    entries.dedup();
    Ok(entries.split_off(entries.len().saturating_sub(limit)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(kind: AuditKind, number: u32) -> AuditEntry {
        AuditEntry {
            time: format!("2030-01-01T00:00:00.{number:06}Z"),
            kind,
            who: "anonymous".to_owned(),
            role: None,
            client: None,
            method: "PUT".to_owned(),
            route: "/r".to_owned(),
            path: "/r".to_owned(),
            status: Some(200),
            lost_before: None,
        }
    }

    #[test]
    fn a_flood_is_bounded_and_pushes_no_change_out() {
        let data = tempfile::tempdir().unwrap();
        append(data.path(), &entry(AuditKind::Change, 0), 4096).unwrap();
        for number in 1..=200 {
            append(data.path(), &entry(AuditKind::Refusal, number), 4096).unwrap();
        }
        let sizes = paths(data.path(), AuditKind::Refusal).map(|at| at.metadata().unwrap().len());
        assert!((2048..=4096).contains(&sizes.iter().sum::<u64>()), "{sizes:?}");
        assert_eq!(read(data.path(), None, 999).unwrap()[0], entry(AuditKind::Change, 0));
        let newest: Vec<_> = (190..=200).map(|number| entry(AuditKind::Refusal, number)).collect();
        assert_eq!(read(data.path(), None, newest.len()).unwrap(), newest);
    }

    #[test]
    fn half_a_line_costs_no_other_entry() {
        let data = tempfile::tempdir().unwrap();
        let entries = [1, 2].map(|number| entry(AuditKind::Change, number));
        append(data.path(), &entries[0], 4096).unwrap();
        let [_, current] = paths(data.path(), AuditKind::Change);
        File::options().append(true).open(current).unwrap().write_all(b"{\"ti").unwrap();
        append(data.path(), &entries[1], 4096).unwrap();
        assert_eq!(read(data.path(), None, 9).unwrap(), entries);
    }
}
