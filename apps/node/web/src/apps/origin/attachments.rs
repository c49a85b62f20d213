//! The files of an app's spaces. They go by plain HTTP, so that pictures have URLs.

use aether_node_api::{apps::AppResource, problem::Problem};
use aether_node_spaces::{spaces::routes::open_problem, users::guest_in};
use axum::{
    body::to_bytes,
    extract::Request,
    http::{Method, StatusCode},
    response::Response,
};
use percent_encoding::percent_decode_str;

use super::{
    call,
    guard::text,
    receipts::{self, Receipt},
    replays,
    visit::Visit,
    writes,
};
use crate::apps::{authorship::FILES, forbidden, grants, invalid};

/// The largest file that a browser keeps for a replay.
const MAX_REPLAY: usize = 64 << 20;

/// Answers for `SPACE` or `SPACE/NAME`, where `SPACE` is the name in a grant.
pub(super) async fn forward(
    visit: &Visit,
    path: &str,
    mut request: Request,
) -> Result<Response, Problem> {
    let (space, name) = path.split_once('/').unwrap_or((path, ""));
    let space = percent_decode_str(space).decode_utf8_lossy();
    let all = visit.grants()?;
    let grant = all.iter().find(|grant| grant.kind == AppResource::Space && grant.name == space);
    let grant = grant.ok_or_else(|| {
        forbidden(format!(
            "this app is not granted space:{space}: ask for it with `connect({{ wants }})`"
        ))
    })?;
    grants::check(&all, AppResource::Space, &grant.id, !request.method().is_safe())?;
    // As one segment, a name reaches no other route.
    let name = name.replace('/', "%2F");
    let slash = if name.is_empty() { "" } else { "/" };
    // A visitor doesn't choose how long the node waits.
    let pairs = request.uri().query().unwrap_or_default().split('&');
    let is_offered = |pair: &&str| {
        ["prefix=", "after=", "limit=", "id=", "media_type="]
            .iter()
            .any(|key| pair.starts_with(key))
    };
    let query = pairs.filter(is_offered).collect::<Vec<_>>().join("&");
    let route = format!("/v1/spaces/{}/attachments{slash}{name}?{query}", grant.id);
    *request.uri_mut() = route.parse().map_err(invalid)?;
    if request.method().is_safe() {
        return Ok(call(&visit.origins.api, request).await);
    }
    write(visit, &grant.id, percent_decode_str(&name).decode_utf8_lossy().into_owned(), request)
        .await
}

/// Refuses a write that names another user than the cookie does, as after a login in another tab.
fn check_user(visit: &Visit, request: &Request) -> Result<(), Problem> {
    let Some(stated) = text(request.headers(), "aether-user") else { return Ok(()) };
    let stated = percent_decode_str(stated).decode_utf8_lossy();
    let is_same = guest_in(&stated, visit.origins.host.node.id()) == visit.who()?.caller().guest();
    is_same.then_some(()).ok_or_else(|| {
        let detail = format!("this browser's user is no longer {stated:?}: reload the page");
        Problem::new(StatusCode::PRECONDITION_FAILED, detail)
    })
}

/// Puts or deletes a file. A request that has a receipt is a replay.
async fn write(
    visit: &Visit,
    space: &str,
    name: String,
    request: Request,
) -> Result<Response, Problem> {
    check_user(visit, &request)?;
    let space = visit.origins.host.resources.spaces.get(space).await.map_err(open_problem)?;
    let Some(receipt) = text(request.headers(), receipts::HEADER) else {
        let removed = Vec::from_iter((request.method() == Method::DELETE).then_some(name));
        let written = writes::call(visit, visit.who()?, request);
        return receipts::issue(&space, FILES, removed, written).await;
    };
    let receipt = Receipt::try_from(receipt.to_owned()).map_err(invalid)?;
    let busy = || Problem::busy("too many files are being replayed: try again");
    let _permit = visit.audience().replays.try_acquire().ok_or_else(busy)?;
    // The name may get a later write during a slow upload, so the replay is judged after it.
    let (head, body) = request.into_parts();
    let body = to_bytes(body, MAX_REPLAY).await.map_err(invalid)?;
    let write = |_| Ok(Request::from_parts(head, body.into()));
    replays::replay(visit, &space, FILES, [(name, receipt)].into(), write).await
}
