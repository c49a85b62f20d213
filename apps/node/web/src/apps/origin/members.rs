//! Listing, inviting and expelling the members of an app's spaces, from its pages.

use std::time::Duration;

use aether_crdt::{Invite, Role, Space};
use aether_node_api::{
    apps::AppResource,
    problem::Problem,
    spaces::{SpaceRole, SpaceUser},
};
use aether_node_spaces::{
    spaces::routes::{members::access_problem, open_problem, refusals::people_problem},
    users::{Users, guest_in},
};
use axum::{
    Json,
    extract::{Query, Request},
    http::StatusCode,
    response::{IntoResponse as _, Response},
};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    receipts, replays,
    session::role_in,
    spaces::{self, read_json},
    visit::Visit,
};
use crate::apps::{forbidden, grants, guests::link_hash, invalid};

const DEFAULT_LIFETIME: Duration = Duration::from_secs(7 * 86_400);
/// The most open links to one space, so that no guest uses up the node's.
const MAX_LINKS: usize = 32;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewInvite {
    role: SpaceRole,
    expires_in_seconds: Option<u64>,
    guest: Option<String>,
}

#[derive(Deserialize)]
struct Expulsion {
    #[serde(default)]
    erase: bool,
}

#[derive(Serialize)]
struct Member {
    user: SpaceUser,
    role: String,
}

/// Answers for the paths below `spaces/`.
pub(super) async fn answer(
    visit: &Visit,
    path: &str,
    request: Request,
) -> Result<Response, Problem> {
    let parts: Vec<_> = path.split('/').collect();
    grants::check(&visit.grants()?, AppResource::Space, parts[0], false)?;
    let space = visit.origins.host.resources.spaces.get(parts[0]).await.map_err(open_problem)?;
    let method = request.method().clone();
    let done = |()| StatusCode::NO_CONTENT.into_response();
    match (method.as_str(), &parts[1..]) {
        ("DELETE", []) => spaces::delete(visit, &space).await.map(done),
        ("POST", ["leave"]) => spaces::leave(visit, &space).await.map(done),
        ("PUT", ["name"]) => {
            spaces::rename(visit, &space, read_json(request).await?).await.map(done)
        }
        ("GET", ["members"]) => Ok(Json(list(visit, &space).await?).into_response()),
        ("POST", ["invites"]) => {
            let link = invite(visit, &space, read_json(request).await?).await?;
            Ok(Json(json!({ "link": link })).into_response())
        }
        ("POST", ["receipts"]) => {
            let node = visit.origins.host.node.id();
            let all = read_json(request).await?;
            Ok(Json(receipts::fates(&space, node, all).await?).into_response())
        }
        ("POST", ["replays"]) => replays::replay_map(visit, &space, request).await,
        ("DELETE", ["members", user]) => {
            let user = percent_decode_str(user).decode_utf8_lossy();
            let Query(Expulsion { erase }) = Query::try_from_uri(request.uri()).map_err(invalid)?;
            expel(visit, &space, &user, erase).await.map(done)
        }
        _ => Err(Problem::new(StatusCode::NOT_FOUND, format!("{method} spaces/{path} not found"))),
    }
}

fn check_manager(visit: &Visit, id: &str) -> Result<(), Problem> {
    grants::check(&visit.grants()?, AppResource::Invites, "", true)?;
    let is_manager = visit.admit(|app, caller| app.is_managed_by(id, caller.guest()))?;
    is_manager.then_some(()).ok_or_else(|| {
        forbidden("only whoever brought this space to the node invites and expels: ask them")
    })
}

/// Lists this node's users of a space, the others that have a role in it, and their guests.
async fn list(visit: &Visit, space: &Space) -> Result<Vec<Member>, Problem> {
    // The public gets no list.
    visit.caller()?;
    let node = visit.origins.host.node.id();
    let id = space.id().to_string();
    let mut users = Users::of(space);
    let mut all: Vec<Member> = Vec::new();
    if let Some(role) = role_in(&space.standing().await.map_err(open_problem)?) {
        for (guest, highest) in visit.admit(|app, _| app.users_of(&id))? {
            let user = users.get(node, guest.as_deref()).await;
            all.push(Member { user, role: role.min(highest).to_string() });
        }
    }
    let own = users.get(node, None).await;
    for one in space.people().await.map_err(open_problem)? {
        // A person is listed through their devices.
        let is_person = one.person.is_some_and(|person| person.id == one.peer);
        let Some(role) = one.role.filter(|_| !is_person) else { continue };
        let user = users.get(one.peer, None).await;
        if user.id != own.id && all.iter().all(|listed| listed.user.id != user.id) {
            all.push(Member { user, role: role.to_string() });
        }
        if one.peer == node {
            continue;
        }
        for (guest, highest) in aether_node_spaces::rosters::read(space, one.peer).await {
            let user = users.get(one.peer, Some(&guest)).await;
            all.push(Member { user, role: role.min(highest).to_string() });
        }
    }
    Ok(all)
}

async fn invite(visit: &Visit, space: &Space, new: NewInvite) -> Result<String, Problem> {
    let host = &visit.origins.host;
    let id = space.id().to_string();
    check_manager(visit, &id)?;
    let role = match new.role {
        SpaceRole::Reader => Role::Reader,
        SpaceRole::Writer => Role::Writer,
        SpaceRole::Admin => return Err(forbidden("a page invites only readers and writers")),
    };
    let lifetime = new.expires_in_seconds.map(Duration::from_secs);
    if let Some(time) = lifetime.filter(|time| time.is_zero() || *time > Invite::MAX_LIFETIME) {
        return Err(invalid(format!("invalid expiry in {time:?}: expected 1 second to 366 days")));
    }
    let Some(guest) = new.guest else {
        return make_link(visit, space, role, lifetime.unwrap_or(DEFAULT_LIFETIME)).await;
    };
    if !visit.is_owner() {
        return Err(forbidden("only the node's user lets new guests in: invite without a name"));
    }
    let origin = host.urls.for_visitors(&visit.app, &visit.host)?;
    let write = role == Role::Writer;
    let change = host.registry.change(|apps| {
        let app = apps.get_mut(&visit.app)?;
        let guest = match guest_in(&guest, host.node.id()) {
            Some(known) => known.to_owned(),
            None => app.new_guest(guest)?,
        };
        if let Some(space) = app.spaces.get_mut(&id) {
            space.admit(Some(&guest), write);
            if let Some(known) = app.invites.get(&guest).filter(|known| known.is_valid()) {
                return Ok(known.link(&origin));
            }
        }
        Ok(app.invite(guest, write, new.expires_in_seconds)?.link(&origin))
    });
    change.await
}

async fn make_link(
    visit: &Visit,
    space: &Space,
    role: Role,
    lifetime: Duration,
) -> Result<String, Problem> {
    let _turn = visit.origins.host.turn.lock().await;
    let open = space.invites();
    if open.iter().filter(|invite| !invite.is_standing).count() >= MAX_LINKS {
        return Err(invalid(format!(
            "{MAX_LINKS} links are open: wait until some are used or expire"
        )));
    }
    let (link, invite) = space.invite(role, lifetime).await.map_err(people_problem)?;
    let change = visit.origins.host.registry.change(|apps| {
        if let Some(own) = apps.get_mut(&visit.app)?.spaces.get_mut(&space.id().to_string()) {
            own.links.retain(|_, id| open.iter().any(|open| open.id == *id));
            own.links.insert(link_hash(&link), invite.id);
        }
        Ok(link)
    });
    change.await
}

/// Expels a member, or removes a visitor who has signed up.
async fn expel(visit: &Visit, space: &Space, user: &str, erase: bool) -> Result<(), Problem> {
    let host = &visit.origins.host;
    check_manager(visit, &space.id().to_string())?;
    let guest = guest_in(user, host.node.id());
    if erase && guest.is_none() {
        return Err(invalid(format!("can't erase what {user:?} wrote: they are no guest here")));
    }
    let was_visitor = match guest.filter(|_| visit.is_owner()) {
        Some(key) => host.remove_visitor(&visit.app, key).await?,
        None => false,
    };
    if !was_visitor {
        expel_member(visit, space, user).await?;
    }
    match guest.filter(|_| erase) {
        Some(key) if was_visitor => host.erase_in_app(&visit.app, key).await.map(drop),
        Some(key) => host.erase(space, key).await.map(drop),
        None => Ok(()),
    }
}

async fn expel_member(visit: &Visit, space: &Space, user: &str) -> Result<(), Problem> {
    let host = &visit.origins.host;
    let id = space.id().to_string();
    let member = list(visit, space).await?.into_iter().find(|member| member.user.id == user);
    let missing = || Problem::new(StatusCode::NOT_FOUND, format!("{user:?} is not a member"));
    let SpaceUser { node, name, is_guest, .. } = member.ok_or_else(missing)?.user;
    if node == host.node.id() {
        let guest = guest_in(user, node);
        if guest == visit.caller()?.guest() {
            return Err(invalid("you can't expel yourself"));
        }
        let change =
            host.registry.change(|apps| apps.get_mut(&visit.app).map(|app| app.expel(&id, guest)));
        return change.await;
    }
    if is_guest {
        let advice = "ask its user to expel them, or expel that user";
        return Err(forbidden(format!("{name:?} is a guest of another node: {advice}")));
    }
    // Outside a private space, each of a person's devices has its own role.
    let mut users = Users::of(space);
    for one in space.people().await.map_err(open_problem)? {
        if users.get(one.peer, None).await.id == user && space.role_of(&one.peer).await.is_some() {
            space.remove(&one.peer).await.map_err(access_problem)?;
        }
    }
    Ok(())
}
