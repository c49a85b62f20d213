//! `aether cdn`, except for `run`.

mod partners;
mod status;

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal as _},
    path::Path,
};

use aether_cdn::hosting::SiteHost;
use aether_node_api::sites::{
    SiteEdge, SiteMaintenance, SitePurge, SiteReceipt, SiteRule, SiteSource, SiteVariant,
    SiteWarmed, edges::SitePattern,
};
use aether_node_frame::terminal::{Common, Connected, Output, Remote, output};
use aether_node_mesh::blobs::commands::follow;
use anyhow::{Context as _, ensure};
use indicatif::{ProgressBar, ProgressStyle};

use super::cli::{PurgeArgs, RuleArgs, SiteArgs, SiteCommand};

/// The name of the blob pin that keeps the currently published files.
const PIN: &str = "site";

/// The number of paths per prefetch request.
const WARM_BATCH: usize = 100;

const MAINTENANCE_PAGE: &str = "<!doctype html><meta name=viewport content='width=device-width'>\
    <title>Maintenance</title><body style='font: 1.2em system-ui; margin: 20vh 1em; \
    text-align: center'><h1>Back soon</h1><p>This site is down for maintenance.";

pub(crate) async fn cdn(common: &Common, command: SiteCommand) -> anyhow::Result<()> {
    match command {
        SiteCommand::Status(place) => status::show(common, &place).await,
        SiteCommand::Explain { url, place } => explain(common, &place, &url).await,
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
        SiteCommand::Rule { rule, place } => set_rule(common, &place, rule).await,
        SiteCommand::Drain { off, remote } => drain(common, &remote, !off).await,
        SiteCommand::Partner(command) => partners::run(common, command).await,
        SiteCommand::Warm { paths, from, place } => {
            warm(common, &place, paths, from.as_deref()).await
        }
        SiteCommand::Purge { meant: target, soft, place: SiteArgs { host, remote } } => {
            let PurgeArgs { path, prefix, tag, all } = target;
            let node = Connected::new(common, &remote)?;
            let purge = SitePurge { path, prefix, tag, all, soft };
            let receipt = node.client.purge(host.as_deref(), &purge).await;
            let receipt = node.explain(receipt)?;
            print_receipt(common.output, &receipt)?;
            if let (Some(path), 0) = (&purge.path, receipt.responses) {
                let path = output::sanitize(path);
                let others = format!("; to purge {path} with query strings too, use --prefix");
                let others = if path.contains('?') { "" } else { &others };
                output::note(&format!("no cached responses found for {path}{others}"));
            }
            Ok(())
        }
    }
}

async fn set_rule(common: &Common, place: &SiteArgs, args: RuleArgs) -> anyhow::Result<()> {
    let node = Connected::new(common, &place.remote)?;
    let host = place.host.as_deref();
    let rule = SitePattern {
        pattern: args.pattern,
        control: args.control,
        ignore_query: args.ignore_query,
        set_headers: args.set_header,
        remove_headers: args.remove_header,
        redirect: args.redirect,
        temporary: args.temporary,
        origin: args.origin,
        _non_exhaustive: (),
    };
    let prefix = rule.pattern.clone();
    let control = rule.control.clone();
    let plain =
        SitePattern { pattern: prefix.clone(), control: control.clone(), ..Default::default() };
    // Send a plain prefix rule in the form that earlier releases also accept.
    let receipt = match rule == plain && !prefix.contains('*') {
        true => node.client.set_rule(host, &SiteRule { prefix, control }).await,
        false => node.client.set_pattern(host, &rule).await,
    };
    print_receipt(common.output, &node.explain(receipt)?)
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

async fn explain(common: &Common, place: &SiteArgs, url: &str) -> anyhow::Result<()> {
    let node = Connected::new(common, &place.remote)?;
    let mut host = place.host.clone();
    let mut path = url.to_owned();
    if let Some(url) = reqwest::Url::parse(url).ok().filter(reqwest::Url::has_host) {
        let hosts = node.explain(node.client.site(None).await)?.hosts;
        host = host.or_else(|| hosts.into_iter().find(|host| url.host_str() == Some(host)));
        path = [url.path()].into_iter().chain(url.query()).collect::<Vec<_>>().join("?");
    }
    let explanation = node.explain(node.client.explain_path(host.as_deref(), &path).await)?;
    if common.output == Output::Json {
        return Ok(output::json(&explanation)?);
    }
    let mut lines = Vec::new();
    if let Some(SiteRule { prefix, control }) = explanation.rule {
        lines.push(format!("rule {prefix} {}", control.unwrap_or_default()));
    }
    for (at, SiteEdge { peer, answered, stored, uncached }) in explanation.edges.iter().enumerate()
    {
        lines.push(format!("edge {peer}{}", if at == 0 { " (this node)" } else { "" }));
        lines.extend(stored.iter().map(variant));
        lines.extend(match (answered, uncached) {
            (false, _) => Some("  no response".to_owned()),
            (_, Some(uncached)) => Some(format!("  not cached: {}", uncached.advice)),
            _ => stored
                .is_empty()
                .then(|| "  not cached: not requested recently, or purged".to_owned()),
        });
    }
    let lines: Vec<String> = lines.iter().map(|line| output::sanitize(line)).collect();
    Ok(output::line(&lines.join("\n"))?)
}

fn variant(stored: &SiteVariant) -> String {
    let mut parts = vec![format!("  status {}", stored.status)];
    let how = if stored.sliced { " in slices" } else { "" };
    parts.extend(stored.bytes.map(|bytes| format!("{bytes} bytes{how}")));
    parts.push(match stored.ttl {
        ttl @ 1.. => format!("fresh for {ttl} s ({})", stored.because),
        _ => format!("must be revalidated before its next use ({})", stored.because),
    });
    let audience = match &stored.audience[..] {
        "anonymous" => "visitors without cookies",
        "cookies" => "visitors without Authorization",
        _ => "all visitors",
    };
    let base = stored.base.as_ref().map(|base| format!(" of {base}"));
    parts.push(format!("for {audience}{}", base.unwrap_or_default()));
    parts.extend(
        (!stored.varies.is_empty()).then(|| format!("varies by {}", stored.varies.join(" and "))),
    );
    parts.join(", ")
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

async fn warm(
    common: &Common,
    place: &SiteArgs,
    mut paths: Vec<String>,
    from: Option<&Path>,
) -> anyhow::Result<()> {
    if let Some(from) = from {
        let text = match from == Path::new("-") {
            true => io::read_to_string(io::stdin()),
            false => std::fs::read_to_string(from),
        };
        let text = text.with_context(|| format!("can't read {}", from.display()))?;
        paths.extend(text.lines().map(str::trim).filter(|line| !line.is_empty()).map(Into::into));
    }
    if let Some(wrong) = paths.iter().find(|path| !path.starts_with('/')) {
        anyhow::bail!("invalid path {wrong:?}: expected a leading / and no host name");
    }
    let node = Connected::new(common, &place.remote)?;
    let bar = match io::stderr().is_terminal() {
        true => ProgressBar::new(paths.len() as u64),
        false => ProgressBar::hidden(),
    };
    const STYLE: &str = "fetching {wide_bar} {pos} of {len} pages, {eta} left";
    bar.set_style(ProgressStyle::with_template(STYLE).expect("the template is valid"));
    let mut edges = 0;
    let mut done = usize::MAX;
    let mut missing = BTreeSet::new();
    for some in paths.chunks(WARM_BATCH) {
        let warmed = node.explain(node.client.warm(place.host.as_deref(), some).await)?;
        (edges, done) = (warmed.edges.max(edges), warmed.done.min(done));
        missing.extend(warmed.missing);
        bar.inc(some.len() as u64);
    }
    bar.finish_and_clear();
    let missing: Vec<String> = missing.into_iter().collect();
    if common.output == Output::Json {
        return Ok(output::json(&SiteWarmed { edges, done: done.min(edges), missing })?);
    }
    let there = paths.len() - missing.len();
    output::line(&format!("{there} pages cached by {} of {edges} edges", done.min(edges)))?;
    for path in missing {
        output::note(&format!("could not cache {}", output::sanitize(&path)));
    }
    Ok(())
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
