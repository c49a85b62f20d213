//! Query parameters that the lifecycle routes have in common.

use aether_node_api::problem::Problem;
use axum::http::StatusCode;
use serde::Deserialize;

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct Forcing {
    /// Skip the safety check that would otherwise refuse this request.
    #[serde(default)]
    pub(crate) force: bool,
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct Leaving {
    /// Delete this node's copy without telling the other members, even if it is the last copy.
    #[serde(default)]
    pub(crate) force: bool,
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct Replacing {
    /// Replace the node's current data once the backup has been verified. The other members stop
    /// until they join again with the new ticket.
    #[serde(default)]
    pub(crate) replace: bool,
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct Saving {
    /// Back up the local copy, which needs no majority but may lack the latest writes.
    #[serde(default)]
    pub(crate) local: bool,
}

/// Refuses a quota of 0, which means the default to etcd and no limit to others.
pub(crate) fn check_quota(bytes: u64) -> Result<u64, Problem> {
    if bytes == 0 {
        let why = "a quota of 0 would reject every write: give a size, such as the default of 8GiB";
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why));
    }
    Ok(bytes)
}
