//! Health probes: etcd's `/health`, `/livez` and `/readyz`, and the gRPC health service.
//!
//! Only `/health` and `/readyz` require a majority, and query parameters can turn that off. A
//! liveness probe must not require one, or it would restart the surviving members during an outage.

use aether_consensus::SubmitError;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::{Response, StatusCode, Uri};
use serde_json::json;
use tonic::{Status, body::Body};

use super::{
    cluster::is_full,
    exchange::{Caller, Messages},
    responses::json_response,
};
use crate::{
    rpc::server::{HealthRequest, HealthResponse},
    store::Store,
};

/// The statuses of gRPC's health service.
const SERVING: i32 = 1;
const SERVICE_UNKNOWN: i32 = 3;

/// The conditions that a probe checks, in addition to the member still running.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Probe {
    /// False for liveness probes, because a healthy node may still be waiting to join a store.
    needs_store: bool,
    needs_space: bool,
    needs_majority: bool,
}

impl Probe {
    /// Returns the probe at a URI, if there is one.
    pub(super) fn of(uri: &Uri) -> Option<Self> {
        let has = |pair| uri.query().is_some_and(|query| query.split('&').any(|one| one == pair));
        let local = Self { needs_store: true, ..Self::default() };
        Some(match uri.path() {
            "/livez" | "/livez/serializable_read" => Self::default(),
            "/health" => Self {
                needs_space: !has("exclude=NOSPACE"),
                needs_majority: !has("serializable=true"),
                ..local
            },
            "/readyz" => {
                let is_local = has("exclude=linearizable_read") || has("serializable=true");
                Self { needs_majority: !is_local, ..local }
            }
            "/readyz/linearizable_read" => Self { needs_majority: true, ..local },
            "/readyz/serializable_read" | "/readyz/data_corruption" | "/readyz/non_learner" => {
                local
            }
            _ => return None,
        })
    }

    pub(super) async fn answer(self, store: Result<Store, String>) -> Response<Body> {
        let reason = match store {
            Ok(store) => self.check(&store).await.err(),
            Err(reason) => self.needs_store.then_some(reason),
        };
        let health = reason.is_none().to_string();
        let mut response =
            json_response(&json!({"health": health, "reason": reason.as_deref().unwrap_or("")}));
        if reason.is_some() {
            *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        }
        response
    }

    /// Runs the probe. Failure reasons in upper case are the same as etcd's.
    async fn check(self, store: &Store) -> Result<(), String> {
        let group = &store.0.group;
        if !self.needs_store {
            return group.status().map(drop).map_err(|error| error.to_string());
        }
        let status = store.status().map_err(|error| error.to_string())?;
        if self.needs_space && is_full(&status) {
            return Err("ALARM NOSPACE".to_owned());
        }
        if !self.needs_majority {
            return Ok(());
        }
        if status.group.leader.is_none() {
            return Err("RAFT NO LEADER".to_owned());
        }
        group.snapshot().await.map(drop).map_err(|error| match error {
            SubmitError::Expired => {
                "RANGE ERROR:timed out waiting for a majority of voters".to_owned()
            }
            error => format!("RANGE ERROR:{error}"),
        })
    }
}

/// Reports `SERVING` while the member runs, with or without a majority. As in etcd, the only known
/// service name is the empty one, which stands for the whole server.
pub(super) async fn check(
    caller: Caller,
    HealthRequest { service }: HealthRequest,
) -> Result<HealthResponse, Status> {
    if !service.is_empty() {
        return Err(Status::not_found("unknown service: use an empty service name"));
    }
    caller.store.status()?;
    Ok(HealthResponse { status: SERVING })
}

/// Like [`check`], as a stream that ends when the member stops.
pub(super) fn watch(_: Caller, requests: Messages<HealthRequest>) -> Messages<HealthResponse> {
    let status = |request: HealthRequest| HealthResponse {
        status: if request.service.is_empty() { SERVING } else { SERVICE_UNKNOWN },
    };
    requests.take(1).map_ok(status).chain(stream::pending()).boxed()
}
