//! The clients that call services for the API, and what the node's load balancers know.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use aether_mesh::{Client, Node, services::ServiceInstance};
use aether_node_api::{
    problem::Problem,
    services::{CalledInstance, CalledService},
};
use axum::{Extension, Json, extract::State};

use crate::services::Api;

/// Maximum number of cached clients. Each keeps a stream open to the instances that it has called.
const MAX_CACHED: usize = 16;
/// Maximum services whose balancers one request reads.
const MAX_SERVICES: usize = 256;
/// Maximum instances listed per service.
const MAX_INSTANCES: usize = 64;

/// The clients of the services most recently called through the API, the newest first.
///
/// A service's balancer ends with its last client. With a client for each request, no call would
/// profit from the latencies and failures of the calls before it.
#[derive(Clone, Debug, Default)]
pub(super) struct Callers(Arc<Mutex<VecDeque<Client>>>);

impl Callers {
    fn lock(&self) -> MutexGuard<'_, VecDeque<Client>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a client of a service. A full cache evicts the least recently used client.
    pub(super) fn client(&self, node: &Node, service: &str) -> Client {
        let mut clients = self.lock();
        let known = clients.iter().position(|client| client.service() == service);
        let known = known.and_then(|at| clients.remove(at));
        let client = known.unwrap_or_else(|| node.client(service));
        clients.push_front(client.clone());
        clients.truncate(MAX_CACHED);
        client
    }
}

/// Lists the services that this node calls, with each instance's latency, calls in flight and
/// circuit breaker. This includes the node's own use of services, such as for jobs and sites.
/// A service is listed while it has a serving instance. Asking sends nothing to other nodes.
#[utoipa::path(get, path = "/v1/services/calls", operation_id = "listCalledServices", responses(
    (status = 200, body = Vec<CalledService>),
    (status = 503, description = "The node is stopping.", body = Problem),
))]
pub(super) async fn calls(
    State(api): State<Api>,
    Extension(callers): Extension<Callers>,
) -> Result<Json<Vec<CalledService>>, Problem> {
    // A new client of a service without a serving instance would search the mesh for one.
    let serving = api.node().services().await?.into_iter().filter(|one| one.health == "serving");
    let mut names = Vec::from_iter(serving.map(|one| one.service).collect::<BTreeSet<_>>());
    let cached: BTreeSet<String> =
        callers.lock().iter().map(|client| client.service().to_owned()).collect();
    names.sort_by_key(|name| !cached.contains(name));
    let mut called = Vec::new();
    for service in names.into_iter().take(MAX_SERVICES) {
        // All clients of a service share one balancer, so this one sees the others' calls.
        let instances = api.node().client(&service).instances().await?;
        if cached.contains(&service) || instances.iter().any(has_been_called) {
            called.push(CalledService { service, instances: most_notable(instances) });
        }
    }
    called.sort_by(|a, b| a.service.cmp(&b.service));
    Ok(Json(called))
}

fn has_been_called(instance: &ServiceInstance) -> bool {
    instance.latency.is_some() || instance.in_flight > 0 || instance.is_broken
}

fn most_notable(mut instances: Vec<ServiceInstance>) -> Vec<CalledInstance> {
    instances.sort_by_key(|one| Reverse((one.is_broken, one.in_flight, one.latency.is_some())));
    let instances = instances.into_iter().take(MAX_INSTANCES).map(|one| CalledInstance {
        peer: one.peer,
        in_flight: one.in_flight,
        latency_ms: one.latency.map(|latency| latency.as_secs_f64() * 1000.0),
        is_breaker_open: one.is_broken,
    });
    instances.collect()
}
