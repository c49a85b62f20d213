//! What `aether doctor` says about the sites that the node serves.

use std::{collections::BTreeMap, time::Duration};

use aether_cdn::{Edge, EdgeState, EdgeStatus, Obstacle, hosting::SiteHost};
use aether_mesh::access::wall_now;
use aether_node_api::{diagnosis::Finding, sites::edges::SiteCertificate};
use aether_node_frame::findings::{critical, info, is_brief, limited, problem};
use futures::future::join_all;
use tokio::time::timeout;

/// How long a diagnosis waits for the checks of the origin servers.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a loop is reported after it was last seen.
const RECENT: Duration = Duration::from_secs(600);

pub(super) async fn diagnose(host: &SiteHost) -> Vec<Finding> {
    let mut findings = Vec::new();
    if host.is_draining() {
        let says = "this edge is draining: it is not ready, and DNS leaves it out";
        findings.push(info("site", says, Some("to end that, run `aether cdn drain --off`")));
    }
    let further = host.hosts().into_iter().map(|(name, site)| (Some(name), site));
    let sites = [(None, host.first())].into_iter().chain(further);
    let all = sites.map(async |(name, site)| of_site(name.as_deref(), site.edge()).await);
    findings.extend(join_all(all).await.into_iter().flatten());
    let mut findings = limited(findings, "aether cdn status");
    let certificates = host.certificates().into_iter().map(SiteCertificate::from);
    findings.extend(certificates.map(|certificate| certificate.finding(wall_now())));
    findings
}

async fn of_site(host: Option<&str>, edge: &Edge) -> Vec<Finding> {
    let flag = host.map(|host| format!(" --host {host}")).unwrap_or_default();
    let mut findings = Vec::new();
    if !is_brief() {
        findings.extend(ask_around(edge, &flag).await);
    }
    let roster = edge.roster();
    findings.extend(of_own_edge(&roster[0], edge, &flag));
    findings.extend(of_other_edges(&roster, &flag));
    findings.extend(of_source(edge, &flag));
    for finding in &mut findings {
        finding.says.insert_str(0, &host.map(|host| format!("{host}: ")).unwrap_or_default());
    }
    findings
}

/// Checks the origin servers, and returns the findings that take more than the edge's state.
async fn ask_around(edge: &Edge, flag: &str) -> Vec<Finding> {
    let checked = timeout(CHECK_TIMEOUT, edge.check_origins());
    let (_, rival, hidden) = tokio::join!(checked, edge.rival(), edge.hidden_files());
    let rival = rival.map(|(peer, name)| {
        let says = format!("node {peer} serves {name} too, but for another site");
        let setting = match flag.strip_prefix(" --host ") {
            Some(host) => format!("{host}=TICKET in cdn.hosts"),
            None => "`--site TICKET`".to_owned(),
        };
        let advice = format!(
            "if one of the two has lost its data, restart it with {setting}, using the ticket that \
             `aether cdn status{flag}` prints at the other"
        );
        problem("site", &says, Some(&advice))
    });
    let hidden = hidden.first().map(|example| {
        let says = format!("visitors can get {} hidden files, such as /{example}", hidden.len());
        let advice = format!("to leave them out, run `aether cdn publish{flag} FOLDER`");
        info("site", &says, Some(&advice))
    });
    rival.into_iter().chain(hidden).collect()
}

/// Returns each of an edge's obstacles, with what it keeps the edge from serving.
fn obstacles(edge: &EdgeStatus) -> BTreeMap<Obstacle, String> {
    let describe = |obstacle: &Obstacle| {
        let mut names = edge.unserved.iter().filter(|(_, why)| *why == obstacle);
        let what = match (names.next(), names.count()) {
            (None, _) => "the site".to_owned(),
            (Some((name, _)), 0) => name.clone(),
            (Some((name, _)), more) => format!("{name} and {more} more names"),
        };
        (*obstacle, what)
    };
    edge.obstacles.iter().chain(edge.unserved.values()).map(describe).collect()
}

fn advice(obstacle: Obstacle, flag: &str) -> String {
    match obstacle {
        Obstacle::NoSettings => "start another edge of the site, or give this one a newer ticket \
                                 or a seed; if no other is left, start it without the ticket"
            .to_owned(),
        Obstacle::NoSource => {
            format!("run `aether cdn publish{flag} FOLDER` or `aether cdn origin{flag} URL`")
        }
        Obstacle::OtherSite => "give all edges the same cdn.hosts".to_owned(),
        Obstacle::NoCertificate => {
            "give all edges the same cdn.domains; `aether cdn status` says why an order has failed"
                .to_owned()
        }
        Obstacle::Behind => {
            "check this edge's disk space and all edges' clocks, and mend what the \
                             log names; if the site's space was closed, open it"
                .to_owned()
        }
        Obstacle::OriginDown => format!(
            "start the servers and check the network, or name others: `aether cdn origin{flag} URL`"
        ),
        Obstacle::RuleOriginDown => {
            "start the server that the log names, or change its rule".to_owned()
        }
        Obstacle::MissingFiles => format!(
            "start an edge that holds them, make room on the disk and in blobs.quota, or run \
             `aether cdn publish{flag} FOLDER`"
        ),
        _ => format!("see `aether cdn status{flag}`"),
    }
}

fn of_own_edge(own: &EdgeStatus, edge: &Edge, flag: &str) -> Vec<Finding> {
    let finding = |(obstacle, what)| {
        let advice = advice(obstacle, flag);
        match obstacle {
            Obstacle::NoSource => Some(info("site", "nothing to serve yet", Some(&advice))),
            // That has a finding of its own.
            Obstacle::OriginDown if edge.all_servers_fail_checks() => None,
            _ => {
                let says = format!("this edge can't serve {what}: {obstacle}");
                Some(critical("site", &says, Some(&advice)))
            }
        }
    };
    obstacles(own).into_iter().filter_map(finding).collect()
}

fn of_other_edges(roster: &[EdgeStatus], flag: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    let runs = |edge: &&EdgeStatus| !matches!(edge.state, EdgeState::Silent | EdgeState::Stopped);
    for other in roster[1..].iter().filter(runs) {
        let mut faults = obstacles(other);
        faults.remove(&Obstacle::NoSource);
        findings.extend(faults.pop_first().map(|(obstacle, what)| {
            let says = format!("edge {} can't serve {what}: {obstacle}", other.peer);
            problem("site", &says, Some("run `aether doctor` there"))
        }));
    }
    for silent in roster.iter().filter(|edge| edge.state == EdgeState::Silent) {
        let says = format!("edge {} doesn't answer", silent.peer);
        let advice = "start it, or check the network; it is forgotten after five minutes";
        // Visitors miss an edge that DNS named, unless another has taken its address.
        let addresses = &silent.location.addresses;
        let mut successors = roster.iter().filter(runs);
        let is_replaced = successors.any(|edge| edge.location.addresses == *addresses);
        let finding = if addresses.is_empty() || is_replaced { info } else { problem };
        findings.push(finding("site", &says, Some(advice)));
    }
    let own_edges = roster.iter().filter(runs).filter(|edge| edge.partner.is_none());
    let copies: Vec<bool> = own_edges.filter_map(|edge| edge.holds_files).collect();
    if copies.len() > 1 && copies.iter().filter(|is_held| **is_held).count() == 1 {
        let advice = format!(
            "unless others are still fetching them, make room on their disks and in blobs.quota: \
             `aether cdn status{flag}` shows who holds them"
        );
        findings.push(problem("site", "only one edge holds the published files", Some(&advice)));
    }
    findings
}

fn of_source(edge: &Edge, flag: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    if edge.last_loop().is_some_and(|at| at.elapsed().unwrap_or_default() < RECENT) {
        let says = "an origin leads back to the site, so requests end with status 508";
        let advice = format!("name the server itself, not an edge: `aether cdn origin{flag} URL`");
        findings.push(critical("site", says, Some(&advice)));
    }
    if edge.is_in_maintenance() {
        let advice = format!("to open it, run `aether cdn maintenance{flag} --off`");
        findings.push(info("site", "closed for maintenance", Some(&advice)));
    }
    if edge.all_servers_fail_checks() {
        let says = "every origin fails its health checks, but still gets requests";
        let advice = format!(
            "start the servers, or correct them or their check: `aether cdn origin{flag} URL \
             --health PATH`"
        );
        findings.push(problem("site", says, Some(&advice)));
    }
    let servers = edge.servers();
    let left = servers.iter().filter(|server| server.is_asked).count();
    for server in servers.iter().filter(|server| !server.is_asked) {
        // Readers see findings, so the URL's password and path are left out.
        let url = reqwest::Url::parse(&server.url);
        let origin = url.map(|url| url.origin().ascii_serialization()).unwrap_or_default();
        let says = format!(
            "origin {origin} is failing and out of rotation; {left} of {} are left",
            servers.len()
        );
        let advice = format!("start that server, or name others: `aether cdn origin{flag} URL`");
        findings.push(problem("site", &says, Some(&advice)));
    }
    findings
}
