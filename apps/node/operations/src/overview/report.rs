//! What a node says about its own process and links.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use aether_core::Time;
use aether_mesh::{Clock, Connection, PeerId};
use aether_node_api::problem::Problem;
use aether_node_frame::{
    feature::Feature,
    server::{Api, Routes},
};
use axum::{Json, extract::State};
use serde::{Deserialize, Serialize};
use sysinfo::{ProcessRefreshKind, ProcessesToUpdate, System};
use utoipa::ToSchema;
use utoipa_axum::routes;

use super::routes::TAG;

/// The shortest time over which processor use is averaged.
const MIN_SAMPLE: Duration = Duration::from_secs(1);

/// A node's own part of the overview.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = OverviewReport)]
pub(super) struct Report {
    /// Seconds since the node started.
    pub(super) uptime_seconds: f64,
    /// The processor time that its process has used since the last report: 1 is one core.
    pub(super) cpu: Option<f64>,
    /// The resident memory of its process.
    pub(super) memory_bytes: Option<u64>,
    /// The free space on the disk of its data folder.
    pub(super) disk_free_bytes: Option<u64>,
    /// The connected peers.
    pub(super) peers: Vec<Neighbour>,
}

/// A connected peer.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = OverviewNeighbour)]
pub(super) struct Neighbour {
    /// The peer id.
    #[schema(value_type = String)]
    pub(super) peer: PeerId,
    /// Whether the connection goes through a relay.
    pub(super) relayed: bool,
    /// The smoothed round trip time, once measured.
    pub(super) round_trip_ms: Option<f64>,
    /// Seconds since anything arrived from the peer, which is pinged after ten.
    pub(super) silent_seconds: f64,
}

/// A reading of the process's processor time.
#[derive(Default)]
struct Sample {
    at: Time,
    used: Duration,
    /// The share of a core since the reading before.
    share: Option<f64>,
}

/// A feature of its own, so that its route is mounted before the responder takes the routes.
pub(super) struct ReportFeature {
    clock: Clock,
    sample: Mutex<Sample>,
}

impl ReportFeature {
    pub(super) fn new() -> Self {
        let used = process().map(|(used, _)| used).unwrap_or_default();
        Self { clock: Clock::start(), sample: Mutex::new(Sample { used, ..Sample::default() }) }
    }

    fn cpu(&self, used: Duration) -> Option<f64> {
        let mut last = self.sample.lock().unwrap_or_else(PoisonError::into_inner);
        let at = self.clock.now();
        if at.since(last.at) >= MIN_SAMPLE {
            let share = used.saturating_sub(last.used).div_duration_f64(at.since(last.at));
            *last = Sample { at, used, share: Some(share) };
        }
        last.share
    }
}

impl Feature for ReportFeature {
    fn routes(&self) -> Routes {
        Routes::new(&TAG).reader(routes!(overview_report))
    }
}

/// Returns this process's processor time and resident memory.
fn process() -> Option<(Duration, u64)> {
    let pid = sysinfo::get_current_pid().ok()?;
    let mut system = System::new();
    let wanted = ProcessRefreshKind::nothing().without_tasks().with_cpu().with_memory();
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[pid]), false, wanted);
    let process = system.process(pid)?;
    Some((Duration::from_millis(process.accumulated_cpu_time()), process.memory()))
}

/// Returns this node's own part of the overview. Reads local state, and contacts no peer.
#[utoipa::path(get, path = "/v1/overview/report", responses(
    (status = 200, body = Report),
    (status = 503, description = "The node is stopping.", body = Problem),
))]
async fn overview_report(State(api): State<Api<ReportFeature>>) -> Result<Json<Report>, Problem> {
    let node = api.node();
    let members = node.members().await?.into_iter();
    let latencies: BTreeMap<_, _> =
        members.filter_map(|member| Some((member.peer, member.latency?))).collect();
    let connections = node.status().await?.connections;
    let silences = node.silences();
    let neighbour = |Connection { peer, relayed, .. }| Neighbour {
        peer,
        relayed,
        round_trip_ms: latencies.get(&peer).map(|latency| latency.as_secs_f64() * 1e3),
        silent_seconds: silences.get(&peer).map_or(0.0, Duration::as_secs_f64),
    };
    let process = process();
    Ok(Json(Report {
        uptime_seconds: api.clock.now().since(Time::ZERO).as_secs_f64(),
        cpu: process.and_then(|(used, _)| api.cpu(used)),
        memory_bytes: process.map(|(_, memory)| memory),
        disk_free_bytes: node.store().free_space().ok(),
        peers: connections.into_iter().map(neighbour).collect(),
    }))
}
