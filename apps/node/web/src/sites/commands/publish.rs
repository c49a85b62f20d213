//! `aether cdn publish`.

use std::io::{self, IsTerminal as _};

use aether_node_api::{
    client::Events,
    sites::{
        SiteSource,
        publishing::{SitePublish, SitePublishEvent, SitePublished},
    },
};
use aether_node_frame::terminal::{Common, Connected, Output, output};
use anyhow::{Context as _, bail, ensure};
use futures::StreamExt as _;
use indicatif::{HumanBytes, ProgressBar};

use super::print_receipt;
use crate::sites::cli::{PublishArgs, SiteArgs};

/// A pin that a data folder may have on the published files, besides the edge's own.
const STORED_PIN: &str = "site";
/// How many of the paths that were left out are named.
const MAX_NAMED: usize = 10;

pub(super) async fn publish(
    common: &Common,
    place: &SiteArgs,
    args: PublishArgs,
) -> anyhow::Result<()> {
    let node = Connected::new(common, &place.remote)?;
    let host = place.host.as_deref();
    let before = node.explain(node.client.site(host).await)?.source;
    let folder = args.folder.canonicalize();
    let folder = folder.with_context(|| format!("folder not found: {}", args.folder.display()))?;
    ensure!(folder.is_dir(), "{} is a file: publish the folder that contains it", folder.display());
    let mut request = node.explain(SitePublish::new(&folder))?;
    request.hidden = args.hidden;
    request.include = args.include;
    request.copies = args.copies;
    request.drop_previous = args.drop_previous;
    request.allow_empty = args.allow_empty;
    let events = node.explain(node.client.publish_site(host, &request).await)?;
    let published = follow(events).await?;
    if let Some(SiteSource::Files(old)) = before {
        // Only the node that published the old folder has this pin.
        let _ = node.client.unpin_blob(&old, STORED_PIN).await;
    }
    note_left_out(&published.left_out);
    if published.files == 0 {
        output::note("warning: the folder has no files, so the site has no pages");
    }
    if published.holders == 1 && published.receipt.edges > 1 {
        output::note(
            "warning: no other edge holds the files, so the site fails if this one stops; \
             `aether doctor` at the others says why",
        );
    }
    if common.output == Output::Json {
        return Ok(output::json(&published)?);
    }
    let SitePublished { holders, receipt, .. } = published;
    output::note(&format!("the files are held by {holders} of {} edges", receipt.edges));
    print_receipt(common.output, &receipt)
}

async fn follow(mut events: Events<SitePublishEvent>) -> anyhow::Result<SitePublished> {
    let bar = match io::stderr().is_terminal() {
        true => ProgressBar::new_spinner().with_finish(indicatif::ProgressFinish::AndClear),
        false => ProgressBar::hidden(),
    };
    while let Some(event) = events.next().await {
        match event? {
            SitePublishEvent::Reading { bytes } => {
                bar.set_message(format!("reading the folder: {}", HumanBytes(bytes)));
            }
            SitePublishEvent::Copying { holders, edges } => {
                bar.set_message(format!("copying: {holders} of {edges} edges hold the files"));
            }
            SitePublishEvent::Published(published) => return Ok(published),
            SitePublishEvent::Failed { error } => bail!("{error}"),
            _ => {}
        }
    }
    bail!("the node has stopped: `aether cdn status` at another edge shows which folder is served")
}

fn note_left_out(paths: &[String]) {
    if paths.is_empty() {
        return;
    }
    let mut named = paths[..paths.len().min(MAX_NAMED)].join(", ");
    if paths.len() > MAX_NAMED {
        named += &format!(" and {} more", paths.len() - MAX_NAMED);
    }
    let named = output::sanitize(&named);
    output::note(&format!("left out as hidden: {named}; to publish one, pass --include NAME"));
}
