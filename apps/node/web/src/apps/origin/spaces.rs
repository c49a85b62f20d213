//! The spaces that pages create and join. Only their app has them, for those who were let in.

use aether_crdt::{Mode, Role, Space};
use aether_node_api::{apps::AppResource, problem::Problem, spaces::SpaceMode};
use aether_node_spaces::spaces::routes::{open_problem, refusals::people_problem, write_problem};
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
    hints::{self, SEPARATOR},
    invalid, random_id,
};

/// The most spaces that one guest creates.
const MAX_GUEST_SPACES: usize = 16;
const MAX_TITLE: usize = 48;
const MAX_BODY: usize = 64 << 10;

#[derive(Deserialize)]
#[serde(untagged, deny_unknown_fields)]
#[serde(expecting = "expected a `link`, or a `name` and an `access` such as private or granted")]
enum NewSpace {
    Create { name: String, access: Option<SpaceMode> },
    Join { link: String },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewName {
    name: String,
}

pub(super) async fn read_json<T: DeserializeOwned>(request: Request) -> Result<T, Problem> {
    let body = to_bytes(request.into_body(), MAX_BODY).await.map_err(invalid)?;
    serde_json::from_slice(&body).map_err(|error| invalid(format!("invalid request: {error}")))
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

fn check_title(title: &str) -> Result<(), Problem> {
    let problem = || invalid(format!("invalid name {title:?}: expected 1 to {MAX_TITLE} bytes"));
    (1..=MAX_TITLE).contains(&title.len()).then_some(()).ok_or_else(problem)
}

async fn create(visit: &Visit, title: &str, access: Option<SpaceMode>) -> Result<String, Problem> {
    check_title(title)?;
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

/// Returns whether the caller brought a space to the node, by one of the app's pages.
fn is_creator(visit: &Visit, id: &str) -> Result<bool, Problem> {
    let found = visit.admit(|app, caller| {
        app.spaces.get(id).map(|space| space.creator.as_deref() == caller.guest())
    });
    found?.ok_or_else(|| {
        forbidden("the node's user has granted this space, and only they can take it back")
    })
}

fn check_creator(visit: &Visit, id: &str) -> Result<(), Problem> {
    grants::check(&visit.grants()?, AppResource::Space, id, true)?;
    is_creator(visit, id)?.then_some(()).ok_or_else(|| {
        forbidden("only whoever brought this space to the node renames or deletes it: ask them")
    })
}

pub(super) async fn rename(visit: &Visit, space: &Space, new: NewName) -> Result<(), Problem> {
    check_creator(visit, &space.id().to_string())?;
    check_title(&new.name)?;
    hints::rename(space, new.name).await.map_err(write_problem)?;
    visit.origins.host.registry.announce();
    Ok(())
}

/// Deletes this node's copy of a space. Other nodes keep theirs.
pub(super) async fn delete(visit: &Visit, space: &Space) -> Result<(), Problem> {
    let host = &visit.origins.host;
    let id = space.id().to_string();
    let _turn = host.turn.lock().await;
    check_creator(visit, &id)?;
    let has_other_use = host.registry.read(|apps| {
        apps.served.iter().any(|(name, app)| {
            let is_granted = app.grants.iter().any(|grant| grant.id == id);
            is_granted || (*name != visit.app && app.spaces.contains_key(&id))
        })
    });
    if has_other_use {
        let advice = "the node's user can `aether space delete` it";
        return Err(Problem::conflict(format!("this space is also granted to an app: {advice}")));
    }
    host.resources.spaces.delete(space.id()).await.map_err(open_problem)?;
    take_stock(visit).await.map(drop)
}

/// Takes a space from the caller. For one that the caller joined, that deletes the node's copy.
pub(super) async fn leave(visit: &Visit, space: &Space) -> Result<(), Problem> {
    let host = &visit.origins.host;
    let id = space.id().to_string();
    if is_creator(visit, &id)? {
        if space.standing().await.map_err(open_problem)?.role == Some(Role::Owner) {
            return Err(Problem::conflict("you created this space, so you can only delete it"));
        }
        return delete(visit, space).await;
    }
    let change = host.registry.change(|apps| {
        let app = apps.get_mut(&visit.app)?;
        let mut users: Vec<_> = visit.guests(app).map(Some).collect();
        users.extend(visit.is_owner().then_some(None));
        if let Some(space) = app.spaces.get_mut(&id) {
            users.iter().for_each(|user| space.expel(user.as_deref()));
        }
        Ok(())
    });
    change.await
}
