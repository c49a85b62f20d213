//! Routes for an app's grants and invites. Each change ends the connections that it concerns.

use aether_node_api::{
    apps::{App, AppGrant, AppInvite, AppResource},
    problem::Problem,
};
use aether_node_spaces::users::{guest_in, guest_name};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::{HeaderMap, StatusCode},
};
use serde::Deserialize;

use super::current;
use crate::apps::{
    Api,
    grants::{MAX_GRANTS, Target},
    invalid,
    origin::guard::host,
    registry::Record,
};

#[derive(Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct GrantQuery {
    /// Let the app only read.
    read_only: Option<bool>,
}

/// Lets an app use something. The node joins what the app's ticket offers under that name.
/// Otherwise it grants its own, and creates a space that it lacks.
#[utoipa::path(put, path = "/v1/apps/{app}/grants/{grant}", operation_id = "grantApp",
    params(
        ("app" = String, Path, description = "The app's name."),
        ("grant" = String, Path, description = "`KIND:NAME`, `blobs`, `spaces` or `invites`."),
        GrantQuery,
    ),
    responses(
        (status = 200, body = App),
        (status = 422, description = "Invalid grant, or too many.", body = Problem),
    ))]
pub(super) async fn grant(
    State(api): State<Api>,
    Path((app, target)): Path<(String, String)>,
    Query(GrantQuery { read_only }): Query<GrantQuery>,
    headers: HeaderMap,
) -> Result<Json<App>, Problem> {
    let target: Target = target.parse().map_err(invalid)?;
    let _turn = api.turn.lock().await;
    let record = api.registry.get(&app)?;
    let (target, id) = match record.current_grant(&target) {
        // The offer may now give a higher role in its space.
        Some(granted)
            if !granted.write && read_only != Some(true) && record.offers.contains_key(&target) =>
        {
            choose(&api, &record, target).await?
        }
        Some(granted) => (target, granted.id.clone()),
        None if record.grants.len() >= MAX_GRANTS => {
            return Err(invalid(format!("{app} has {MAX_GRANTS} grants, the limit: revoke one")));
        }
        None => choose(&api, &record, target).await?,
    };
    let changed = api.registry.change(|apps| {
        let Record { grants, denied, .. } = apps.get_mut(&app)?;
        denied.retain(|other| *other != target);
        grants.retain(|grant| Target::of(grant) != target);
        let write = read_only != Some(true);
        grants.push(AppGrant { kind: target.kind, name: target.name, id, write });
        grants.sort_by_key(Target::of);
        Ok(())
    });
    changed.await?;
    current(&api, &app, &headers)
}

/// Returns the name and the id of a new grant. Several spaces can have one name: an app gets back
/// the one that it had, and the user picks another by its id.
async fn choose(api: &Api, record: &Record, target: Target) -> Result<(Target, String), Problem> {
    let offer = record.offers.get(&target);
    if target.kind == AppResource::Space && offer.is_none() {
        if let Some(earlier) = record.revoked.iter().find(|grant| Target::of(grant) == target)
            && api.resources.space_name(&earlier.id).await.is_some()
        {
            return Ok((target, earlier.id.clone()));
        } else if !record.wants.contains_key(&target)
            && let Some(name) = api.resources.space_name(&target.name).await
        {
            return Ok((Target { kind: target.kind, name }, target.name));
        }
    }
    let id = api.resources.resolve(&target, offer).await?;
    Ok((target, id))
}

/// Takes a grant back. What pages have read stays in their browsers.
#[utoipa::path(delete, path = "/v1/apps/{app}/grants/{grant}", operation_id = "revokeAppGrant",
    params(
        ("app" = String, Path, description = "The app's name."),
        ("grant" = String, Path, description = "`KIND:NAME`, `blobs`, `spaces` or `invites`."),
    ),
    responses((status = 200, body = App)))]
pub(super) async fn revoke(
    State(api): State<Api>,
    Path((app, target)): Path<(String, String)>,
    headers: HeaderMap,
) -> Result<Json<App>, Problem> {
    let changed = api.registry.change(|apps| {
        let Record { grants, revoked, .. } = apps.get_mut(&app)?;
        let at = grants.iter().position(|grant| Target::of(grant).to_string() == target);
        revoked.insert(0, grants.remove(at.ok_or_else(|| lacks(&app, "grant", &target))?));
        revoked.truncate(MAX_GRANTS);
        Ok(())
    });
    changed.await?;
    current(&api, &app, &headers)
}

/// Denies what an app asks for, until it is granted. Its pages are told.
#[utoipa::path(put, path = "/v1/apps/{app}/denials/{grant}", operation_id = "denyApp",
    params(
        ("app" = String, Path, description = "The app's name."),
        ("grant" = String, Path, description = "`KIND:NAME`, `blobs`, `spaces` or `invites`."),
    ),
    responses(
        (status = 200, body = App),
        (status = 409, description = "It is granted.", body = Problem),
        (status = 422, description = "Invalid grant.", body = Problem),
    ))]
pub(super) async fn deny(
    State(api): State<Api>,
    Path((app, target)): Path<(String, String)>,
    headers: HeaderMap,
) -> Result<Json<App>, Problem> {
    let target: Target = target.parse().map_err(invalid)?;
    let changed = api.registry.change(|apps| {
        let record = apps.get_mut(&app)?;
        if record.current_grant(&target).is_some() {
            return Err(Problem::conflict(format!("{app} is granted {target}: revoke that first")));
        }
        record.denied.retain(|other| *other != target);
        record.denied.insert(0, target);
        record.denied.truncate(MAX_GRANTS);
        Ok(())
    });
    changed.await?;
    current(&api, &app, &headers)
}

/// A typo must not look like a revocation.
pub(super) fn lacks(app: &str, what: &str, name: &str) -> Problem {
    let detail = format!("{app} has no {what} {name:?}: see `aether app show {app}`");
    Problem::new(StatusCode::NOT_FOUND, detail)
}

#[derive(Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct InviteQuery {
    /// Let the guest only read.
    read_only: Option<bool>,
    /// How long the invite is valid. Default: until it is revoked.
    valid_seconds: Option<u64>,
    /// Make a group link instead, by which this many people become guests under their own names.
    uses: Option<u32>,
}

/// Invites a visitor to an app, with the app's grants. A guest who has a valid invite keeps the
/// link, on the new terms.
#[utoipa::path(put, path = "/v1/apps/{app}/invites/{guest}", operation_id = "inviteToApp",
    params(
        ("app" = String, Path, description = "The app's name."),
        ("guest" = String, Path, description = "A name for the visitor."),
        InviteQuery,
    ),
    responses(
        (status = 200, body = AppInvite),
        (status = 409, description = "Visitors have no way to the app.", body = Problem),
        (status = 422, description = "The name is too long, or too many.", body = Problem),
    ))]
pub(super) async fn invite(
    State(api): State<Api>,
    Path((app, guest)): Path<(String, String)>,
    Query(InviteQuery { read_only, valid_seconds, uses }): Query<InviteQuery>,
    headers: HeaderMap,
) -> Result<Json<AppInvite>, Problem> {
    let changed = api.registry.change(|apps| {
        let record = apps.get_mut(&app)?;
        let write = read_only != Some(true);
        let invite = match uses {
            Some(uses) => record.invite_group(guest, uses, write, valid_seconds)?,
            None => record.invite(guest, write, valid_seconds)?,
        };
        let link = invite.link(&api.urls.for_visitors(&app, host(&headers))?);
        Ok(AppInvite { link })
    });
    changed.await.map(Json)
}

#[derive(Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct UninviteQuery {
    /// Also remove the values and files that they wrote. With a user's id, this can be repeated.
    erase: Option<bool>,
}

/// Revokes the invites or the group link with a name, or removes a visitor who has signed up.
#[utoipa::path(delete, path = "/v1/apps/{app}/invites/{guest}", operation_id = "revokeAppInvite",
    params(
        ("app" = String, Path, description = "The app's name."),
        ("guest" = String, Path, description = "A name, or a user's id."),
        UninviteQuery,
    ),
    responses(
        (status = 200, body = App),
        (status = 409, description = "Several visitors have this name.", body = Problem),
    ))]
pub(super) async fn uninvite(
    State(api): State<Api>,
    Path((app, guest)): Path<(String, String)>,
    Query(UninviteQuery { erase }): Query<UninviteQuery>,
    headers: HeaderMap,
) -> Result<Json<App>, Problem> {
    let by_id = guest_in(&guest, api.node().id());
    let changed = api.registry.change(|apps| {
        let record = apps.get_mut(&app)?;
        Ok(match by_id {
            Some(key) => (record.invites.remove(key).is_some(), vec![key.to_owned()]),
            None => {
                let keys = record.uninvite(&guest);
                (record.group_links.remove(&guest).is_some() || !keys.is_empty(), keys)
            }
        })
    });
    let (mut is_known, mut keys) = changed.await?;
    if !is_known {
        keys.extend(if by_id.is_none() { visitor_named(&api, &app, &guest)? } else { None });
        for key in &keys {
            is_known |= api.remove_visitor(&app, key).await?;
        }
    }
    for key in keys.iter().filter(|_| erase == Some(true)) {
        is_known |= api.erase_in_app(&app, key).await? > 0;
    }
    is_known.then_some(()).ok_or_else(|| lacks(&app, "guest", &guest))?;
    current(&api, &app, &headers)
}

/// Returns the key of the visitor with a name. Anybody can choose any name, so it must be unique.
fn visitor_named(api: &Api, app: &str, name: &str) -> Result<Option<String>, Problem> {
    let all = api.visitors.list(&api.registry.get(app)?.instance, name)?.into_iter();
    let mut keys: Vec<_> = all.map(|(key, _)| key).filter(|key| guest_name(key) == name).collect();
    match keys.len() {
        0 | 1 => Ok(keys.pop()),
        count => Err(Problem::conflict(format!(
            "{count} visitors are called {name:?}: give an id from `aether app visitors {app}`"
        ))),
    }
}
