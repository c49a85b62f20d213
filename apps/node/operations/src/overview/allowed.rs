//! The routes that a node may ask of another: state, but never users' data, tickets or backups.

use aether_node_api::problem::Problem;
use axum::http::{StatusCode, uri::PathAndQuery};

const MAX_PATH: usize = 1024;

/// Each route as the route table writes it, and the query parameters that may be given. Gathering
/// needs only the reader's role, so all of these must need no more.
const ROUTES: &[(&str, &[&str])] = &[
    ("/v1/apps", &[]),
    ("/v1/broker", &[]),
    ("/v1/cdn/sites", &[]),
    ("/v1/chains", &[]),
    ("/v1/doctor", &["brief"]),
    ("/v1/groups", &[]),
    ("/v1/groups/{group}", &[]),
    ("/v1/groups/{group}/health", &[]),
    ("/v1/groups/{group}/members", &[]),
    ("/v1/ledgers", &[]),
    ("/v1/metrics/history", &["since"]),
    ("/v1/overview/report", &[]),
    ("/v1/peers", &[]),
    ("/v1/pipelines", &["stale"]),
    ("/v1/pmaps", &[]),
    ("/v1/queues", &["stale"]),
    ("/v1/replication", &["kind", "name"]),
    ("/v1/replication/health", &["kind", "name"]),
    ("/v1/services", &[]),
    ("/v1/services/calls", &[]),
    ("/v1/shardmaps", &[]),
    ("/v1/spaces", &[]),
    ("/v1/spaces/{space}/standing", &[]),
    ("/v1/spaces/{space}/sync", &[]),
    ("/v1/status", &[]),
    ("/v1/stores", &[]),
    ("/v1/stores/{store}/locks", &[]),
    ("/v1/streams", &["stale"]),
    ("/v1/topics", &[]),
    ("/v1/topics/status", &[]),
    ("/v1/topics/{name}/arrivals", &["limit"]),
    ("/v1/workers", &["stale"]),
];

/// Parses a path with its query, unless it can't be gathered.
///
/// Like the router, this compares segments before decoding them, so both find the same route. It
/// can't leave that to the router, because a viewer checks a path before it asks other nodes.
pub(super) fn check(target: &str) -> Result<PathAndQuery, Problem> {
    let invalid = |why: String| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why);
    if target.len() > MAX_PATH {
        let why = format!("the path has {} bytes: the limit is {MAX_PATH}", target.len());
        return Err(invalid(why));
    }
    let unlisted = || {
        let routes: Vec<_> = ROUTES.iter().map(|(route, _)| *route).collect();
        invalid(format!("{target:?} can't be gathered: use one of {}", routes.join(", ")))
    };
    let parsed = target.parse::<PathAndQuery>().ok().filter(|parsed| parsed.as_str() == target);
    let parsed = parsed.ok_or_else(unlisted)?;
    let found = ROUTES.iter().find(|(route, _)| matches(route, parsed.path()));
    let (route, keys) = found.ok_or_else(unlisted)?;
    for pair in parsed.query().into_iter().flat_map(|query| query.split('&')) {
        let key = pair.split_once('=').map_or(pair, |(key, _)| key);
        if !keys.contains(&key) {
            let why =
                format!("{route} can't be gathered with {key:?}: its parameters are {keys:?}");
            return Err(invalid(why));
        }
    }
    Ok(parsed)
}

fn matches(route: &str, path: &str) -> bool {
    let fits = |(wanted, given): (&str, &str)| match wanted.starts_with('{') {
        true => !matches!(given, "" | "." | ".."),
        false => wanted == given,
    };
    route.split('/').count() == path.split('/').count()
        && route.split('/').zip(path.split('/')).all(fits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_routes_and_parameters_pass() {
        assert!(check("/v1/doctor?brief=true").is_ok());
        assert!(check("/v1/topics/a%2Fb/arrivals").is_ok());
        for path in [
            "",
            "v1/status",
            "//v1/status",
            "/v1/status/",
            "/v1/status#x",
            "/v1/status?x=1",
            "/v1/%73tatus",
            "/v1/status/../broker/ticket",
            "/v1/groups/../members",
            "/v1/groups//members",
            "/v1/groups/g/ticket",
            "/v1/groups/g/ticket?/members",
            "/v1/groups/g/items/members",
            "/v1/doctor?brief=true&%62rief=1",
            "/v1/cdn",
            "/v1/overview",
            "/v1/overview/gather?path=/v1/status",
            &format!("/v1/groups/{}/members", "g".repeat(MAX_PATH)),
        ] {
            assert!(check(path).is_err(), "{path}");
        }
    }

    #[test]
    fn each_route_exists_and_needs_only_the_role_of_a_reader() {
        let golden = include_str!("../../../tests/golden/routes.txt");
        for (route, _) in ROUTES {
            let wanted = ["GET", route, "reader"];
            let is_wanted = |line: &str| line.split_whitespace().take(3).eq(wanted);
            assert!(golden.lines().any(is_wanted), "{route}");
        }
    }
}
