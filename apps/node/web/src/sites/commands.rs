//! `aether cdn`, except for `run`.

mod dns;
mod drain;
mod explain;
mod partners;
mod publish;
mod purge;
mod rule;
mod setup;
mod status;
mod support;
mod warm;

use std::path::Path;

use aether_node_api::sites::{SiteMaintenance, SiteReceipt, SiteSource};
use aether_node_frame::{
    terminal::{Common, Connected, Output, output},
    typed,
};
use anyhow::Context as _;

use super::cli::{SiteArgs, SiteCommand};

const MAINTENANCE_PAGE: &str = "<!doctype html><meta name=viewport content='width=device-width'>\
    <title>Maintenance</title><body style='font: 1.2em system-ui; margin: 20vh 1em; \
    text-align: center'><h1>Back soon</h1><p>This site is down for maintenance.";

pub(crate) async fn cdn(common: &Common, command: SiteCommand) -> anyhow::Result<()> {
    let before = setup::Before::look(common, &command).await;
    Box::pin(run(common, command)).await?;
    if let Some(before) = before {
        before.note_if_unchanged().await;
    }
    Ok(())
}

async fn run(common: &Common, command: SiteCommand) -> anyhow::Result<()> {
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
        SiteCommand::Publish { what, place } => publish::publish(common, &place, what).await,
        SiteCommand::Rollback(SiteArgs { host, remote }) => {
            let node = Connected::new(common, &remote)?;
            let receipt = node.client.roll_back_site(host.as_deref()).await;
            print_receipt(common.output, &node.explain(receipt)?)
        }
        SiteCommand::Origin { urls, health, place: SiteArgs { host, remote } } => {
            let node = Connected::new(common, &remote)?;
            let source = SiteSource::Servers { urls, health };
            let receipt = node.client.set_source(host.as_deref(), &source).await;
            print_receipt(common.output, &node.explain(receipt)?)
        }
        SiteCommand::Rule { rule, place } => rule::run(common, &place, *rule).await,
        SiteCommand::Drain { off, force, timeout, remote } => {
            let patience = (!off && !force).then_some(timeout);
            drain::drain(common, &remote, !off, patience).await
        }
        SiteCommand::Dns(command) => dns::dns(common, command).await,
        SiteCommand::Partner(command) => partners::run(common, command).await,
        SiteCommand::Warm { paths, from, place } => {
            warm::run(common, &place, paths, from.as_deref()).await
        }
        SiteCommand::Purge { meant, place } => purge::run(common, &place, meant).await,
    }
}

fn read_page(file: &Path) -> anyhow::Result<String> {
    let bytes = std::fs::read(file).with_context(|| format!("can't read {}", file.display()))?;
    typed::content(bytes).with_context(|| format!("{} is not valid UTF-8", file.display()))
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
