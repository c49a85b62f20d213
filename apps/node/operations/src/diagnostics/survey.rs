//! What a debug bundle says of a node's machine: the system, the settings and the data folder. The
//! node tells them by routes; if it is down, the command line looks itself.

use std::{fs, io, path::Path};

use aether_node_api::diagnostics::{DebugFile, DebugSetting, DebugSystem};
use aether_node_frame::settings::Sources;
use aether_store::files::free_space;
use sysinfo::System;

use super::redact::Redactor;

/// The most names that are listed from one folder.
const MAX_LISTED: usize = 256;

/// The most files and folders that are counted below one name.
const MAX_COUNTED: usize = 100_000;

pub(super) fn system(data: Option<&Path>) -> DebugSystem {
    let mut system = System::new();
    system.refresh_memory();
    DebugSystem {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        is_debug_build: cfg!(debug_assertions),
        os: System::long_os_version(),
        kernel: System::kernel_version(),
        architecture: std::env::consts::ARCH.to_owned(),
        cores: std::thread::available_parallelism().ok().map(usize::from),
        memory_bytes: system.total_memory(),
        available_memory_bytes: system.available_memory(),
        open_files_limit: aether_listener::budget::file_limit(),
        free_disk_bytes: data.and_then(|data| free_space(data).ok()),
    }
}

pub(super) fn settings(
    sources: &Sources,
    redactor: &Redactor,
) -> anyhow::Result<Vec<DebugSetting>> {
    let mut values = sources.to_json()?;
    redactor.json(&mut values);
    let setting = |key: &str| DebugSetting {
        key: key.to_owned(),
        value: values.pointer(&format!("/{}", key.replace('.', "/"))).cloned().unwrap_or_default(),
        origin: sources.origin(key),
    };
    Ok(sources.keys().into_iter().map(setting).collect())
}

/// Lists the top of the data folder and of its store. Names further down, such as the ids of blobs,
/// may be the users' own.
pub(super) fn files(data: &Path) -> io::Result<Vec<DebugFile>> {
    let mut files = list(data, "")?;
    files.extend(list(&data.join("store"), "store/").unwrap_or_default());
    files.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(files)
}

fn list(folder: &Path, prefix: &str) -> io::Result<Vec<DebugFile>> {
    let describe = |entry: fs::DirEntry| {
        let slash = if entry.path().is_dir() { "/" } else { "" };
        let path = format!("{prefix}{}{slash}", entry.file_name().to_string_lossy());
        count(&entry.path(), DebugFile { path, files: 0, bytes: 0, is_complete: true })
    };
    Ok(fs::read_dir(folder)?.flatten().take(MAX_LISTED).map(describe).collect())
}

/// Follows a link only at `top`, where it may lead to another disk.
fn count(top: &Path, mut sum: DebugFile) -> DebugFile {
    let mut pending = vec![(top.to_path_buf(), fs::metadata(top))];
    let mut room = MAX_COUNTED;
    while let Some((path, metadata)) = pending.pop() {
        match metadata.map(|found| (found.len(), found.is_dir().then(|| fs::read_dir(path)))) {
            Ok((bytes, None)) => {
                sum.files += 1;
                sum.bytes += bytes;
            }
            Ok((_, Some(Ok(entries)))) => {
                for entry in entries.flatten().take(room) {
                    pending.push((entry.path(), entry.metadata()));
                    room -= 1;
                }
            }
            _ => sum.is_complete = false,
        }
    }
    sum.is_complete &= room > 0;
    sum
}
