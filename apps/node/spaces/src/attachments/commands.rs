//! `aether attachment`.

use std::{
    io::{self, Write as _},
    path::Path,
    time::Duration,
};

use aether_node_api::client::Events;
use aether_node_frame::terminal::{
    Common, Connected, Output, is_stream, is_taken, output, save_as, unchanged, until_stopped,
};
use aether_store::files::Readers;
use anyhow::{Context as _, bail, ensure};
use bytes::{Bytes, BytesMut};
use futures::{StreamExt as _, stream};
use indicatif::HumanBytes;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};

use super::cli::{Attachment, Target};
use crate::spaces::commands::note_unread;

/// The number of bytes per file read.
const CHUNK: usize = 256 << 10;
const INTERRUPTED: &str = "the download was interrupted: run the command again";

pub(crate) async fn attachment(common: &Common, command: Attachment) -> anyhow::Result<()> {
    // A handler of Ctrl-C couldn't run while a pipe blocks, and has no file to delete.
    let may_block = matches!(&command, Attachment::Get { file, .. } if is_stream(file));
    let work = Box::pin(run(common, command));
    if may_block { work.await } else { until_stopped(false, work).await }
}

async fn run(common: &Common, command: Attachment) -> anyhow::Result<()> {
    match command {
        Attachment::Put { target, file, media_type } => {
            put(common, &target, &file, media_type.as_deref()).await
        }
        Attachment::Get { target, file, force, id, timeout } => {
            let is_stdout = file == Path::new("-");
            if !is_stdout && !force && is_taken(&file) {
                bail!("{} already exists; choose another name, or pass --force", file.display());
            }
            let node = connect(common, &target, timeout)?;
            let read = node.client.read_attachment(&target.space, &target.name, id.as_deref());
            let content = node.explain(read.await)?;
            if is_stdout { print(content).await } else { save(content, &file, force).await }
        }
        Attachment::List { space, prefix, remote } => {
            let node = Connected::new(common, &remote)?;
            list(common, &node, &space, &prefix.unwrap_or_default()).await
        }
        Attachment::Delete { target } => {
            let node = connect(common, &target, None)?;
            let Target { space, name, .. } = &target;
            let page = node.explain(node.client.attachments(space, name, None).await)?;
            ensure!(
                page.attachments.first().is_some_and(|file| file.name == *name),
                "attachment {name:?} not found on this node: see `aether attachment list`"
            );
            node.explain(node.client.remove_attachment(space, name).await)
        }
        Attachment::Keep { target, timeout } => {
            let node = connect(common, &target, timeout)?;
            let was_local = is_local(&node, &target).await;
            node.explain(node.client.keep_attachment(&target.space, &target.name).await)?;
            if was_local == Some(true) {
                output::note("the content was already on this node, which keeps it");
            }
            Ok(())
        }
        Attachment::Release { target } => {
            let node = connect(common, &target, None)?;
            let was_local = is_local(&node, &target).await;
            node.explain(node.client.release_attachment(&target.space, &target.name).await)?;
            unchanged::note_if(was_local == Some(false), "the content was not on this node");
            Ok(())
        }
    }
}

async fn is_local(node: &Connected, target: &Target) -> Option<bool> {
    let page = unchanged::look(node.client.attachments(&target.space, &target.name, None)).await?;
    page.attachments.first().filter(|file| file.name == target.name).map(|file| file.is_local)
}

fn connect(common: &Common, target: &Target, wait: Option<Duration>) -> anyhow::Result<Connected> {
    let mut node = Connected::new(common, &target.remote)?;
    if let Some(wait) = wait {
        node.client = node.client.look_for(wait);
    }
    Ok(node)
}

async fn put(
    common: &Common,
    target: &Target,
    file: &Path,
    media_type: Option<&str>,
) -> anyhow::Result<()> {
    let node = connect(common, target, None)?;
    let source: Box<dyn AsyncRead + Send + Unpin> = if file == Path::new("-") {
        Box::new(tokio::io::stdin())
    } else {
        ensure!(!file.is_dir(), "{} is a folder: put its files one by one", file.display());
        let opened = tokio::fs::File::open(file).await;
        Box::new(opened.with_context(|| format!("can't read {}", file.display()))?)
    };
    let content = stream::try_unfold(source, |mut source| async move {
        let mut chunk = BytesMut::with_capacity(CHUNK);
        let len = source.read_buf(&mut chunk).await?;
        Ok::<_, io::Error>((len > 0).then(|| (chunk.freeze(), source)))
    });
    let put = node.client.put_attachment(&target.space, &target.name, media_type, content);
    let added = node.explain(put.await)?;
    if common.output == Output::Json {
        output::json(&added)?;
    }
    Ok(())
}

async fn print(mut content: Events<Bytes>) -> anyhow::Result<()> {
    let mut out = tokio::io::stdout();
    while let Some(chunk) = content.next().await {
        out.write_all(&chunk.context(INTERRUPTED)?).await?;
    }
    Ok(out.flush().await?)
}

async fn save(mut content: Events<Bytes>, file: &Path, force: bool) -> anyhow::Result<()> {
    let failed = || format!("failed to write {}", file.display());
    let mut partial = save_as(file, Readers::Default).with_context(failed)?;
    while let Some(chunk) = content.next().await {
        partial.write_all(&chunk.context(INTERRUPTED)?).with_context(failed)?;
    }
    partial.commit(force).with_context(failed)
}

async fn list(common: &Common, node: &Connected, space: &str, prefix: &str) -> anyhow::Result<()> {
    let mut all = node.explain(node.client.attachments(space, prefix, None).await)?;
    note_unread(node, space).await;
    while let Some(after) = all.next.take() {
        let page = node.explain(node.client.attachments(space, prefix, Some(&after)).await)?;
        all.attachments.extend(page.attachments);
        all.next = page.next;
    }
    if common.output == Output::Json {
        return Ok(output::json(&all)?);
    }
    if all.attachments.is_empty() {
        output::note("no attachments; add one with `aether attachment put`");
        return Ok(());
    }
    let mut table = output::table(&["NAME", "TYPE", "SIZE", "HERE"]);
    for file in all.attachments {
        let name = output::sanitize(&file.name);
        for id in &file.conflicts {
            output::note(&format!("{name} hides a concurrent file: get that with --id {id}"));
        }
        let here = if file.is_local { "yes" } else { "no" };
        table.add_row([name, file.media_type, HumanBytes(file.size).to_string(), here.into()]);
    }
    Ok(output::line(&table.to_string())?)
}
