//! Routes for this node's person, and for the people whose keeper it is.

use aether_crdt::{
    NodeKind, People, PeopleError,
    proto::{id::SpaceId, people::is_name},
};
use aether_node_api::{
    people::{
        LinkCode, LinkRequest, NewLink, NewPerson, Person, PersonCreated, PersonNode,
        PersonRecovery, PersonSpace, SpaceReport,
    },
    problem::Problem,
};
use aether_node_frame::{
    server::{Routes, Tag, params, parse_peer},
    typed,
};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::{HeaderMap, StatusCode},
};
use serde::Deserialize;
use utoipa_axum::routes;

use super::Api;
use crate::spaces::{
    routes::{members::participant, refusals::people_problem},
    words,
};
use crate::user_ids;

const TAG: Tag = Tag::of_resources("people", "People, their devices and their keepers.");

pub(super) fn table() -> Routes {
    Routes::new(&TAG)
        .reader(routes!(show))
        .reader(routes!(kept))
        .admin(routes!(create))
        .admin(routes!(link))
        .admin(routes!(join))
        .admin(routes!(recover))
        .admin(routes!(remove))
        .admin(routes!(forget))
        .admin(routes!(keep))
        .admin(routes!(stop_keeping))
}

/// Returns the person whose device this node is, as far as this node knows.
#[utoipa::path(get, path = "/v1/person", operation_id = "getPerson", responses(
    (status = 200, body = Person),
    (status = 404, description = "The node has no person.", body = Problem),
))]
async fn show(State(api): State<Api>) -> Result<Json<Person>, Problem> {
    let person = api.people.me().ok_or(PeopleError::NoPerson).map_err(people_problem)?;
    Ok(Json(describe(&api, person).await))
}

/// Durably creates a person with this node as their first device. No other response has the words.
#[utoipa::path(post, path = "/v1/person", operation_id = "createPerson", request_body = NewPerson,
    responses(
        (status = 201, body = PersonCreated),
        (status = 409, description = "The node has a person.", body = Problem),
    ))]
async fn create(
    State(api): State<Api>,
    Json(NewPerson { name, device }): Json<NewPerson>,
) -> Result<(StatusCode, Json<PersonCreated>), Problem> {
    let words = api.people.create(&name, &node_name(device)).await.map_err(people_problem)?;
    // The words must reach the user, whatever else fails.
    if let Some(me) = api.people.me()
        && let Err(error) = user_ids::note_created(api.node(), me.id).await
    {
        tracing::warn!(%error, "failed to keep this node's id as the person's id in apps");
    }
    let Json(person) = show(State(api)).await?;
    let created = PersonCreated { person, words: words.to_string() };
    Ok((StatusCode::CREATED, Json(created)))
}

/// Makes a code by which one node becomes a device or a keeper of the person. A restart voids it.
#[utoipa::path(post, path = "/v1/person/links", operation_id = "createLinkCode",
    params(("Aether-Words" = String, Header, description = "The recovery words.")),
    request_body = NewLink,
    responses(
        (status = 201, body = LinkCode),
        (status = 403, description = "The words are another person's.", body = Problem),
        (status = 404, description = "The node has no person.", body = Problem),
    ))]
async fn link(
    State(api): State<Api>,
    headers: HeaderMap,
    Json(NewLink { keeper }): Json<NewLink>,
) -> Result<(StatusCode, Json<LinkCode>), Problem> {
    let kind = if keeper { NodeKind::Keeper } else { NodeKind::Device };
    let code = api.people.link(&words::required(&headers)?, kind).await.map_err(people_problem)?;
    let expires_in_seconds = People::LINK_LIFETIME.as_secs();
    Ok((StatusCode::CREATED, Json(LinkCode { code, expires_in_seconds })))
}

/// Makes this node a device of the person who made a code. Responds once their spaces have arrived,
/// or have stopped arriving.
#[utoipa::path(post, path = "/v1/person/join", operation_id = "joinPerson",
    request_body = LinkRequest,
    responses(
        (status = 200, body = Person),
        (status = 403, description = "The code has expired or is used.", body = Problem),
        (status = 409, description = "The node has another person.", body = Problem),
        (status = 504, description = "The code's maker doesn't answer.", body = Problem),
    ))]
async fn join(
    State(api): State<Api>,
    Json(link): Json<LinkRequest>,
) -> Result<Json<Person>, Problem> {
    join_as(&api, link, NodeKind::Device).await
}

/// Makes this node a keeper of all private spaces of the person who made a code.
#[utoipa::path(post, path = "/v1/keeper/people", operation_id = "keepPerson",
    request_body = LinkRequest,
    responses(
        (status = 200, body = Person),
        (status = 403, description = "The code has expired or is used.", body = Problem),
        (status = 409, description = "The node is that person's device.", body = Problem),
        (status = 504, description = "The code's maker doesn't answer.", body = Problem),
    ))]
async fn keep(
    State(api): State<Api>,
    Json(link): Json<LinkRequest>,
) -> Result<Json<Person>, Problem> {
    join_as(&api, link, NodeKind::Keeper).await
}

async fn join_as(api: &Api, link: LinkRequest, kind: NodeKind) -> Result<Json<Person>, Problem> {
    let person = api.people.join(&typed::ticket(&link.code), kind, &node_name(link.name)).await;
    Ok(Json(describe(api, person.map_err(people_problem)?).await))
}

/// Makes this node a device of the words' person, and brings back their spaces from a keeper or
/// another device. Responds once they have arrived, or have stopped arriving. It may be repeated.
#[utoipa::path(post, path = "/v1/person/recover", operation_id = "recoverPerson",
    params(("Aether-Words" = String, Header, description = "The recovery words.")),
    request_body = PersonRecovery,
    responses(
        (status = 200, body = Vec<SpaceReport>),
        (status = 404, description = "No reachable node knows the person.", body = Problem),
        (status = 409, description = "The node has another person.", body = Problem),
    ))]
async fn recover(
    State(api): State<Api>,
    headers: HeaderMap,
    Json(PersonRecovery { name, addresses }): Json<PersonRecovery>,
) -> Result<Json<Vec<SpaceReport>>, Problem> {
    reports(api.people.recover(&words::required(&headers)?, &node_name(name), addresses).await)
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct RemoveQuery {
    force: bool,
}

/// Durably removes one of the person's devices or keepers, and expels it from their spaces. It may
/// be repeated.
#[utoipa::path(delete, path = "/v1/person/nodes/{peer}", operation_id = "removePersonNode",
    params(
        ("peer" = String, Path, description = "The node's peer id."),
        ("force" = Option<bool>, Query, description = "Don't sync with a keeper first."),
        ("Aether-Words" = String, Header, description = "The recovery words."),
    ),
    responses(
        (status = 200, body = Vec<SpaceReport>),
        (status = 403, description = "The words are another person's.", body = Problem),
        (status = 409, description = "No keeper can be synced with.", body = Problem),
        (status = 422, description = "Invalid peer id or words.", body = Problem),
    ))]
async fn remove(
    State(api): State<Api>,
    Path(peer): Path<String>,
    Query(RemoveQuery { force }): Query<RemoveQuery>,
    headers: HeaderMap,
) -> Result<Json<Vec<SpaceReport>>, Problem> {
    reports(api.people.remove(&words::required(&headers)?, &parse_peer(&peer)?, force).await)
}

/// Durably takes a space off the person's list. Keepers delete it, and devices keep their copies.
#[utoipa::path(delete, path = "/v1/person/spaces/{space}", operation_id = "forgetPersonSpace",
    params(
        ("space" = String, Path, description = "The space's id."),
        ("Aether-Words" = String, Header, description = "The recovery words."),
    ),
    responses(
        (status = 204),
        (status = 403, description = "The words are another person's.", body = Problem),
        (status = 422, description = "Invalid id or words.", body = Problem),
    ))]
async fn forget(
    State(api): State<Api>,
    Path(space): Path<String>,
    headers: HeaderMap,
) -> Result<StatusCode, Problem> {
    let hash = params::parse_id("space", &space)?;
    let words = words::required(&headers)?;
    api.people.forget_space(&words, SpaceId::from_hash(hash)).await.map_err(people_problem)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Lists the people whose keeper this node is.
#[utoipa::path(get, path = "/v1/keeper/people", operation_id = "listKeptPeople",
    responses((status = 200, body = Vec<Person>)))]
async fn kept(State(api): State<Api>) -> Json<Vec<Person>> {
    let all = api.people.kept().into_iter().map(|person| describe(&api, person));
    Json(futures::future::join_all(all).await)
}

/// Durably stops keeping a person's spaces, and deletes those that were here only for them.
#[utoipa::path(delete, path = "/v1/keeper/people/{person}", operation_id = "stopKeepingPerson",
    params(("person" = String, Path, description = "The person's id.")),
    responses((status = 204), (status = 422, description = "Invalid id.", body = Problem)))]
async fn stop_keeping(
    State(api): State<Api>,
    Path(person): Path<String>,
) -> Result<StatusCode, Problem> {
    api.people.stop_keeping(&parse_peer(&person)?).await.map_err(people_problem)?;
    Ok(StatusCode::NO_CONTENT)
}

fn node_name(given: Option<String>) -> String {
    let machine = || sysinfo::System::host_name().filter(|name| is_name(name));
    given.or_else(machine).unwrap_or_else(|| "node".to_owned())
}

async fn describe(api: &Api, mut person: aether_crdt::Person) -> Person {
    let online = super::online(api.node(), &api.people).await;
    let own = api.node().ticket_addresses().await.unwrap_or_default();
    person.nodes.sort_by_key(|node| (node.kind == NodeKind::Keeper, node.name.clone()));
    person.spaces.sort_by_key(|space| space.name.clone());
    let nodes = person.nodes.into_iter().map(|node| {
        let is_this_node = node.peer == api.node().id();
        let addresses = if is_this_node { Some(&own) } else { online.get(&node.peer) };
        let with_id = |address: &aether_mesh::Multiaddr| address.clone().with_p2p(node.peer).ok();
        PersonNode {
            peer: node.peer,
            name: node.name,
            is_keeper: node.kind == NodeKind::Keeper,
            is_removed: node.is_removed,
            is_this_node,
            is_online: addresses.is_some(),
            addresses: addresses.into_iter().flatten().filter_map(with_id).collect(),
        }
    });
    let spaces = person.spaces.into_iter().map(|space| PersonSpace {
        id: space.id.to_string(),
        name: space.name,
        is_owned: space.is_owned,
    });
    let nodes = nodes.collect();
    Person { id: person.id, name: person.name, nodes, spaces: spaces.collect() }
}

fn reports(
    outcome: Result<Vec<aether_crdt::SpaceReport>, PeopleError>,
) -> Result<Json<Vec<SpaceReport>>, Problem> {
    let mut all = outcome.map_err(people_problem)?;
    all.sort_by_key(|report| report.name.clone());
    let all = all.into_iter().map(|report| SpaceReport {
        id: report.id.to_string(),
        name: report.name,
        problem: report.problem,
        admitted: report.admitted.into_iter().map(participant).collect(),
    });
    Ok(Json(all.collect()))
}
