//! `aether blob`.

use std::{
    fs,
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
    time::Duration,
};

use aether_node_api::{
    blobs::{Blob as BlobInfo, BlobAdded, BlobEvent},
    client::{ClientError, Events},
};
use aether_node_frame::terminal::{
    Common, Connected, NoNode, Output, Remote, output, unchanged, until_stopped,
};
use aether_process::check_program;
use anyhow::{Context as _, bail};
use comfy_table::{Cell, Color};
use futures::StreamExt as _;
use indicatif::{ProgressBar, ProgressStyle};
use tempfile::NamedTempFile;
use tokio::io::AsyncWriteExt as _;

use super::cli::Blob;

pub(crate) async fn blob(common: &Common, command: Blob) -> anyhow::Result<()> {
    until_stopped(false, run(common, command)).await
}

async fn run(common: &Common, command: Blob) -> anyhow::Result<()> {
    match command {
        Blob::Add { path, pin, remote } => add(common, &remote, &path, pin.as_deref()).await,
        Blob::Get { id, path, from, timeout, remote } => {
            let node = connect(common, &remote, timeout)?;
            get(common, &node, &id, path.as_deref(), from.as_deref()).await
        }
        Blob::Cat { id, timeout, remote } => cat(&connect(common, &remote, timeout)?, &id).await,
        Blob::List { remote } => list(common, &remote).await,
        Blob::Pin { id, name, content, remote } => {
            pin(&Connected::new(common, &remote)?, &id, &name, content).await
        }
        Blob::Unpin { id, name, remote } => {
            unpin(&Connected::new(common, &remote)?, &id, &name).await
        }
        Blob::Remove { id, remote } => {
            let node = Connected::new(common, &remote)?;
            node.explain(node.client.remove_blob(&id).await)
        }
    }
}

async fn add(
    common: &Common,
    remote: &Remote,
    path: &Path,
    pin: Option<&str>,
) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    // The node reads a path, so a pipe goes through a file.
    let is_piped = ["-", "/dev/stdin"].iter().any(|name| path == Path::new(name));
    let piped = is_piped.then(copy_stdin).transpose()?;
    let path = piped.as_ref().map_or(path, NamedTempFile::path);
    let path = path.canonicalize().with_context(|| format!("can't add {}", path.display()))?;
    let events = node.explain(node.client.add_blob(&path, pin).await)?;
    let added = follow(events, "adding").await?;
    if let Some(example) = find_unkept(&path) {
        let example = output::sanitize(&example.to_string_lossy());
        output::note(&format!(
            "a folder's blob keeps neither empty folders nor executable bits, as of {example}; \
             to keep them, add a tar archive"
        ));
    }
    if common.output == Output::Json {
        return Ok(output::json(&added)?);
    }
    Ok(output::line(&added.id)?)
}

fn copy_stdin() -> anyhow::Result<NamedTempFile> {
    let mut file = NamedTempFile::new().context("can't create a temporary file")?;
    io::copy(&mut io::stdin(), &mut file).context("can't copy stdin to a temporary file")?;
    Ok(file)
}

/// Returns an empty folder or an executable file below a folder.
fn find_unkept(folder: &Path) -> Option<PathBuf> {
    fs::read_dir(folder).ok()?.flatten().find_map(|entry| {
        let path = entry.path();
        match fs::read_dir(&path).map(|mut entries| entries.next().is_none()) {
            Ok(true) => Some(path),
            Ok(false) => find_unkept(&path),
            Err(_) => (cfg!(unix) && check_program(path.as_os_str()).is_ok()).then_some(path),
        }
    })
}

/// Pins a blob, and its files if it is a folder.
async fn pin(node: &Connected, id: &str, name: &str, is_folder: bool) -> anyhow::Result<()> {
    let held = node.explain(node.client.blobs().await)?.blobs;
    let is_held = held.iter().any(|blob| blob.is_whole && blob.id.eq_ignore_ascii_case(id));
    // Only a blob that the node holds is known to be a folder or not.
    match node.client.pin_blob(id, name, is_folder || is_held).await {
        Err(ClientError::Refused(problem)) if problem.status == 422 && !is_folder => {
            node.explain(node.client.pin_blob(id, name, false).await)?;
        }
        pinned => node.explain(pinned)?,
    }
    // A pin that is repeated for a folder may newly protect its files.
    let pins =
        |all: &[BlobInfo]| Vec::from_iter(all.iter().map(|blob| (blob.pins.len(), blob.kept)));
    if held.iter().any(|blob| blob.id == id && blob.pins.iter().any(|pin| pin == name))
        && let Some(after) = unchanged::look(node.client.blobs()).await
    {
        unchanged::note_if(
            pins(&held) == pins(&after.blobs),
            &format!("the blob already has the pin {name:?}"),
        );
    }
    if !is_held {
        output::note(&format!(
            "pinned, but the node doesn't hold it yet: run `aether blob get {id}`{}",
            if is_folder { "" } else { ", and pin it again if it is a folder" }
        ));
    }
    Ok(())
}

async fn unpin(node: &Connected, id: &str, name: &str) -> anyhow::Result<()> {
    let before = unchanged::look(node.client.blobs()).await;
    node.explain(node.client.unpin_blob(id, name).await)?;
    let Some(before) = before else { return Ok(()) };
    let Some(blob) = before.blobs.iter().find(|blob| blob.id == id) else {
        output::note("the node doesn't hold this blob: nothing changed, unless it had this pin");
        return Ok(());
    };
    let why = match &blob.pins[..] {
        [] if blob.kept => "the blob is kept by the pin of its folder".to_owned(),
        [] => "the blob has no pin".to_owned(),
        pins => format!("the blob has no pin {name:?}; pass --name {}", pins.join(" or ")),
    };
    unchanged::note_if(blob.pins.iter().all(|pin| pin != name), &why);
    Ok(())
}

/// Connects to the node, with `timeout` as the time limit for finding a blob.
fn connect(
    common: &Common,
    remote: &Remote,
    timeout: Option<Duration>,
) -> anyhow::Result<Connected> {
    let mut node = Connected::new(common, remote)?;
    if let Some(patience) = timeout {
        node.client = node.client.look_for(patience);
    }
    Ok(node)
}

async fn get(
    common: &Common,
    node: &Connected,
    id: &str,
    path: Option<&Path>,
    from: Option<&str>,
) -> anyhow::Result<()> {
    // Reject a bad path before the download rather than after it.
    if path == Some(Path::new("-")) {
        bail!("can't write to \"-\": `aether blob cat {id}` prints the blob");
    }
    let path: Option<PathBuf> = path.map(std::path::absolute).transpose()?;
    if let Some(path) = path.as_ref().filter(|path| path.exists()) {
        bail!("{} already exists; choose another name", path.display());
    }
    let events = node.explain(node.client.get_blob(id, from).await)?;
    let got = follow(events, "downloading").await?;
    if let Some(path) = &path {
        node.explain(node.client.export_blob(id, path).await)?;
        output::note(&format!("written to {}", path.display()));
    }
    if common.output == Output::Json {
        return Ok(output::json(&got)?);
    }
    Ok(())
}

async fn cat(node: &Connected, id: &str) -> anyhow::Result<()> {
    let mut bytes = node.explain(node.client.read_blob(id).await)?;
    let mut out = tokio::io::stdout();
    while let Some(piece) = bytes.next().await {
        out.write_all(&piece?).await?;
    }
    Ok(out.flush().await?)
}

/// Shows a progress bar until the operation completes.
pub async fn follow(
    mut events: Events<BlobEvent>,
    what: &'static str,
) -> anyhow::Result<BlobAdded> {
    let bar = bar(what);
    while let Some(event) = events.next().await {
        match event? {
            BlobEvent::Progress { done, of } => {
                if let Some(of) = of {
                    bar.set_length(of);
                }
                bar.set_position(done);
            }
            BlobEvent::Added(added) => {
                bar.finish_and_clear();
                return Ok(added);
            }
            BlobEvent::Failed { error } => {
                bar.abandon();
                bail!("{error}");
            }
        }
    }
    Err(NoNode("the node has stopped".to_owned()).into())
}

/// Returns a progress bar, which is hidden unless stderr is a terminal.
fn bar(what: &'static str) -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    const STYLE: &str = "{msg} {wide_bar} {bytes} of {total_bytes}, {bytes_per_sec}, {eta} left";
    let style = ProgressStyle::with_template(STYLE).expect("the template is valid");
    ProgressBar::new(0).with_style(style).with_message(what)
}

async fn list(common: &Common, remote: &Remote) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    let held = node.explain(node.client.blobs().await)?;
    if common.output == Output::Json {
        return Ok(output::json(&held)?);
    }
    if held.blobs.is_empty() {
        output::note("no blobs yet; `aether blob add PATH` adds one");
        return Ok(());
    }
    let mut table = output::table(&["BLOB", "SIZE", "HELD", "PINS"]);
    for blob in &held.blobs {
        table.add_row(row(blob));
    }
    output::line(&table.trim_fmt())?;
    let used = indicatif::HumanBytes(held.used);
    output::note(&format!("{used} on disk"));
    Ok(())
}

fn row(blob: &BlobInfo) -> Vec<Cell> {
    let held = match blob.is_whole {
        true => Cell::new("all").fg(Color::Green),
        false => {
            let percent = 100.0 * blob.held as f64 / blob.size.max(1) as f64;
            Cell::new(format!("{percent:.0} %")).fg(Color::Yellow)
        }
    };
    let pins = match (blob.pins.is_empty(), blob.kept) {
        (false, _) => blob.pins.join(" "),
        (true, true) => "(by a collection)".to_owned(),
        (true, false) => "-".to_owned(),
    };
    let size = indicatif::HumanBytes(blob.size).to_string();
    vec![Cell::new(&blob.id), Cell::new(size), held, Cell::new(output::sanitize(&pins))]
}
