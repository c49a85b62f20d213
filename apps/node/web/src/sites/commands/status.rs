//! `aether cdn status`.

use aether_node_api::sites::{
    Site, SiteServer, SiteSource, SiteUncached,
    edges::{SiteDetails, SiteFigures, SiteMember, SiteObstacle},
};
use aether_node_frame::terminal::{Common, Connected, Output, output};
use indicatif::HumanBytes;
use serde::Serialize;

use crate::sites::cli::SiteArgs;

#[derive(Serialize)]
struct Status {
    #[serde(flatten)]
    site: Site,
    #[serde(flatten)]
    details: SiteDetails,
}

pub(super) async fn show(common: &Common, place: &SiteArgs) -> anyhow::Result<()> {
    let node = Connected::new(common, &place.remote)?;
    let host = place.host.as_deref();
    let mut site = node.explain(node.client.site(host).await)?;
    let details = node.explain(node.client.site_details(host).await)?;
    if common.output == Output::Json {
        return Ok(output::json(&Status { site, details })?);
    }
    if let Some(host) = host {
        site.url = url_for(&site.url, host).unwrap_or(site.url);
        site.hosts.retain(|other| !other.eq_ignore_ascii_case(host));
    }
    for other in node.client.sites().await.unwrap_or_default() {
        let Some(obstacle) = other.roster.first().and_then(|own| obstacles(own).next()) else {
            continue;
        };
        for host in site.hosts.iter_mut().filter(|host| other.hosts.contains(host)) {
            *host = format!("{host}; {obstacle}");
        }
    }
    let line = |(name, text): (&str, String)| format!("{name:<10} {}", output::sanitize(&text));
    Ok(output::line(&lines(site, &details).into_iter().map(line).collect::<Vec<_>>().join("\n"))?)
}

/// Returns the URL at which the node that serves its first site at `first` serves `host`.
fn url_for(first: &str, host: &str) -> Option<String> {
    let mut url = reqwest::Url::parse(first).ok()?;
    url.set_host(Some(host)).ok()?;
    Some(url.origin().ascii_serialization())
}

fn lines(site: Site, details: &SiteDetails) -> Vec<(&'static str, String)> {
    let mut lines = vec![("served at", site.url)];
    let closed = "for maintenance: see `aether cdn maintenance --off`";
    lines.extend(site.in_maintenance.then(|| ("closed", closed.to_owned())));
    let sources = match site.source {
        Some(SiteSource::Servers { .. }) => site.servers.iter().map(server).collect(),
        Some(SiteSource::Files(id)) => vec![format!("the folder {id}")],
        None if details.roster.first().is_some_and(|own| own.partner.is_some()) => {
            vec![
                "no source yet: the site's edges are unreachable, or the ticket is revoked"
                    .to_owned(),
            ]
        }
        None if details.roster.first().is_some_and(awaits_settings) => {
            vec![
                "not known yet: no other edge of the site has been reached; if none is left, \
                 start this one without the ticket"
                    .to_owned(),
            ]
        }
        None => vec!["no source yet: see `aether cdn publish` and `aether cdn origin`".to_owned()],
    };
    lines.extend(sources.into_iter().map(|source| ("from", source)));
    lines.extend(details.patterns.iter().map(|pattern| ("rule", super::rule::arguments(pattern))));
    lines.extend(site.hosts.into_iter().map(|host| ("also", host)));
    lines.extend(details.certificates.iter().map(|certificate| ("https", certificate.summary())));
    lines.push(("edges", site.edges.to_string()));
    for (index, member) in details.roster.iter().enumerate() {
        lines.push(("edge", edge(member, index == 0)));
        lines.extend(obstacles(member).map(|obstacle| ("", obstacle)));
    }
    lines.extend(details.partners.iter().map(|name| ("partner", partner(name, details))));
    lines.extend(figures(&details.figures));
    let size = site.bytes as f64 / f64::from(1 << 20);
    lines.push(("stored", format!("{} URLs, {size:.1} MiB", site.addresses)));
    lines.extend(site.uncached.iter().map(|reason| ("uncached", uncached(reason))));
    lines.push(("ticket", site.ticket));
    lines
}

fn partner(name: &String, details: &SiteDetails) -> String {
    match details.partners_with_certificates.contains(name) {
        true => format!("{name}, gets the certificates"),
        false => name.clone(),
    }
}

fn server(SiteServer { url, asked, latency_ms }: &SiteServer) -> String {
    match (asked, latency_ms) {
        (false, _) => format!("{url}, failing: out of rotation"),
        (true, Some(millis)) => format!("{url}, {millis} ms"),
        (true, None) => url.clone(),
    }
}

fn edge(member: &SiteMember, is_self: bool) -> String {
    let mut words = vec![format!("{} {}", member.peer, member.state)];
    words.extend(member.addresses.iter().map(|address| format!("at {address}")));
    words.extend(member.networks.iter().chain(&member.place).map(|near| format!("near {near}")));
    words.extend(member.partner.iter().map(|name| format!("run by partner {name}")));
    words.extend((member.holds_files == Some(true)).then(|| "holds the files".to_owned()));
    words.extend(is_self.then(|| "this node".to_owned()));
    words.join(", ")
}

fn awaits_settings(member: &SiteMember) -> bool {
    member.obstacles.iter().any(|obstacle| obstacle.kind == "no_settings")
}

/// Says what keeps an edge from serving, unless it is that the site has no source.
fn obstacles(member: &SiteMember) -> impl Iterator<Item = String> {
    let runs = !["silent", "stopped"].contains(&member.state.as_str());
    let shown =
        member.obstacles.iter().filter(move |obstacle| runs && obstacle.kind != "no_source");
    shown.map(|SiteObstacle { name, says, .. }| {
        format!("can't serve {}: {says}", name.as_deref().unwrap_or("the site"))
    })
}

fn figures(figures: &SiteFigures) -> Vec<(&'static str, String)> {
    let hits = figures.hits;
    let all = figures.hits + figures.misses;
    let share = match all {
        0 => "no requests yet".to_owned(),
        all => format!("{hits} of {all} requests, {:.1} %", hits as f64 * 100.0 / all as f64),
    };
    if figures.statuses.is_empty() {
        return vec![("hits", share)];
    }
    let statuses =
        figures.statuses.iter().map(|(status, count)| format!("{count} with status {status}"));
    let statuses = statuses.collect::<Vec<_>>().join(", ");
    let [sent, origin, peers] =
        [figures.bytes_sent, figures.origin_bytes, figures.peer_bytes].map(HumanBytes);
    let fetched = format!(
        "{origin} in {} requests to the origin, {peers} in {} from other edges",
        figures.origin_requests, figures.peer_responses
    );
    vec![("hits", share), ("sent", format!("{sent}; {statuses}")), ("fetched", fetched)]
}

fn uncached(SiteUncached { addresses, example, advice, .. }: &SiteUncached) -> String {
    let others =
        if *addresses > 1 { format!(" and {} more", addresses - 1) } else { String::new() };
    format!("{example}{others}: {advice}")
}
