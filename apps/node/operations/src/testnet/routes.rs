//! Routes that only a testnet's nodes have. They pass requests on to the supervisor.

use std::time::Duration;

use aether_node_api::{
    problem::Problem,
    testnet::{TestnetFault, TestnetNode, TestnetNodes},
};
use aether_node_frame::{
    feature::Feature,
    server::{self, Routes, Tag},
};
use aether_task::Spawn as _;
use axum::{Json, extract::State, http::StatusCode};
use tokio::time::sleep;
use utoipa_axum::routes;

use super::{
    control::{self, NodeState, Request},
    layout::{self, Folder, Listener},
};

const TAG: Tag = Tag::new("testnet", "The testnet that this node belongs to, and its faults.");

/// How long a node leaves its response to get out, before it has itself stopped.
const REPLY_TIME: Duration = Duration::from_millis(250);

type Api = server::Api<TestnetFeature>;

pub(super) struct TestnetFeature {
    pub(super) folder: Folder,
    /// This node's number.
    pub(super) node: u8,
}

impl Feature for TestnetFeature {
    fn routes(&self) -> Routes {
        Routes::new(&TAG).admin(routes!(nodes)).admin(routes!(inflict))
    }
}

impl TestnetFeature {
    async fn ask(&self, request: &Request) -> Result<Json<TestnetNodes>, Problem> {
        let failed = |error: anyhow::Error| Problem::busy(format!("{error:#}"));
        let reply = control::exchange(&self.folder, request).await.map_err(failed)?;
        let states = reply.map_err(|why| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why))?;
        let manifest = self.folder.manifest().map_err(failed)?;
        let describe = |state: &NodeState| TestnetNode {
            node: state.node,
            name: layout::name(state.node),
            peer: manifest.peer(state.node),
            api: format!("http://{}", manifest.address(state.node, Listener::Api)),
            process: state.process,
            side: state.side,
            deaf_to: state.deaf_to.clone(),
            delay_ms: state.delay.as_millis().try_into().unwrap_or(u64::MAX),
            disk_full: state.disk_full,
        };
        Ok(Json(TestnetNodes { node: self.node, nodes: states.iter().map(describe).collect() }))
    }
}

/// Lists the testnet's nodes with their faults, as its supervisor knows them.
#[utoipa::path(get, path = "/v1/testnet", operation_id = "getTestnet", responses(
    (status = 200, body = TestnetNodes),
    (status = 503, description = "The testnet is starting or stopping.", body = Problem),
))]
async fn nodes(State(api): State<Api>) -> Result<Json<TestnetNodes>, Problem> {
    api.ask(&Request::Status).await
}

/// Inflicts a fault, or undoes all. Doesn't wait until nodes that it starts are ready.
#[utoipa::path(post, path = "/v1/testnet/faults", operation_id = "inflictFault",
    request_body = TestnetFault,
    responses(
        (status = 200, description = "The fault applies.", body = TestnetNodes),
        (status = 202, description = "This node is about to be stopped.", body = TestnetNodes),
        (status = 422, description = "There is no such node or fault.", body = Problem),
        (status = 503, description = "The testnet is starting or stopping.", body = Problem),
    ),
)]
async fn inflict(
    State(api): State<Api>,
    Json(fault): Json<TestnetFault>,
) -> Result<(StatusCode, Json<TestnetNodes>), Problem> {
    let request = match fault {
        TestnetFault::Kill { node } => Request::Kill(node),
        TestnetFault::Restart { node } => Request::Restart { node, wipe: false },
        TestnetFault::Pause { node } => Request::Pause(node),
        TestnetFault::Cut { nodes } => Request::Cut(nodes),
        TestnetFault::Deafen { node, to } => Request::Deafen { node, to },
        TestnetFault::Delay { node, delay_ms } => {
            Request::Delay(node, Duration::from_millis(delay_ms))
        }
        TestnetFault::Fill { node } => Request::Fill(node),
        TestnetFault::Heal => Request::Heal,
    };
    let stops_self = matches!(
        request,
        Request::Kill(node) | Request::Pause(node) | Request::Restart { node, .. }
            if node == api.node
    );
    if !stops_self {
        return Ok((StatusCode::OK, api.ask(&request).await?));
    }
    let before = api.ask(&Request::Status).await?;
    let folder = api.folder.clone();
    // The supervisor carries out a request even if its client dies, so nobody joins this task.
    api.node().runtime().spawn_task(async move {
        sleep(REPLY_TIME).await;
        let _ = control::exchange(&folder, &request).await;
    });
    Ok((StatusCode::ACCEPTED, before))
}
