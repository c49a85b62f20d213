//! Saving and checking the backup of a store, a sharded map or the broker.

use std::{
    fs::File,
    io::{self, IsTerminal as _},
    path::Path,
};

use aether_mesh::access::Wall;
use aether_store::files;
use anyhow::Context as _;
use indicatif::HumanBytes;
use serde::Serialize;
use tempfile::NamedTempFile;

use super::Connected;
use crate::{
    api::{ReplicationKind, ReplicationState},
    cli::{Common, Output},
    client::BackupSource,
    output,
};

/// What a backup holds.
#[derive(Debug, Serialize)]
struct Summary {
    /// The file's size.
    bytes: u64,
    #[serde(flatten)]
    content: Content,
}

#[derive(Debug, Serialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
enum Content {
    Store { revision: i64, keys: u64, leases: u64 },
    Shardmap { shards: u32, keys: u64 },
    Broker { time: u64, streams: u64, queues: u64, tasks: u64 },
}

impl Summary {
    /// Reads and checks a whole backup.
    fn of(kind: ReplicationKind, file: File) -> anyhow::Result<Self> {
        let bytes = file.metadata()?.len();
        let content = match kind {
            ReplicationKind::Broker => {
                let aether_queue::Backup { time, streams, queues, tasks, .. } =
                    aether_queue::Backup::check(file)?;
                Content::Broker { time, streams, queues, tasks }
            }
            ReplicationKind::Shardmap => {
                let backup = aether_kv::sharded::Backup::check(file)?;
                Content::Shardmap { shards: backup.layout.shards, keys: backup.keys }
            }
            _ => {
                let aether_kv::Backup { revision, keys, leases, .. } =
                    aether_kv::Backup::check(file)?;
                Content::Store { revision, keys, leases }
            }
        };
        Ok(Self { bytes, content })
    }

    fn text(&self) -> String {
        let content = match self.content {
            Content::Store { revision, keys, leases } => {
                format!("{keys} keys and {leases} leases at revision {revision}")
            }
            Content::Shardmap { shards, keys } => format!("{keys} keys in {shards} shards"),
            Content::Broker { time: 0, .. } => "an empty broker".to_owned(),
            Content::Broker { time, streams, queues, tasks } => {
                let time = Wall::from_secs(time / 1000);
                format!("{streams} streams, {queues} queues and {tasks} tasks as of {time}")
            }
        };
        format!("{content}, {}", HumanBytes(self.bytes))
    }

    fn print(&self, common: &Common, verb: &str) -> anyhow::Result<()> {
        match common.output {
            Output::Json => Ok(output::json(self)?),
            Output::Table => Ok(output::line(&format!("{verb}: {}", self.text()))?),
        }
    }
}

/// Checks a backup without a node, and prints what it holds.
pub(super) fn verify(common: &Common, kind: ReplicationKind, path: &Path) -> anyhow::Result<()> {
    let file = File::open(path).with_context(|| format!("can't read {}", path.display()))?;
    let summary =
        Summary::of(kind, file).with_context(|| format!("invalid backup {}", path.display()));
    summary?.print(common, "intact")
}

/// Saves a backup to a file, or to stdout for `-`. The backup is verified before it is written
/// there. Without a quorum, it is read from `fallback`.
pub(super) async fn save(
    common: &Common,
    node: &Connected,
    subject: (ReplicationKind, &str),
    path: &Path,
    fallback: BackupSource,
) -> anyhow::Result<()> {
    let is_stdout = path == Path::new("-");
    anyhow::ensure!(
        !is_stdout || !io::stdout().is_terminal(),
        "refusing to write a binary backup to a terminal: redirect stdout, or give a file name"
    );
    let folder = if is_stdout { std::env::temp_dir() } else { files::parent(path).to_owned() };
    let failed = || format!("can't write {}", if is_stdout { &folder } else { path }.display());
    let temporary = NamedTempFile::new_in(&folder).with_context(failed)?;
    download(node, subject, fallback, &temporary).await?.with_context(failed)?;
    let summary = Summary::of(subject.0, temporary.reopen()?)
        .context("the backup is incomplete or corrupt")?;
    if is_stdout {
        io::copy(&mut temporary.reopen()?, &mut io::stdout())?;
        output::note(&format!("saved: {}", summary.text()));
        return Ok(());
    }
    temporary.as_file().sync_all().with_context(failed)?;
    temporary.persist(path).with_context(failed)?;
    files::sync_dir(&folder).with_context(failed)?;
    summary.print(common, "saved")
}

/// Downloads a backup that has every acknowledged write or, without a quorum, from `fallback`.
async fn download(
    node: &Connected,
    subject: (ReplicationKind, &str),
    fallback: BackupSource,
    to: &NamedTempFile,
) -> anyhow::Result<io::Result<()>> {
    let attempt = async |source| {
        to.as_file().set_len(0)?;
        let mut file = tokio::fs::File::from_std(to.reopen()?);
        node.explain(node.client.back_up(subject, source, &mut file).await)
    };
    let error = match attempt(BackupSource::Current).await {
        Err(error) => error,
        written => return written,
    };
    let Ok(Some(health)) = node.client.replication_of(subject.0, subject.1).await else {
        return Err(error);
    };
    if !matches!(health.state, ReplicationState::Unavailable | ReplicationState::Stopped) {
        return Err(error);
    }
    let shards = if fallback == BackupSource::Partial { " and entire shards" } else { "" };
    output::note(&format!(
        "warning: saving a copy that may lack the latest writes{shards} ({})",
        output::sanitize(&health.summary)
    ));
    attempt(fallback).await
}
