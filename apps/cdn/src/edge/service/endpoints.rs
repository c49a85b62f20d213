//! The calls between edges.

use std::{future::ready, sync::Arc};

use aether_mesh::{Call, Failure as Refusal, PeerId, Service};
use ciborium::Value;
use serde::{Serialize, de::DeserializeOwned};

use super::EdgeService;
use crate::edge::{Edge, peers::stranger};

/// The endpoint whose calls name a site, and the endpoint of its edge.
pub(super) const SITE: &str = "site";
pub(super) const HEARTBEAT: &str = "heartbeat";
/// The endpoint that tells whether a node serves a name in another site than the caller's.
pub(in crate::edge) const RIVAL: &str = "rival";

/// Maximum concurrent calls that a node serves.
const MAX_CALLS: u32 = 1024;

fn decode<A: DeserializeOwned>(arguments: &Value) -> Result<A, Refusal> {
    Ok(arguments.deserialized()?)
}

fn encode(reply: &impl Serialize) -> Result<Value, Refusal> {
    Ok(Value::serialized(reply)?)
}

/// Answers a call to a site's edge.
async fn answer(
    edge: Edge,
    endpoint: &str,
    caller: PeerId,
    value: Value,
) -> Result<Value, Refusal> {
    match endpoint {
        "applied" => encode(&edge.applied(caller, &decode::<Vec<_>>(&value)?).await),
        "claim" => encode(&edge.on_claim(caller, decode(&value)?)?),
        "explain" => encode(&edge.on_explain(caller, decode(&value)?).await?),
        "hold" => encode(&edge.on_hold(caller, &decode::<String>(&value)?)?),
        #[cfg(feature = "hosting")]
        "host" => encode(&edge.on_host_call(caller, value).await?),
        "report" => encode(&edge.on_report(caller, decode(&value)?).await?),
        "rows-with-dns" => encode(&edge.on_rows(caller, decode(&value)?)?),
        "warm" => encode(&edge.on_warm(caller, decode(&value)?).await?),
        _ => Err(Refusal::new(NO_ENDPOINT, "this edge doesn't have the endpoint")),
    }
}

/// The code of the refusal for an endpoint that an edge lacks.
pub(in crate::edge) const NO_ENDPOINT: u32 = 3;

impl EdgeService {
    pub(super) fn endpoints(self: &Arc<Self>) -> Service {
        let [for_sites, for_heartbeats, for_rivals] = [(); 3].map(|()| Arc::clone(self));
        Service::new()
            .concurrency(MAX_CALLS)
            .endpoint(SITE, move |call: Call<(String, String, Value)>| {
                let (site, endpoint, value) = call.value;
                let edge = for_sites.edge(&site).ok_or_else(stranger);
                async move { Box::pin(answer(edge?, &endpoint, call.caller, value)).await }
            })
            .endpoint(HEARTBEAT, move |call: Call<_>| {
                ready(Ok::<_, Refusal>(for_heartbeats.on_heartbeat(call.caller, call.value)))
            })
            .endpoint(RIVAL, move |call: Call<(String, Vec<String>)>| {
                let (site, names) = call.value;
                let mut others =
                    for_rivals.edges().into_iter().filter(|edge| edge.inner.site != site);
                ready(Ok::<_, Refusal>(others.find_map(|edge| edge.first_served(&names))))
            })
    }
}
