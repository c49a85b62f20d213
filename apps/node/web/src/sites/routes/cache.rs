//! Routes for a site's rules, and for what its edges have cached.

use std::sync::Arc;

use aether_cdn::{Explanation, PathRule, Purge, hosting::HostedSite};
use aether_node_api::{
    problem::Problem,
    sites::{
        SiteAddress, SiteEdge, SiteExplanation, SiteMeant, SitePurge, SiteReceipt, SiteRule,
        SiteWarmed,
        purges::{SitePurged, SitePurges},
        rules::{SitePattern, SiteRuleChange, SiteRuleVerdict, SiteVisit},
    },
};
use axum::{
    Json,
    extract::{Query, State},
    http::StatusCode,
};

use super::{find_site, problem, site_host};
use crate::sites::Api;

/// Maximum number of paths in one cache-warming request.
const MAX_PATHS: usize = 1000;

/// Returns each edge's cached responses for a path and their lifetimes, or the reason why the path
/// isn't cached.
#[utoipa::path(get, path = "/v1/cdn/explanation", params(SiteAddress), responses(
    (status = 200, body = SiteExplanation),
    (status = 404, description = "The node doesn't serve the site.", body = Problem),
    (status = 422, description = "Invalid path.", body = Problem),
))]
pub(super) async fn explain(
    State(api): State<Api>,
    Query(SiteAddress { host, path }): Query<SiteAddress>,
) -> Result<Json<SiteExplanation>, Problem> {
    let site = find_site(&api, &SiteMeant { host })?;
    let edge = site.edge();
    let path = path.as_deref().unwrap_or("/");
    let edges = edge.explain(path).await.map_err(problem)?.into_iter().map(|(peer, known)| {
        let answered = known.is_some();
        let Explanation { stored, uncached, .. } = known.unwrap_or_default();
        let bare = path.split('?').take(1).map(str::to_owned);
        let uncached = uncached.map(|reason| (reason, bare.collect()).into());
        let stored = stored.into_iter().map(Into::into).collect();
        SiteEdge { peer: peer.to_string(), answered, stored, uncached }
    });
    Ok(Json(SiteExplanation { rule: edge.rule_for(path).map(Into::into), edges: edges.collect() }))
}

/// Sets or removes a caching rule for part of a site. Rules override the origin servers' caching
/// headers.
#[utoipa::path(
    put,
    path = "/v1/cdn/rules",
    params(SiteMeant),
    request_body = SiteRule,
    responses(
        (status = 200, body = SiteReceipt),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "The rule has no known cache directive.", body = Problem),
    )
)]
pub(super) async fn rule(
    State(api): State<Api>,
    Query(query): Query<SiteMeant>,
    Json(SiteRule { prefix, control }): Json<SiteRule>,
) -> Result<Json<SiteReceipt>, Problem> {
    let receipt = find_site(&api, &query)?.edge().set_rule(&prefix, control.as_deref()).await;
    Ok(Json(receipt.map_err(problem)?.into()))
}

/// Purges cached responses on all nodes that serve a site, and reports which nodes confirmed.
#[utoipa::path(
    post,
    path = "/v1/cdn/purge",
    params(SiteMeant),
    request_body = SitePurge,
    responses(
        (status = 200, body = SiteReceipt),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "Exactly one scope must be given.", body = Problem),
    )
)]
pub(super) async fn purge(
    State(api): State<Api>,
    Query(query): Query<SiteMeant>,
    Json(purge): Json<SitePurge>,
) -> Result<Json<SiteReceipt>, Problem> {
    let is_soft = purge.soft;
    let wrong = "invalid purge request: specify exactly one of `path`, `prefix`, `tag` and `all`";
    let scope = purge.scope();
    let scope = scope.ok_or_else(|| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, wrong))?;
    let receipt = find_site(&api, &query)?.edge().purge(Purge { scope, is_soft }).await;
    Ok(Json(receipt.map_err(problem)?.into()))
}

/// Prefetches up to 1,000 paths on all nodes that serve a site, so that no client has to wait for
/// them.
#[utoipa::path(
    post,
    path = "/v1/cdn/warm",
    params(SiteMeant),
    request_body = Vec<String>,
    responses(
        (status = 200, body = SiteWarmed),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "Too many paths.", body = Problem),
    )
)]
pub(super) async fn warm(
    State(api): State<Api>,
    Query(query): Query<SiteMeant>,
    Json(paths): Json<Vec<String>>,
) -> Result<Json<SiteWarmed>, Problem> {
    let site = find_site(&api, &query)?;
    let edge = site.edge();
    if paths.len() > MAX_PATHS {
        let many = format!("too many paths: {}, the limit is {MAX_PATHS} per request", paths.len());
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, many));
    }
    Ok(Json(edge.warm(&paths).await.into()))
}

/// Sets the rule for a path pattern on all edges, replacing any with that pattern and the same
/// conditions.
#[utoipa::path(put, path = "/v1/cdn/patterns", params(SiteMeant), request_body = SitePattern,
    responses(
        (status = 200, body = SiteReceipt),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "The rule is invalid.", body = Problem),
    ))]
pub(super) async fn pattern(
    State(api): State<Api>,
    Query(query): Query<SiteMeant>,
    Json(rule): Json<SitePattern>,
) -> Result<Json<SiteReceipt>, Problem> {
    let site = find_site(&api, &query)?;
    let rule = rule.try_into().map_err(invalid)?;
    Ok(Json(site.edge().set_path_rule(rule).await.map_err(problem)?.into()))
}

/// Sets or removes a rule on all edges, and reports the rule that it replaced and the edges that
/// haven't applied it.
#[utoipa::path(post, path = "/v1/cdn/rules", operation_id = "changeCdnRule", params(SiteMeant),
    request_body = SitePattern,
    responses(
        (status = 200, body = SiteRuleChange),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "The rule is invalid.", body = Problem),
    ))]
pub(super) async fn change_rule(
    State(api): State<Api>,
    Query(query): Query<SiteMeant>,
    Json(rule): Json<SitePattern>,
) -> Result<Json<SiteRuleChange>, Problem> {
    let site = find_site(&api, &query)?;
    let rule = rule.try_into().map_err(invalid)?;
    check_hosts(&api, &site, &rule)?;
    Ok(Json(site.edge().change_rule(rule).await.map_err(problem)?.into()))
}

/// Refuses a rule for a host whose requests go to another site, where it would have no effect.
fn check_hosts(api: &Api, site: &Arc<HostedSite>, rule: &PathRule) -> Result<(), Problem> {
    let mut removal = PathRule::new(&rule.pattern);
    removal.conditions = rule.conditions.clone();
    let serving = site_host(api)?;
    let is_foreign =
        |host: &&String| serving.site(host).is_some_and(|other| !Arc::ptr_eq(&other, site));
    match rule.conditions.hosts.iter().find(is_foreign).filter(|_| *rule != removal) {
        Some(host) => Err(invalid(format!("{host} is another site: select it with --host {host}"))),
        None => Ok(()),
    }
}

/// Says for each rule whose pattern matches whether it applies to a request, or why not. Changes
/// nothing, and goes by the rules that this edge knows.
#[utoipa::path(post, path = "/v1/cdn/explanation/rules", operation_id = "explainCdnRules",
    params(SiteMeant), request_body = SiteVisit,
    responses(
        (status = 200, body = Vec<SiteRuleVerdict>),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "Invalid path or method.", body = Problem),
    ))]
pub(super) async fn explain_rules(
    State(api): State<Api>,
    Query(query): Query<SiteMeant>,
    Json(asked): Json<SiteVisit>,
) -> Result<Json<Vec<SiteRuleVerdict>>, Problem> {
    let site = find_site(&api, &query)?;
    let path = asked.path.clone();
    let verdicts = site.edge().explain_rules(&path, &asked.try_into().map_err(invalid)?);
    Ok(Json(verdicts.map_err(problem)?.into_iter().map(Into::into).collect()))
}

/// Purges up to 1,000 URLs, prefixes and tags on all edges, and reports the edges that haven't
/// confirmed and the purges that matched nothing. A whole URL is purged at the site that has its
/// host name in `cdn.hosts`, if any.
#[utoipa::path(post, path = "/v1/cdn/purges", operation_id = "purgeManyCdn", params(SiteMeant),
    request_body = SitePurges,
    responses(
        (status = 200, body = SitePurged),
        (status = 404, description = "The node doesn't serve the site.", body = Problem),
        (status = 422, description = "No purge, too many, or an invalid one.", body = Problem),
    ))]
pub(super) async fn purge_many(
    State(api): State<Api>,
    Query(query): Query<SiteMeant>,
    Json(purges): Json<SitePurges>,
) -> Result<Json<SitePurged>, Problem> {
    let site = find_site(&api, &query)?;
    let only_host = purges.only_host.clone();
    let purges = purges.into_purges();
    if purges.is_empty() {
        return Err(invalid(
            "nothing to purge: specify `urls`, `prefixes`, `tags` or `all`".to_owned(),
        ));
    }
    let report = match only_host {
        Some(host) => site_host(&api)?.purge_host(&site, &host, &purges).await,
        None => site_host(&api)?.purge_many(&site, &purges).await,
    };
    Ok(Json(SitePurged::new(&purges, &report.map_err(problem)?)))
}

fn invalid(why: String) -> Problem {
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why)
}
