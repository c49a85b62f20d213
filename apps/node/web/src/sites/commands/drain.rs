//! `aether cdn drain`.

use std::time::Duration;

use aether_cdn::hosting::SiteHost;
use aether_node_api::sites::edges::SiteMember;
use aether_node_frame::terminal::{Common, Connected, Output, Remote, TimedOut, output};
use anyhow::ensure;
use tokio::time::{sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Starts or stops draining. With `patience`, first waits that long for an edge to take over.
pub(super) async fn drain(
    common: &Common,
    remote: &Remote,
    is_draining: bool,
    patience: Option<Duration>,
) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    if let Some(patience) = patience {
        wait_for_others(&node, patience).await?;
    }
    let receipt = node.explain(node.client.drain_edge(is_draining).await)?;
    let roster = node.explain(node.client.site_details(None).await)?.roster;
    if is_draining && roster.iter().all(|edge| edge.state != "ready") {
        output::note("warning: no edge is ready, so DNS still returns the draining edges");
    } else if is_draining && roster.first().is_some_and(|own| !own.addresses.is_empty()) {
        sleep(SiteHost::DNS_DELAY).await;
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

async fn wait_for_others(node: &Connected, patience: Duration) -> anyhow::Result<()> {
    // If the node can't say, the request to drain shows why.
    let awaited = async || {
        let sites = node.client.sites().await.unwrap_or_default();
        // If no other edge runs, DNS goes on naming this one, so draining does no harm.
        let runs = |edge: &SiteMember| ["ready", "starting", "unable"].contains(&&edge.state[..]);
        let shared = sites.iter().filter(|site| site.roster.iter().skip(1).any(runs));
        shared.flat_map(|site| &site.waits_for).next().map(|why| output::sanitize(why))
    };
    let Some(mut why) = awaited().await else { return Ok(()) };
    output::note(&format!("waiting for {why}"));
    let waited = timeout(patience, async {
        while let Some(still) = awaited().await {
            why = still;
            sleep(POLL_INTERVAL).await;
        }
    });
    let waited = waited.await;
    let late = format!("not draining: waited {patience:?} for {why}; mend that, or pass --force");
    Ok(waited.map_err(|_| TimedOut(late))?)
}
