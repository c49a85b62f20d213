//! Query parameters that the lifecycle routes have in common.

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
