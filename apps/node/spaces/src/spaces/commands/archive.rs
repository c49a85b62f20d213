//! Export and import of space archives.

use std::{
    fs::File,
    io::{self, IsTerminal as _, Read},
    path::Path,
    sync::{Arc, Mutex, PoisonError},
};

use aether_crdt::proto::archive::{ArchiveError, Contents, Decoder};
use aether_node_api::{client::ClientError, spaces::SpaceImported};
use aether_node_frame::{
    encryption::{Decrypt, Encrypt},
    terminal::{
        Common, Connected, Output, Remote, is_stdout, is_stream, is_taken, output, save_as,
    },
};
use aether_store::files::Readers;
use anyhow::{Context as _, anyhow, bail};
use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream};
use indicatif::{HumanBytes, ProgressBar, ProgressStyle};

/// The number of bytes per file read.
const CHUNK: usize = 64 * 1024;

pub(super) async fn export(
    common: &Common,
    remote: &Remote,
    space: &str,
    file: &Path,
    force: bool,
    encrypt: &Encrypt,
) -> anyhow::Result<()> {
    // Reject a bad path before the export rather than after it.
    if !force && is_taken(file) {
        bail!("{} already exists; choose another name, or pass --force", file.display());
    }
    let node = Connected::new(common, remote)?;
    let absent = absent_attachment(&node, space).await?;

    let partial = save_as(file, Readers::Default);
    let partial = partial.with_context(|| format!("failed to create {}", file.display()))?;
    let mut partial = encrypt.wrap(partial)?;
    let mut bytes = node.explain(node.client.export_space(space).await)?;
    let outcome =
        if is_stream(file) { "the archive is incomplete" } else { "the partial file was deleted" };
    let failed = || format!("failed to write {}; {outcome}", file.display());
    let bar = spinner("exporting {bytes}, {bytes_per_sec}");
    let mut check = Check::default();
    while let Some(chunk) = bytes.next().await {
        let chunk = chunk.with_context(|| format!("export was interrupted; {outcome}"))?;
        check.push(&chunk)?;
        partial.writer().write_all(&chunk).with_context(failed)?;
        bar.inc(chunk.len() as u64);
    }
    let contents = check.0.end()?;
    let partial = partial.finish().with_context(failed)?;
    let committed = partial.commit(force);
    if committed.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::AlreadyExists) {
        bail!("{} was created during the export; choose another name", file.display());
    }
    committed.with_context(failed)?;
    bar.finish_and_clear();
    // The export may have found one damaged. The archive is complete even if this fails.
    if let Some(name) = absent.or(absent_attachment(&node, space).await.unwrap_or_default()) {
        let name = output::sanitize(&name);
        output::note(&format!(
            "the archive lacks the content of attachments that this node doesn't have, such as \
             {name}; export the space on a node that keeps them all"
        ));
    }
    print_summary(common, file, &contents)
}

/// Returns the name of an attachment whose content isn't on the node.
async fn absent_attachment(node: &Connected, space: &str) -> anyhow::Result<Option<String>> {
    let mut after: Option<String> = None;
    loop {
        let page = node.explain(node.client.attachments(space, "", after.as_deref()).await)?;
        if let Some(file) = page.attachments.into_iter().find(|file| !file.is_local) {
            return Ok(Some(file.name));
        }
        let Some(next) = page.next else { return Ok(None) };
        after = Some(next);
    }
}

fn print_summary(common: &Common, file: &Path, contents: &Contents) -> anyhow::Result<()> {
    let Contents { entries, evidence, bytes, .. } = *contents;
    if common.output == Output::Json && !is_stdout(file) {
        let value = serde_json::json!({
            "file": file, "entries": entries, "evidence": evidence, "bytes": bytes,
        });
        return Ok(output::json(&value)?);
    }
    let size = HumanBytes(bytes);
    output::note(&format!("{entries} entries, {size}, written to {}", file.display()));
    Ok(())
}

/// A streaming check that an archive is intact.
#[derive(Default)]
struct Check(Decoder);

impl Check {
    fn push(&mut self, chunk: &[u8]) -> Result<(), ArchiveError> {
        self.0.push(chunk);
        while self.0.poll()?.is_some() {}
        Ok(())
    }
}

pub(super) async fn import(
    common: &Common,
    remote: &Remote,
    file: &Path,
    decrypt: &Decrypt,
) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    let (from, size) = open(file)?;
    let from = decrypt.wrap(from)?;
    let bar = match size.filter(|_| io::stderr().is_terminal()) {
        Some(size) => {
            let style =
                "importing {wide_bar} {bytes} of {total_bytes}, {bytes_per_sec}, {eta} left";
            let style = ProgressStyle::with_template(style).expect("the template is valid");
            ProgressBar::new(size).with_style(style)
        }
        None => spinner("importing {bytes}, {bytes_per_sec}"),
    };
    let damage = Arc::new(Mutex::new(None));
    let pieces = chunks(bar.wrap_read(from), damage.clone());
    let imported = node.client.import_space(pieces).await;
    bar.finish_and_clear();
    let imported = match (imported, damage.lock().unwrap_or_else(PoisonError::into_inner).take()) {
        (Err(ClientError::Broken { .. }), Some(damage)) => {
            return Err(
                damage.context("corrupt archive; the entries before the damage were imported")
            );
        }
        (imported, _) => node.explain(imported)?,
    };
    let SpaceImported { space, taken, known, left, .. } = &imported;
    if common.output == Output::Json {
        output::json(&imported)?;
    } else {
        output::line(&space.id)?;
        output::note(&format!("{taken} entries imported, {known} already present"));
        if space.status.role.is_none() {
            output::note(
                "this node has no role in the space, so it can't write: join with an invite, or \
                 go on in a new space with `aether space copy`",
            );
        }
        if *known > 0 {
            output::note(
                "an import undoes nothing: what was removed or overwritten since the export stays \
                 so; to read the old values, import the file on a node in a mesh of its own",
            );
        }
    }
    if *left > 0 {
        bail!(
            "{left} entries were not imported: their dependencies are missing from the archive, \
             or the local clock is behind; run the import again to retry"
        );
    }
    Ok(())
}

/// Opens a file or stdin, and returns it with its size, if known.
fn open(file: &Path) -> anyhow::Result<(Box<dyn Read + Send>, Option<u64>)> {
    if file == Path::new("-") {
        return Ok((Box::new(io::stdin()), None));
    }
    let opened = File::open(file).with_context(|| format!("can't read {}", file.display()))?;
    let size = opened.metadata().ok().map(|metadata| metadata.len());
    Ok((Box::new(opened), size))
}

/// Streams a file for upload. Also validates it locally, because the node may simply close the
/// connection when it reaches corrupt data.
fn chunks(
    from: impl Read + Send + 'static,
    damage: Arc<Mutex<Option<anyhow::Error>>>,
) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static {
    stream::try_unfold((from, Check::default()), move |(mut from, mut check)| {
        let damage = damage.clone();
        async move {
            let read = move || {
                let mut chunk = vec![0; CHUNK];
                let len = from.read(&mut chunk)?;
                chunk.truncate(len);
                Ok::<_, io::Error>((from, chunk))
            };
            // That is how damage in an encrypted file shows.
            let unreadable = |error: &io::Error| {
                *damage.lock().unwrap_or_else(PoisonError::into_inner) = Some(anyhow!("{error}"));
            };
            let (from, chunk) = aether_task::spawn_blocking(read).await?.inspect_err(unreadable)?;
            let found = match chunk.is_empty() {
                true => check.0.end().map(drop),
                false => check.push(&chunk),
            };
            if let Err(error) = found {
                *damage.lock().unwrap_or_else(PoisonError::into_inner) = Some(error.into());
            }
            Ok((!chunk.is_empty()).then(|| (Bytes::from(chunk), (from, check))))
        }
    })
}

/// Returns a spinner, which is hidden unless stderr is a terminal.
pub(super) fn spinner(style: &str) -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template(style).expect("the template is valid");
    ProgressBar::new_spinner().with_style(style)
}
