//! What `aether doctor` says about the sites that the node serves.

use aether_cdn::{Edge, hosting::SiteHost};
use aether_mesh::access::wall_now;
use aether_node_api::{diagnosis::Finding, sites::edges::SiteCertificate};
use aether_node_frame::findings::{info, limited, problem};

pub(super) fn diagnose(host: &SiteHost) -> Vec<Finding> {
    let mut findings = Vec::new();
    if host.is_draining() {
        let says = "this edge is draining: it is not ready, and DNS leaves it out";
        findings.push(info("site", says, Some("to end that, run `aether cdn drain --off`")));
    }
    findings.extend(of_site(None, host.first().edge()));
    for (name, site) in host.hosts() {
        findings.extend(of_site(Some(&name), site.edge()));
    }
    let mut findings = limited(findings, "aether cdn status");
    let certificates = host.certificates().into_iter().map(SiteCertificate::from);
    findings.extend(certificates.map(|certificate| certificate.finding(wall_now())));
    findings
}

fn of_site(host: Option<&str>, edge: &Edge) -> Vec<Finding> {
    let prefix = host.map(|host| format!("{host}: ")).unwrap_or_default();
    let flag = host.map(|host| format!(" --host {host}")).unwrap_or_default();
    let mut findings = Vec::new();
    if edge.source().is_none() {
        let advice =
            format!("run `aether cdn publish{flag} FOLDER` or `aether cdn origin{flag} URL`");
        findings.push(info("site", &format!("{prefix}nothing to serve yet"), Some(&advice)));
    }
    if edge.is_in_maintenance() {
        let advice = format!("to open it, run `aether cdn maintenance{flag} --off`");
        findings.push(info("site", &format!("{prefix}closed for maintenance"), Some(&advice)));
    }
    if edge.all_servers_fail_checks() {
        let says = format!("{prefix}every origin fails its health checks, but still gets requests");
        let advice = format!(
            "start the servers, or correct them or their check: `aether cdn origin{flag} URL \
             --health PATH`"
        );
        findings.push(problem("site", &says, Some(&advice)));
    }
    let servers = edge.servers();
    let left = servers.iter().filter(|server| server.is_asked).count();
    for server in servers.iter().filter(|server| !server.is_asked) {
        // Readers see findings, so the URL's password and path are left out.
        let url = reqwest::Url::parse(&server.url);
        let origin = url.map(|url| url.origin().ascii_serialization()).unwrap_or_default();
        let says = format!(
            "{prefix}origin {origin} is failing and out of rotation; {left} of {} are left",
            servers.len()
        );
        let advice = format!("start that server, or name others: `aether cdn origin{flag} URL`");
        findings.push(problem("site", &says, Some(&advice)));
    }
    findings
}
