//! Nodes serve a site from their caches. All clients arrive at once, yet the origin gets one
//! request per page. Purged pages are refetched by whichever edge gets the request. Stale pages are
//! served while the origin is down, and the remaining edges keep serving when one is killed.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use axum::{Router, http::Uri};
use futures::future::join_all;
use tokio::{net::TcpListener, task::JoinSet};

use super::form;
use crate::{
    lab::{Lab, now},
    report::float,
};

const STAGE: &str = "edge";

/// The number of nodes that serve the site.
const EDGES: usize = 3;
/// The number of pages. The last one is large.
const PAGES: usize = 40;
/// The number of clients per edge. Each requests all pages.
const CLIENTS: usize = 5;
/// The pages' max-age in seconds, chosen to expire shortly after the origin goes down.
const MAX_AGE: u64 = 12;

/// The number of requests for each page.
type RequestCounts = Arc<Mutex<BTreeMap<String, usize>>>;

/// An in-process web server that runs until it is dropped.
struct Origin {
    url: String,
    requests: RequestCounts,
    _server: JoinSet<()>,
}

impl Origin {
    async fn start() -> Result<Self> {
        let (listener, requests) =
            (TcpListener::bind("127.0.0.1:0").await?, RequestCounts::default());
        let (url, counted) = (format!("http://{}", listener.local_addr()?), requests.clone());
        let answer = move |uri: Uri| async move {
            let mut counted = counted.lock().unwrap_or_else(PoisonError::into_inner);
            *counted.entry(uri.path().to_owned()).or_default() += 1;
            ([("cache-control", format!("max-age={MAX_AGE}"))], page(uri.path()))
        };
        let mut server = JoinSet::new();
        server.spawn(async move {
            // The server stops with the stage.
            let _ = axum::serve(listener, Router::new().fallback(answer)).await;
        });
        Ok(Self { url, requests, _server: server })
    }

    /// Returns the number of requests since the last call, and the maximum for any one page.
    fn take_counts(&self) -> (usize, usize) {
        let requests =
            std::mem::take(&mut *self.requests.lock().unwrap_or_else(PoisonError::into_inner));
        (requests.values().sum(), requests.values().copied().max().unwrap_or_default())
    }
}

/// Returns the content of a page: between a few bytes and a megabyte.
fn page(path: &str) -> String {
    let is_large = path.ends_with(&format!("/{}", PAGES - 1));
    format!("{path}\n").repeat(if is_large { 120_000 } else { path.len() * 10 })
}

pub(super) async fn run(lab: &mut Lab) -> Result<()> {
    let origin = Origin::start().await?;
    let nodes = lab.draw_nodes(EDGES.min(lab.nodes()));
    let edges = open(lab, &nodes, &origin.url).await?;
    let started = now();

    let wrong = visit(&edges).await?;
    let (requests, most) = origin.take_counts();
    lab.report.time(STAGE, "all pages for all clients at once", started.elapsed());
    lab.report.none(STAGE, "wrong pages", wrong);
    lab.report.check(STAGE, "requests to the origin", float(requests), "", requests == PAGES);
    lab.report.check(STAGE, "the most for one page", float(most), "", most == 1);
    let wrong = visit(&edges).await?;
    lab.report.none(STAGE, "wrong pages, again", wrong);
    lab.report.none(STAGE, "requests to the origin, again", origin.take_counts().0);

    let purged = lab.cluster.nodes()[nodes[0]].api()?.purge("/1").await?;
    let is_done = (purged.edges, purged.done) == (edges.len(), edges.len());
    lab.report.check(STAGE, "edges that have purged", float(purged.done), "", is_done);
    let matching = (0..PAGES).filter(|page| page.to_string().starts_with('1')).count();
    let wrong = visit(&edges).await?;
    let (requests, _) = origin.take_counts();
    lab.report.none(STAGE, "wrong pages, purged", wrong);
    lab.report.check(
        STAGE,
        "requests for what was purged",
        float(requests),
        "",
        requests == matching,
    );

    miss_a_purge(lab, &nodes, &edges).await?;
    let wrong = visit(&edges).await?;
    lab.report.none(STAGE, "wrong pages, all have purged", wrong);

    drop(origin);
    tokio::time::sleep(Duration::from_secs(MAX_AGE).saturating_sub(started.elapsed())).await;
    let wrong = visit(&edges).await?;
    lab.report.none(STAGE, "wrong pages, without the origin", wrong);
    lab.kill(&nodes[..1])?;
    let wrong = visit(&edges[1..]).await?;
    lab.report.none(STAGE, "wrong pages, an edge killed", wrong);
    let timeout = lab.timeout();
    lab.cluster.launch(&nodes[..1], timeout).await?;
    form::wait(lab).await.map(drop)
}

/// Purges while an edge node is suspended, and checks that it applies the purge after resuming.
async fn miss_a_purge(lab: &mut Lab, nodes: &[usize], edges: &[String]) -> Result<()> {
    let (Some(away), Some(url)) = (nodes.last(), edges.last()) else { return Ok(()) };
    lab.cluster.stop(*away)?;
    let purged = lab.cluster.nodes()[nodes[0]].api()?.purge("/3").await?;
    lab.cluster.go_on(*away)?;
    let is_done = purged.done == edges.len() - 1;
    lab.report.check(STAGE, "edges that purge, one away", float(purged.done), "", is_done);
    let (started, timeout, http) = (now(), lab.timeout(), crate::api::Api::client()?);
    loop {
        let answer = http.get(format!("{url}/35")).send().await?;
        let status = answer.headers().get_all("cache-status").iter().next_back();
        // `uri-miss` means that the edge no longer has the page cached.
        if status
            .and_then(|status| status.to_str().ok())
            .is_some_and(|status| status.contains("uri-miss"))
        {
            lab.report.time(STAGE, "until it has purged, too", started.elapsed());
            return Ok(());
        }
        ensure!(started.elapsed() < timeout, "an edge did not catch up on a missed purge");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Creates the site on the first node and has the others join. Returns each edge's URL.
async fn open(lab: &mut Lab, nodes: &[usize], origin: &str) -> Result<Vec<String>> {
    let (first, others) = nodes.split_first().context("no edge nodes")?;
    let listen = ("AETHER_CDN__LISTEN", "127.0.0.1:0".to_owned());
    let from = ("AETHER_CDN__ORIGIN", origin.to_owned());
    super::restart_with(lab, *first, &[listen.clone(), from]).await?;
    let ticket = lab.cluster.nodes()[*first].api()?.site().await?.ticket;
    let settings = [listen, ("AETHER_CDN__SITE", ticket)];
    for node in others {
        super::restart_with(lab, *node, &settings).await?;
    }
    let (started, timeout) = (now(), lab.timeout());
    let mut urls = Vec::new();
    for node in nodes {
        let api = lab.cluster.nodes()[*node].api()?;
        let site = loop {
            let site = api.site().await?;
            if site.edges == nodes.len() {
                break site;
            }
            ensure!(started.elapsed() < timeout, "only {} edges know each other", site.edges);
            tokio::time::sleep(Duration::from_millis(100)).await;
        };
        urls.push(site.url);
    }
    // A purge that reaches every edge shows that all edges agree on the site and are fully
    // connected. Until then, a restarted edge may still be dialed at its old address.
    for node in nodes {
        let api = lab.cluster.nodes()[*node].api()?;
        while api.purge("/").await?.done < nodes.len() {
            ensure!(started.elapsed() < timeout, "not all edges reach each other");
        }
    }
    Ok(urls)
}

/// Fetches all pages from all edges, each client in a different order. Returns the number of wrong
/// responses.
async fn visit(edges: &[String]) -> Result<usize> {
    let http = crate::api::Api::client()?;
    let client = async |number: usize| {
        let (mut wrong, edge) = (0, &edges[number % edges.len()]);
        for at in 0..PAGES {
            let path = format!("/{}", (at + number * 7) % PAGES);
            let got = async { http.get(format!("{edge}{path}")).send().await?.text().await };
            let got = got.await.unwrap_or_else(|error| format!("{error:?}"));
            if got != page(&path) {
                println!("  {edge}{path} is {:.200}", got.lines().next().unwrap_or_default());
                wrong += 1;
            }
        }
        wrong
    };
    Ok(join_all((0..edges.len() * CLIENTS).map(client)).await.into_iter().sum())
}
