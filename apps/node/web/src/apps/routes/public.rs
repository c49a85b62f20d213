//! Routes for an app's public door, its visitors, and the maps in which only authors edit.

use aether_node_api::{
    apps::{App, AppDoor, AppVisitor},
    problem::Problem,
};
use aether_node_spaces::users::guest_user;
use axum::{
    Json,
    extract::{Path, State},
    http::HeaderMap,
};

use super::{access::lacks, current};
use crate::apps::{Api, grants::MAX_GRANTS, invalid};

/// Lets anybody who reaches an app load it and read some of its grants, without an invite. If the
/// door is open already, these terms replace the earlier ones.
#[utoipa::path(put, path = "/v1/apps/{app}/door", operation_id = "openAppDoor",
    params(("app" = String, Path, description = "The app's name.")),
    request_body = AppDoor,
    responses(
        (status = 200, body = App),
        (status = 409, description = "The app lacks one of the grants.", body = Problem),
        (status = 422, description = "A grant can't be public, or invalid limit.", body = Problem),
    ))]
pub(super) async fn open_door(
    State(api): State<Api>,
    Path(app): Path<String>,
    headers: HeaderMap,
    Json(door): Json<AppDoor>,
) -> Result<Json<App>, Problem> {
    api.registry.change(|apps| apps.get_mut(&app)?.open_door(&door)).await?;
    current(&api, &app, &headers)
}

/// Shuts an app's public door. Those who have signed up get in again once it is opened.
#[utoipa::path(delete, path = "/v1/apps/{app}/door", operation_id = "shutAppDoor",
    params(("app" = String, Path, description = "The app's name.")),
    responses((status = 200, body = App)))]
pub(super) async fn shut_door(
    State(api): State<Api>,
    Path(app): Path<String>,
    headers: HeaderMap,
) -> Result<Json<App>, Problem> {
    api.registry.change(|apps| apps.get_mut(&app).map(|app| app.door = None)).await?;
    current(&api, &app, &headers)
}

/// Lists the visitors who have signed up, by name.
#[utoipa::path(get, path = "/v1/apps/{app}/visitors", operation_id = "listAppVisitors",
    params(("app" = String, Path, description = "The app's name.")),
    responses((status = 200, body = Vec<AppVisitor>)))]
pub(super) async fn visitors(
    State(api): State<Api>,
    Path(app): Path<String>,
) -> Result<Json<Vec<AppVisitor>>, Problem> {
    let instance = api.registry.get(&app)?.instance;
    let node = api.node().id();
    let all = aether_task::spawn_blocking(move || api.visitors.list(&instance, ""));
    let all = all.await.map_err(Problem::busy)??.into_iter().map(|(key, visitor)| {
        let user = guest_user(node, &key);
        AppVisitor { id: user.id, name: user.name, used_bytes: visitor.used }
    });
    Ok(Json(all.collect()))
}

/// Lets this node's guests change only the keys that they wrote, in the app's maps with this name.
#[utoipa::path(put, path = "/v1/apps/{app}/protected/{map}", operation_id = "protectAppMap",
    params(
        ("app" = String, Path, description = "The app's name."),
        ("map" = String, Path, description = "The map's name."),
    ),
    responses(
        (status = 200, body = App),
        (status = 422, description = "Too many maps.", body = Problem),
    ))]
pub(super) async fn protect(
    State(api): State<Api>,
    Path((app, map)): Path<(String, String)>,
    headers: HeaderMap,
) -> Result<Json<App>, Problem> {
    let changed = api.registry.change(|apps| {
        let maps = &mut apps.get_mut(&app)?.author_only;
        maps.insert(map);
        let full = || invalid(format!("{app} protects {MAX_GRANTS} maps, the limit: release one"));
        (maps.len() <= MAX_GRANTS).then_some(()).ok_or_else(full)
    });
    changed.await?;
    current(&api, &app, &headers)
}

/// Lets guests who may write change all keys of a map again.
#[utoipa::path(delete, path = "/v1/apps/{app}/protected/{map}", operation_id = "unprotectAppMap",
    params(
        ("app" = String, Path, description = "The app's name."),
        ("map" = String, Path, description = "The map's name."),
    ),
    responses((status = 200, body = App)))]
pub(super) async fn unprotect(
    State(api): State<Api>,
    Path((app, map)): Path<(String, String)>,
    headers: HeaderMap,
) -> Result<Json<App>, Problem> {
    let changed = api.registry.change(|apps| {
        let was_protected = apps.get_mut(&app)?.author_only.remove(&map);
        was_protected.then_some(()).ok_or_else(|| lacks(&app, "protected map", &map))
    });
    changed.await?;
    current(&api, &app, &headers)
}
