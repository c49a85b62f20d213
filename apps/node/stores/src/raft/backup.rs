//! Saving and verifying backups.

use std::{
    fmt,
    fs::File,
    io::{self, IsTerminal as _, Seek as _, Write},
    path::{Path, PathBuf},
};

use aether_node_api::{
    raft::client::BackupSource,
    replication::{
        ReplicationKind, ReplicationState,
        kind::{Cluster, Kind},
    },
};
use aether_node_frame::terminal::{
    Common, Connected, Destination, Output, is_stdout, is_stream, output, save_as,
};
use aether_store::files::Readers;
use anyhow::Context as _;
use indicatif::HumanBytes;
use serde::Serialize;
use tokio::io::AsyncSeekExt as _;

/// The summary of a backup's contents. Each kind of application has its own type.
pub(crate) trait Contents: Serialize + fmt::Display + Sized {
    const KIND: &'static Kind;

    /// Reads and verifies a whole backup.
    fn read(file: File) -> anyhow::Result<Self>;
}

#[derive(Debug, Serialize)]
struct Summary<C> {
    /// The file's size.
    bytes: u64,
    kind: ReplicationKind,
    #[serde(flatten)]
    contents: C,
}

impl<C: Contents> Summary<C> {
    fn of(file: File) -> anyhow::Result<Self> {
        Ok(Self { bytes: file.metadata()?.len(), kind: C::KIND.id, contents: C::read(file)? })
    }

    fn text(&self) -> String {
        format!("{}, {}", self.contents, HumanBytes(self.bytes))
    }

    fn print(&self, common: &Common, verb: &str) -> anyhow::Result<()> {
        match common.output {
            Output::Json => Ok(output::json(self)?),
            Output::Table => Ok(output::line(&format!("{verb}: {}", self.text()))?),
        }
    }
}

fn is_piped(path: &Path) -> bool {
    path == Path::new("-") && !path.exists() || is_stream(path)
}

/// Opens a backup. One from stdin or a pipe is copied first, since checking it takes seeks.
fn open(path: &Path) -> io::Result<File> {
    if !is_piped(path) {
        return File::open(path);
    }
    let mut copy = tempfile::tempfile()?;
    match path == Path::new("-") {
        true => io::copy(&mut io::stdin(), &mut copy)?,
        false => io::copy(&mut File::open(path)?, &mut copy)?,
    };
    copy.rewind()?;
    Ok(copy)
}

/// Returns the path by which a node finds a backup to restore.
pub(crate) fn path_for_node(path: &Path) -> anyhow::Result<PathBuf> {
    anyhow::ensure!(
        !is_piped(path),
        "can't restore from {}, since the node reads the backup itself: save it to a file first",
        path.display()
    );
    Ok(std::path::absolute(path)?)
}

/// Verifies a backup without a node, and prints its summary.
pub(crate) fn verify<C: Contents>(common: &Common, path: &Path) -> anyhow::Result<()> {
    let file = open(path).with_context(|| format!("can't read {}", path.display()))?;
    let summary =
        Summary::<C>::of(file).with_context(|| format!("invalid backup {}", path.display()));
    summary?.print(common, "intact")
}

/// Saves a backup to a file or a pipe, or to stdout for `-`. The backup is verified before it is
/// written there. If the cluster has no quorum, the backup is read from `fallback`.
pub(crate) async fn save<C: Contents>(
    common: &Common,
    node: &Connected,
    name: &str,
    path: &Path,
    fallback: BackupSource,
) -> anyhow::Result<()> {
    let is_dash = path == Path::new("-");
    anyhow::ensure!(
        !is_dash || !io::stdout().is_terminal(),
        "refusing to write a binary backup to a terminal: redirect stdout, or give a file name"
    );
    let failed = |path: &Path| format!("can't write {}", path.display());
    let fill = async |mut file: &File, place: &Path| {
        let cluster = Cluster { kind: C::KIND, name };
        download(node, cluster, fallback, file).await?.with_context(|| failed(place))?;
        file.rewind()?;
        Summary::<C>::of(file.try_clone()?).context("the backup is incomplete or corrupt")
    };
    let copy_to = async |out: &mut dyn Write| {
        let folder = std::env::temp_dir();
        let mut temporary = tempfile::tempfile_in(&folder).with_context(|| failed(&folder))?;
        let summary = fill(&temporary, &folder).await?;
        temporary.rewind()?;
        io::copy(&mut temporary, out).with_context(|| failed(path))?;
        anyhow::Ok(summary)
    };
    let summary = if is_dash {
        copy_to(&mut io::stdout()).await?
    } else {
        let mut new = save_as(path, Readers::Owner).with_context(|| failed(path))?;
        let summary = match &mut new {
            Destination::File(file) => fill(file.as_file(), path).await?,
            stream => copy_to(stream).await?,
        };
        new.commit(true).with_context(|| failed(path))?;
        summary
    };
    if is_dash || is_stdout(path) {
        output::note(&format!("saved: {}", summary.text()));
        return Ok(());
    }
    summary.print(common, "saved")
}

/// Downloads a backup that contains every acknowledged write. If the cluster has no quorum,
/// downloads from `fallback` instead.
async fn download(
    node: &Connected,
    cluster: Cluster<'_>,
    fallback: BackupSource,
    to: &File,
) -> anyhow::Result<io::Result<()>> {
    let mut file = tokio::fs::File::from_std(to.try_clone()?);
    let mut attempt = async |source| {
        file.set_len(0).await?;
        file.rewind().await?;
        node.explain(node.client.back_up(cluster, source, &mut file).await)
    };
    let error = match attempt(BackupSource::Current).await {
        Err(error) => error,
        written => return written,
    };
    let Ok(Some(health)) = node.client.replication_of(cluster).await else {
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
