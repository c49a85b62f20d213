//! The public handle.

use std::{collections::VecDeque, sync::Arc};

use aether_core::SecretKey;
use aether_mesh::Node;
use aether_queue::{
    Broker, BrokerSlot,
    streams::{Reader, Start},
};
use aether_task::JoinSet;
use tokio::sync::Mutex;

use super::{
    catalog::{self, found},
    host::{self, Host},
    lifecycle,
    metrics::Metrics,
    pipeline::{Output, Pipeline},
    report,
    signed::SignedPipeline,
    status::PipelineStatus,
};
use crate::{
    config::Config,
    error::Error,
    ids::{JobId, NodeId},
};

/// The number of unused ids that a node remembers.
const MAX_PREPARED: usize = 1024;

/// A node's handle to the pipelines of its broker. Cloning is cheap; when the last handle is
/// dropped, the node's parts go to other members once their leases end.
///
/// **Consistency.** A call sees all that was committed before it, and a change is synced on a
/// majority before it returns. Every call can fail because the node isn't a member of a broker, or
/// the broker doesn't answer.
#[derive(Clone, Debug)]
pub struct Pipelines(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    slot: BrokerSlot,
    config: Arc<Config>,
    prepared: Mutex<VecDeque<JobId>>,
    task: Mutex<JoinSet<()>>,
}

/// Runs parts for whichever broker is in the slot.
async fn serve(slot: BrokerSlot, metrics: Arc<Metrics>, new_host: impl Fn(Broker) -> Host) {
    let mut changes = slot.watch();
    loop {
        let host = changes.borrow_and_update().clone().map(&new_host);
        let work = async {
            let host = host?;
            Some(tokio::join!(host.serve(), metrics.follow(&host.broker)))
        };
        tokio::select! {
            _ = changes.changed() => {}
            Some(_) = work => {}
        }
    }
}

impl Pipelines {
    /// Starts to run the pipelines of the allowed keys, whenever the slot has a broker.
    ///
    /// # Errors
    /// The settings are invalid.
    pub fn start(node: &Node, slot: BrokerSlot, config: Config) -> Result<Self, Error> {
        config.check()?;
        let queues: Arc<[String]> = host::queues(&config)?.into();
        let config = Arc::new(config);
        let metrics = Metrics::of(node);
        let mut task = JoinSet::new();
        if !queues.is_empty() {
            let id = NodeId::from(node.id());
            let config = config.clone();
            let new_host = move |broker| Host {
                broker,
                node: id,
                config: config.clone(),
                queues: queues.clone(),
            };
            task.spawn_on(serve(slot.clone(), metrics, new_host), node.runtime());
        }
        Ok(Self(Arc::new(Inner { slot, config, prepared: Mutex::default(), task: task.into() })))
    }

    fn broker(&self) -> Result<Broker, Error> {
        self.0.slot.get().ok_or_else(|| {
            Error::NotFound(
                "this node isn't a member of a broker, which pipelines need: ask a member, or run \
                 `aether queue create` or `aether queue join`"
                    .into(),
            )
        })
    }

    /// Signs and [submits](Self::submit) a pipeline.
    pub async fn create(
        &self,
        pipeline: &Pipeline,
        key: &SecretKey,
    ) -> Result<PipelineStatus, Error> {
        self.submit(&pipeline.sign(self.prepare().await, key)).await
    }

    /// Returns an id to [sign](Pipeline::sign) a pipeline for. Only this node accepts it, once,
    /// and until it restarts. So nobody can bring back a deleted pipeline with its old signature.
    pub async fn prepare(&self) -> JobId {
        let mut prepared = self.0.prepared.lock().await;
        prepared.push_front(JobId::random());
        prepared.truncate(MAX_PREPARED);
        prepared[0]
    }

    /// Creates a pipeline, unless the same key has already created it with the same settings.
    ///
    /// # Errors
    /// This node doesn't allow the key, the signature is wrong or used, a setting is invalid, or
    /// the name or the subject of the results is taken. The new streams may remain.
    pub async fn submit(&self, signed: &SignedPipeline) -> Result<PipelineStatus, Error> {
        let (id, pipeline) = signed.open()?;
        let is_unused = {
            let mut prepared = self.0.prepared.lock().await;
            let at = prepared.iter().position(|other| *other == id);
            at.and_then(|at| prepared.remove(at)).is_some()
        };
        let broker = self.broker()?;
        self.0.config.allowed.check(signed.key(), pipeline.has_commands())?;
        pipeline.check()?;
        if let Some(existing) = found(self.status(&pipeline.name).await)?
            && existing.pipeline == pipeline
            && existing.key == signed.key()
        {
            return Ok(existing);
        }
        if !is_unused {
            return Err(Error::Forbidden(format!(
                "the signature's id {id} is used, or from another node: create the pipeline again"
            )));
        }
        lifecycle::create(&broker, signed, (id, &pipeline), self.0.config.lease).await?;
        self.status(&pipeline.name).await
    }

    /// Returns all pipelines, ordered by name.
    pub async fn list(&self) -> Result<Vec<PipelineStatus>, Error> {
        report::list(&self.broker()?).await
    }

    /// Like [`list`](Self::list), but reads this member's copy, which needs no majority and may be
    /// arbitrarily old.
    pub async fn list_local(&self) -> Result<Vec<PipelineStatus>, Error> {
        report::list(&self.broker()?.with_stale_reads()).await
    }

    /// Returns a pipeline's status. A member that has died is shown until its lease ends.
    pub async fn status(&self, name: &str) -> Result<PipelineStatus, Error> {
        let broker = self.broker()?;
        report::status(&broker, catalog::find(&broker, name).await?).await
    }

    /// Returns a reader of a pipeline's output. It has each message once, in each part's order.
    /// A sequence number beyond the end is taken to be from a deleted pipeline of the same name,
    /// and gives all messages.
    pub async fn follow(&self, name: &str, output: Output, start: Start) -> Result<Reader, Error> {
        let pipeline = self.status(name).await?.pipeline;
        let stream = self.broker()?.stream(&pipeline.stream());
        let next = stream.status().await?.last + 1;
        let is_beyond = matches!(start, Start::Sequence(sequence) if sequence > next);
        let start = if is_beyond { Start::All } else { start };
        Ok(stream.read(vec![pipeline.subjects(output)], start).await?)
    }

    /// Deletes a pipeline with its open windows **and its results**. The source's stream stays.
    /// After an error the pipeline may be stopped but still listed: call this again.
    pub async fn delete(&self, name: &str) -> Result<(), Error> {
        lifecycle::delete(&self.broker()?, name).await
    }

    /// Stops running parts on this node. Nothing is lost: others go on from the last step.
    pub async fn shutdown(&self) {
        self.0.task.lock().await.shutdown().await;
    }
}
