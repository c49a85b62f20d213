//! The spaces that pages create and join. Only their app has them, for those who were let in.

use aether_crdt::{Mode, Role, Space};
use aether_node_api::{apps::AppResource, problem::Problem, spaces::SpaceMode};
use aether_node_spaces::spaces::routes::{open_problem, refusals::people_problem};
use axum::{
    Json,
    body::to_bytes,
    extract::Request,
    response::{IntoResponse as _, Response},
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::json;

use super::visit::Visit;
use crate::apps::{
    forbidden, grants,
    guests::{AppSpace, MAX_SPACES, link_hash},
    invalid, random_id,
};

/// The most spaces that one guest creates.
const MAX_GUEST_SPACES: usize = 16;
const MAX_TITLE: usize = 48;
const MAX_BODY: usize = 64 << 10;
/// What stands between a title and the random digits that keep it from another space's name.
const SEPARATOR: &str = " #";

#[derive(Deserialize)]
#[serde(untagged, deny_unknown_fields)]
#[serde(expecting = "expected a `link`, or a `name` and an `access` such as private or granted")]
enum NewSpace {
    Create { name: String, access: Option<SpaceMode> },
    Join { link: String },
}

pub(super) async fn read_json<T: DeserializeOwned>(request: Request) -> Result<T, Problem> {
    let body = to_bytes(request.into_body(), MAX_BODY).await.map_err(invalid)?;
    serde_json::from_slice(&body).map_err(|error| invalid(format!("invalid request: {error}")))
}

/// Returns the name that a page gave a space.
pub(super) fn title(space: &Space) -> &str {
    space.name().rsplit_once(SEPARATOR).map_or(space.name(), |(title, _)| title)
}

pub(super) async fn add(visit: &Visit, request: Request) -> Result<Response, Problem> {
    grants::check(&visit.grants()?, AppResource::Spaces, "", false)?;
    let new = read_json(request).await?;
    let _turn = visit.origins.host.turn.lock().await;
    let id = match new {
        NewSpace::Create { name, access } => create(visit, &name, access).await?,
        NewSpace::Join { link } => match join_here(visit, &link).await? {
            Some(id) => id,
            None => join(visit, &link).await?,
        },
    };
    Ok(Json(json!({ "id": id })).into_response())
}

fn check_room(visit: &Visit) -> Result<(), Problem> {
    grants::check(&visit.grants()?, AppResource::Spaces, "", true)?;
    let has_room = visit.admit(|app, caller| {
        let own = app.spaces.values().filter(|space| space.creator.as_deref() == caller.guest());
        app.spaces.len() < MAX_SPACES && (visit.is_owner() || own.count() < MAX_GUEST_SPACES)
    });
    has_room?.then_some(()).ok_or_else(|| {
        invalid(format!(
            "too many spaces: an app may have {MAX_SPACES}, and a guest {MAX_GUEST_SPACES}; the \
             node's user can `aether space delete` some"
        ))
    })
}

/// Forgets the app's spaces that were deleted. Returns the ids of all that the node has.
async fn take_stock(visit: &Visit) -> Result<Vec<String>, Problem> {
    let host = &visit.origins.host;
    let open = host.resources.spaces.list().await.map_err(open_problem)?;
    let closed = host.resources.spaces.closed().await.map_err(open_problem)?;
    let all = open.iter().map(Space::id).chain(closed.iter().map(|space| space.id()));
    let all: Vec<_> = all.map(|id| id.to_string()).collect();
    let forget = host.registry.change(|apps| {
        apps.get_mut(&visit.app)?.spaces.retain(|id, _| all.contains(id));
        Ok(())
    });
    forget.await?;
    Ok(all)
}

async fn create(visit: &Visit, title: &str, access: Option<SpaceMode>) -> Result<String, Problem> {
    if !(1..=MAX_TITLE).contains(&title.len()) {
        return Err(invalid(format!("invalid name {title:?}: expected 1 to {MAX_TITLE} bytes")));
    }
    take_stock(visit).await?;
    check_room(visit)?;
    let name = format!("{title}{SEPARATOR}{}", &random_id()?[..8]);
    let mode = match access {
        Some(SpaceMode::Open) => Mode::Open,
        Some(SpaceMode::Readable) => Mode::Readable,
        Some(SpaceMode::Granted) => Mode::Granted,
        _ => Mode::Private,
    };
    let created = visit.origins.host.resources.spaces.create_as(&name, mode).await;
    record(visit, created.map_err(open_problem)?.id().to_string()).await
}

async fn record(visit: &Visit, id: String) -> Result<String, Problem> {
    let space = AppSpace::of(visit.caller()?.guest());
    let change = visit.origins.host.registry.change(|apps| {
        apps.get_mut(&visit.app)?.spaces.insert(id.clone(), space);
        Ok(id)
    });
    change.await
}

/// Joins another node's space.
async fn join(visit: &Visit, link: &str) -> Result<String, Problem> {
    if !visit.is_owner() {
        return Err(forbidden(
            "the link is used up, or from another node: a guest can join only this node's spaces",
        ));
    }
    let before = take_stock(visit).await?;
    check_room(visit)?;
    let joined = visit.origins.host.resources.spaces.join(link).await;
    let id = joined.map_err(open_problem)?.id().to_string();
    if grants::check(&visit.grants()?, AppResource::Space, &id, false).is_ok() {
        return Ok(id);
    }
    // Knowing a space's ticket must not give an app the node's role in it.
    if before.contains(&id) {
        let command = format!("aether app grant {} space:{id}", visit.app);
        return Err(forbidden(format!("this node has that space already: run `{command}`")));
    }
    record(visit, id).await
}

/// Lets the caller into one of the app's spaces, if one of its pages here has made the link.
async fn join_here(visit: &Visit, link: &str) -> Result<Option<String>, Problem> {
    let host = &visit.origins.host;
    let hash = link_hash(link);
    let found = visit.admit(|app, _| {
        app.spaces
            .iter()
            .find_map(|(id, space)| Some((id.clone(), space.links.get(&hash)?.clone())))
    });
    let Some((id, invite)) = found? else { return Ok(None) };
    if grants::check(&visit.grants()?, AppResource::Space, &id, true).is_ok() {
        return Ok(Some(id));
    }
    let space = host.resources.spaces.get(&id).await.map_err(open_problem)?;
    let open = space.invites().into_iter().find(|open| open.id == invite);
    let open =
        open.ok_or_else(|| forbidden("the link has expired or was used: ask for a new one"))?;
    space.revoke_invite(&invite).await.map_err(people_problem)?;
    let caller = visit.caller()?;
    let change = host.registry.change(|apps| {
        let space = apps.get_mut(&visit.app)?.spaces.get_mut(&id);
        space.into_iter().for_each(|space| space.admit(caller.guest(), open.role >= Role::Writer));
        Ok(Some(id))
    });
    change.await
}
