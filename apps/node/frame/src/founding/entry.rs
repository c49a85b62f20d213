//! One resource of the cluster: its stored stage, and the steps that change it.

use std::time::Duration;

use aether_mesh::Node;
use aether_node_api::{problem::Problem, replication::ReplicationState};
use aether_store::{Batch, Durability, Keyspace};
use anyhow::anyhow;
use tokio::{
    sync::Mutex,
    time::{Instant, timeout},
};

use super::{
    Resource,
    proto::{Answer, Copy, Progress, Role, Stage, Step, View},
};

/// How long a new resource may have no majority, with all members up, before it is founded anew.
const STUCK_AFTER: Duration = Duration::from_secs(15);
/// How long an answer waits for a step to end.
const STEP_WAIT: Duration = Duration::from_millis(300);

pub(super) struct Entry {
    /// The kind and the name, such as `store default`. It is the key on disk and between nodes.
    pub(super) label: String,
    resource: Box<dyn Resource>,
    node: Node,
    stages: Keyspace,
    /// Locked during a step, so that a peer never sees one copy with the stage of another.
    stage: Mutex<Stage>,
    unavailable_since: Mutex<Option<Instant>>,
}

fn failed(problem: Problem) -> anyhow::Error {
    anyhow!(problem.detail)
}

impl Entry {
    pub(super) async fn load(
        node: &Node,
        label: String,
        resource: Box<dyn Resource>,
    ) -> anyhow::Result<Self> {
        let stages = node.store().keyspace("cluster-stages")?;
        let stage = match stages.get(label.as_bytes())? {
            Some(stored) => serde_json::from_slice(&stored)?,
            // A copy without a stage was made by hand, and must never be discarded.
            None if !matches!(resource.ticket().await, Ok(None)) => Stage::Open,
            None => Stage::Joining,
        };
        if stage != Stage::Open {
            resource.withhold().await;
        }
        let stage = Mutex::new(stage);
        let unavailable_since = Mutex::default();
        Ok(Self { label, resource, node: node.clone(), stages, stage, unavailable_since })
    }

    pub(super) async fn is_open(&self) -> bool {
        *self.stage.lock().await == Stage::Open
    }

    pub(super) async fn answer(&self) -> Answer {
        // A slow step must not hold up the answers about the other resources.
        let Ok(stage) = timeout(STEP_WAIT, self.stage.lock()).await else { return Answer::Unknown };
        match self.resource.ticket().await {
            Ok(Some((id, ticket))) => Answer::Has(Copy { id, ticket, stage: *stage }),
            // An operator has taken this node out of the resource, which may well go on.
            Ok(None) if *stage == Stage::Open => Answer::Unknown,
            Ok(None) => Answer::Nothing,
            Err(_) => Answer::Unknown,
        }
    }

    /// Takes the step that follows from the other members' answers.
    pub(super) async fn step(&self, role: Role, others: &[Answer]) -> anyhow::Result<()> {
        let stage = *self.stage.lock().await;
        let own = self.resource.ticket().await.map_err(failed)?;
        let own = own.map(|(id, ticket)| Copy { id, ticket, stage });
        let view = View { role, own: own.as_ref(), others };
        let step = view.next(self.progress(view).await);
        let mut stage = self.stage.lock().await;
        let label = &self.label;
        match step {
            Step::Wait => Ok(()),
            Step::Found => {
                self.start_over(&mut stage).await?;
                tracing::info!("founding the {label}");
                self.resource.found().await.map_err(failed)
            }
            Step::Join(copy) => {
                self.start_over(&mut stage).await?;
                tracing::info!("joining the {label}");
                self.resource.join(&copy.ticket).await.map_err(failed)
            }
            Step::Mark(next) => {
                self.store(&mut stage, next).await?;
                if next == Stage::Open {
                    self.resource.open().await;
                    tracing::info!("the {label} is open");
                }
                Ok(())
            }
        }
    }

    #[expect(clippy::disallowed_methods, reason = "the driver owns the clock")]
    async fn progress(&self, view: View<'_>) -> Progress {
        let state = match view.is_gathered() {
            true => self.resource.state(view.others.len() + 1).await,
            false => ReplicationState::Joining,
        };
        let mut since = self.unavailable_since.lock().await;
        *since = (state == ReplicationState::Unavailable).then(|| since.unwrap_or(Instant::now()));
        match state {
            ReplicationState::Healthy => Progress::Complete,
            _ if since.take_if(|since| since.elapsed() > STUCK_AFTER).is_some() => Progress::Stuck,
            _ => Progress::Pending,
        }
    }

    async fn start_over(&self, stage: &mut Stage) -> anyhow::Result<()> {
        self.store(stage, Stage::Joining).await?;
        self.resource.discard().await.map_err(failed)
    }

    async fn store(&self, stage: &mut Stage, next: Stage) -> anyhow::Result<()> {
        let mut batch = Batch::new();
        batch.put(&self.stages, self.label.as_str(), &serde_json::to_vec(&next)?);
        self.node.store().commit(batch, Durability::Synced).await?;
        *stage = next;
        Ok(())
    }
}
