//! `aether doc watch`.

use aether_node_api::{
    client::{ClientError, Events},
    documents::DocumentEvent,
};
use aether_node_frame::terminal::{Common, Connected, NoNode, Output, output, watch_for};
use anyhow::bail;
use futures::{FutureExt as _, StreamExt as _};

use super::{connect, diff::difference, is_unlisted, printable};
use crate::{
    documents::cli::{DocArgs, DocWatchArgs},
    spaces::commands::watch::with_notes,
};

pub(super) async fn watch(common: &Common, args: &DocWatchArgs) -> anyhow::Result<()> {
    let DocWatchArgs { paper: doc, count, timeout } = args;
    let node = connect(common, doc)?;
    let events = node.client.watch_document(&doc.space, &doc.name).await;
    let events = node.explain(events)?;
    let first = node.client.document(&doc.space, &doc.name, None).await.ok();
    let work =
        Box::pin(with_notes(&node, &doc.space, print(common.output, &node, doc, events, *count)));
    let ended = watch_for(*timeout, *count, "not all changes arrived", work).await;
    // The stream of a node that still serves the space ends only with the document.
    if ended.as_ref().is_err_and(anyhow::Error::is::<NoNode>) {
        if is_unlisted(&node, doc).await {
            bail!("the document {:?} was deleted", doc.name);
        }
        if let Some(first) = first
            && lacks_version(&node, doc, &first.version).await
        {
            bail!("the document {:?} was renewed: watch it again", doc.name);
        }
    }
    ended
}

async fn lacks_version(node: &Connected, doc: &DocArgs, version: &[String]) -> bool {
    let found = node.client.document(&doc.space, &doc.name, Some(version)).await;
    matches!(found, Err(ClientError::Refused(problem)) if problem.status == 404)
}

async fn print(
    form: Output,
    node: &Connected,
    doc: &DocArgs,
    mut events: Events<DocumentEvent>,
    count: Option<u64>,
) -> anyhow::Result<()> {
    let mut left = count;
    let mut shown = String::new();
    if form == Output::Table {
        // Changes made between subscribing and this read may already be part of the initial text,
        // and are then not shown as a diff.
        shown = printable(node, doc, None).await?;
    }
    output::note(&format!("watching {}", output::sanitize(&doc.name)));
    while left != Some(0) {
        let event = next(&mut events).await?;
        if form == Output::Json {
            output::line(&serde_json::to_string(&event)?)?;
        } else {
            // Drain queued events: the text read next includes their changes.
            while let Some(event) = next(&mut events).now_or_never() {
                event?;
            }
            let now = printable(node, doc, None).await?;
            let difference = difference(&shown, &now, 0, output::is_coloured());
            shown = now;
            if difference.is_empty() {
                continue;
            }
            output::line(difference.trim_end())?;
        }
        if event != DocumentEvent::Missed {
            left = left.map(|left| left - 1);
        }
    }
    Ok(())
}

async fn next(events: &mut Events<DocumentEvent>) -> anyhow::Result<DocumentEvent> {
    match events.next().await {
        Some(event) => Ok(event?),
        None => Err(NoNode("the node has stopped".to_owned()).into()),
    }
}
