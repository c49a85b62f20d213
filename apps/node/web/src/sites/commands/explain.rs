//! `aether cdn explain`.

use aether_node_api::sites::{
    SiteEdge, SiteExplanation, SiteVariant,
    rules::{SiteRuleVerdict, SiteVisit},
};
use aether_node_frame::terminal::{Common, Connected, Output, output};
use reqwest::Url;
use serde::Serialize;

use super::rule::arguments;
use crate::sites::cli::{SiteArgs, cache::ExplainArgs};

#[derive(Serialize)]
struct Explained {
    #[serde(flatten)]
    cache: SiteExplanation,
    rules: Vec<SiteRuleVerdict>,
}

pub(super) async fn run(
    common: &Common,
    place: &SiteArgs,
    args: ExplainArgs,
) -> anyhow::Result<()> {
    let node = Connected::new(common, &place.remote)?;
    let mut host = place.host.clone();
    let mut visit = SiteVisit::default();
    visit.cookies = args.cookie;
    visit.client = args.client;
    visit.method = args.method;
    if let Some(url) = Url::parse(&args.url).ok().filter(Url::has_host) {
        let name = url.host_str().unwrap_or_default().trim_end_matches('.');
        let hosts = node.explain(node.client.site(None).await)?.hosts;
        host = host.or_else(|| hosts.into_iter().find(|host| host == name));
        visit.path = [url.path()].into_iter().chain(url.query()).collect::<Vec<_>>().join("?");
        visit.host =
            Some(url.port().map_or_else(|| name.to_owned(), |port| format!("{name}:{port}")));
        visit.secure = url.scheme() == "https";
    } else {
        visit.path = args.url;
        visit.host.clone_from(&host);
    }
    let cache = node.explain(node.client.explain_path(host.as_deref(), &visit.path).await)?;
    let rules = node.explain(node.client.explain_rules(host.as_deref(), &visit).await)?;
    if common.output == Output::Json {
        return Ok(output::json(&Explained { cache, rules })?);
    }
    let mut lines: Vec<_> = rules.iter().flat_map(|rule| verdict(rule, &cache.edges)).collect();
    lines.extend(cache.edges.iter().enumerate().flat_map(|(at, known)| edge(known, at == 0)));
    let lines: Vec<String> = lines.iter().map(|line| output::sanitize(line)).collect();
    Ok(output::line(&lines.join("\n"))?)
}

fn verdict(verdict: &SiteRuleVerdict, edges: &[SiteEdge]) -> Vec<String> {
    let rule = &verdict.rule;
    let label = if verdict.outcome == "applies" { "rule" } else { "skipped rule" };
    let mut lines = vec![format!("{label} {}", arguments(rule))];
    lines.extend(verdict.reasons.iter().map(|reason| format!("  {reason}")));
    let mut directives = rule.control.iter().flat_map(|control| control.split(',')).map(str::trim);
    let forbids = directives.any(|directive| ["private", "no-store"].contains(&directive));
    let mut reasons = edges.iter().filter_map(|edge| Some(&edge.uncached.as_ref()?.reason[..]));
    let refusal = reasons.find(|reason| ["private", "no-store"].contains(reason));
    match refusal {
        _ if !verdict.controls || forbids || rule.share_private => {}
        _ if rule.bypass => {
            lines.push("  the request goes to the origin, and its response isn't stored".to_owned())
        }
        Some(reason) => lines.push(format!(
            "  its lifetime doesn't override {reason}; if all visitors may see the response, add \
             --share-private"
        )),
        None => {}
    }
    lines
}

fn edge(SiteEdge { peer, answered, stored, uncached }: &SiteEdge, is_self: bool) -> Vec<String> {
    let mut lines = vec![format!("edge {peer}{}", if is_self { " (this node)" } else { "" })];
    lines.extend(stored.iter().map(variant));
    lines.extend(match (answered, uncached) {
        (false, _) => Some("  no response".to_owned()),
        (_, Some(uncached)) => Some(format!("  not cached: {}", uncached.advice)),
        _ => {
            stored.is_empty().then(|| "  not cached: not requested recently, or purged".to_owned())
        }
    });
    lines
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
