//! `aether cdn`, except for `run`.

mod explain;
mod partners;
mod purge;
mod rule;
mod status;
mod support;
mod warm;

use std::path::Path;

use aether_cdn::hosting::SiteHost;
use aether_node_api::sites::{SiteMaintenance, SiteReceipt, SiteSource};
use aether_node_frame::terminal::{Common, Connected, Output, Remote, output};
use aether_node_mesh::blobs::commands::follow;
use anyhow::{Context as _, ensure};

use super::cli::{SiteArgs, SiteCommand};

/// The name of the blob pin that keeps the currently published files.
const PIN: &str = "site";

const MAINTENANCE_PAGE: &str = "<!doctype html><meta name=viewport content='width=device-width'>\
    <title>Maintenance</title><body style='font: 1.2em system-ui; margin: 20vh 1em; \
    text-align: center'><h1>Back soon</h1><p>This site is down for maintenance.";

pub(crate) async fn cdn(common: &Common, command: SiteCommand) -> anyhow::Result<()> {
    match command {
        SiteCommand::Status(place) => status::show(common, &place).await,
        SiteCommand::Explain { asked, place } => explain::run(common, &place, asked).await,
        SiteCommand::Maintenance { page, off, place: SiteArgs { host, remote } } => {
            let page = page.as_deref().map_or(Ok(MAINTENANCE_PAGE.to_owned()), read_page)?;
            let node = Connected::new(common, &remote)?;
            let page = (!off).then_some(page);
            let receipt =
                node.client.set_maintenance(host.as_deref(), &SiteMaintenance { page }).await;
            print_receipt(common.output, &node.explain(receipt)?)
        }
        SiteCommand::Publish { folder, place } => publish(common, &place, &folder).await,
        SiteCommand::Origin { urls, health, place: SiteArgs { host, remote } } => {
            let node = Connected::new(common, &remote)?;
            let source = SiteSource::Servers { urls, health };
            let receipt = node.client.set_source(host.as_deref(), &source).await;
            print_receipt(common.output, &node.explain(receipt)?)
        }
        SiteCommand::Rule { rule, place } => rule::run(common, &place, rule).await,
        SiteCommand::Drain { off, remote } => drain(common, &remote, !off).await,
        SiteCommand::Partner(command) => partners::run(common, command).await,
        SiteCommand::Warm { paths, from, place } => {
            warm::run(common, &place, paths, from.as_deref()).await
        }
        SiteCommand::Purge { meant, place } => purge::run(common, &place, meant).await,
    }
}

async fn drain(common: &Common, remote: &Remote, is_draining: bool) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    let receipt = node.explain(node.client.drain_edge(is_draining).await)?;
    let roster = node.explain(node.client.site_details(None).await)?.roster;
    if is_draining && roster.iter().all(|edge| edge.state != "ready") {
        output::note("warning: no edge is ready, so DNS still returns the draining edges");
    } else if is_draining && roster.first().is_some_and(|own| !own.addresses.is_empty()) {
        tokio::time::sleep(SiteHost::DNS_DELAY).await;
        let roster = node.explain(node.client.site_details(None).await)?.roster;
        let drains = roster.first().is_some_and(|own| own.state == "draining");
        ensure!(drains, "draining was cancelled by a restart or by `drain --off`");
    }
    if common.output == Output::Json {
        return Ok(output::json(&receipt)?);
    }
    let state = if is_draining { "draining" } else { "accepting clients" };
    Ok(output::line(&format!("{state}; confirmed by {} of {} edges", receipt.done, receipt.edges))?)
}

fn read_page(file: &Path) -> anyhow::Result<String> {
    let bytes = std::fs::read(file).with_context(|| format!("can't read {}", file.display()))?;
    String::from_utf8(bytes).with_context(|| format!("{} is not valid UTF-8", file.display()))
}

async fn publish(common: &Common, place: &SiteArgs, folder: &Path) -> anyhow::Result<()> {
    let node = Connected::new(common, &place.remote)?;
    let host = place.host.as_deref();
    let before = node.explain(node.client.site(host).await)?.source;
    let folder = folder.canonicalize();
    let folder = folder.context("folder not found")?;
    ensure!(folder.is_dir(), "{} is a file: publish the folder that contains it", folder.display());
    let pin = host.map_or_else(|| PIN.to_owned(), |host| format!("{PIN} {host}"));
    let events = node.explain(node.client.add_blob(&folder, Some(&pin)).await)?;
    let added = follow(events, "adding").await?;
    let source = SiteSource::Files(added.id.clone());
    let receipt = node.explain(node.client.set_source(host, &source).await)?;
    if let Some(SiteSource::Files(old)) = before.filter(|before| *before != source) {
        // The old folder may have been published, and pinned, by another node.
        let _ = node.client.unpin_blob(&old, &pin).await;
    }
    print_receipt(common.output, &receipt)
}

/// Prints how many edges applied a change.
fn print_receipt(output: Output, receipt: &SiteReceipt) -> anyhow::Result<()> {
    if output == Output::Json {
        return Ok(output::json(receipt)?);
    }
    let SiteReceipt { edges, done, responses, took } = receipt;
    Ok(output::line(&format!(
        "applied by {done} of {edges} edges in {took} ms; {responses} cached responses purged"
    ))?)
}
