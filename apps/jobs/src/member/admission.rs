//! Refuses a job that can't run, and starts one that can.
//!
//! Only nodes that were members of the broker when a job was signed can coordinate that job.

use std::collections::{BTreeMap, BTreeSet};

use aether_mesh::Clock;
use tokio::time::sleep;

use super::Member;
use crate::{
    coordinator::{Coordinator, QUEUE},
    error::{Error, require},
    history::History,
    ids::{JobId, Key, NodeId, encode},
    job::{Draft, Job, SignedJob},
    leases::{self, RETRY},
    proto::{Presence, Record, Submission},
    rpc::{Answer, Prepare},
    status::{JobStatus, NodeInfo},
};

pub(super) const MAX_RUNNING: u64 = 64;
/// How often the workers are asked before a job is refused: some may just have started.
const ROLL_CALLS: u32 = 3;

/// The nodes that a job starts with.
struct Staff {
    nodes: BTreeMap<NodeId, Presence>,
    sharers: BTreeSet<NodeId>,
}

impl Staff {
    fn choose(job: &Job, key: Key, known: &BTreeMap<NodeId, NodeInfo>) -> Result<Self, Error> {
        let share = job.input.share().map(|(share, _)| share);
        let mut staff = Self { nodes: BTreeMap::new(), sharers: BTreeSet::new() };
        let mut refusal = NodeInfo::default().accepts(key, &job.program).err();
        for (node, info) in known.iter().filter(|(node, _)| job.includes(node)) {
            let presence = match info.accepts(key, &job.program) {
                _ if !info.is_up => Presence::Absent,
                Ok(()) => Presence::Works(info.slots),
                Err(error) => Presence::Refuses(refusal.insert(error).to_string()),
            };
            let is_sharer = share.is_some_and(|share| info.shares.contains(share));
            if is_sharer || matches!(presence, Presence::Works(_)) {
                staff.nodes.insert(*node, presence.bounded());
            }
            staff.sharers.extend(is_sharer.then_some(*node));
        }
        if let Some(stranger) = job.nodes.iter().find(|node| !known.contains_key(node)) {
            require(share.is_none(), || {
                format!("node {stranger} has never shared a folder: see `aether job nodes`")
            })?;
        }
        let workers =
            staff.nodes.values().filter(|node| matches!(node, Presence::Works(_))).count();
        if let Some(refusal) = refusal.filter(|_| workers == 0) {
            return Err(Error::Forbidden(format!("no node that is up takes the job: {refusal}")));
        }
        let needed = if job.check_percent > 0 { 2 } else { job.agree.into() };
        require(workers >= needed, || {
            format!("verifying needs {needed} workers, but {workers} are up and allow the key")
        })?;
        let Some(share) = share.filter(|_| staff.sharers.is_empty()) else { return Ok(staff) };
        let others: BTreeSet<&String> = known.values().flat_map(|info| &info.shares).collect();
        let others = Vec::from_iter(others.into_iter().take(16));
        Err(Error::Invalid(format!(
            "no node shares a folder named {share:?} (shared: {others:?}): start one with --share \
             {share}=FOLDER"
        )))
    }
}

impl Member {
    pub(super) fn require_writer(&self, caller: NodeId, action: &str) -> Result<(), Error> {
        if self.coordinator.node.may_write(&caller.into()) {
            return Ok(());
        }
        Err(Error::Forbidden(format!("{action} needs the role writer, but this node is a reader")))
    }

    /// Refuses a job that another member could neither coordinate nor report on.
    async fn check_releases(&self, job: &Job) -> Result<(), Error> {
        let revision = job.program.revision();
        if revision == 0 {
            return Ok(());
        }
        let members = self.coordinator.members()?;
        self.nodes().await?.iter().try_for_each(|(node, info)| {
            require(!members.contains(node) || !info.is_up || info.revision >= revision, || {
                format!("member {node} is too old for this job's flags or folds: upgrade it")
            })
        })
    }

    async fn admit(&self, caller: NodeId, job: &Job, key: Key) -> Result<Staff, Error> {
        let Coordinator { node, broker, .. } = &self.coordinator;
        job.check()?;
        self.require_writer(caller, "submitting a job")?;
        if caller != self.id() && self.allowed.check(key, false).is_err() {
            return Err(Error::Forbidden(format!(
                "member {} of the broker takes no jobs of this key from other nodes: start the \
                 members with --allow-jobs {key}, or submit the job at one of them",
                self.id()
            )));
        }
        require(!job.is_verified() || node.access().is_some() || !job.nodes.is_empty(), || {
            "in an open mesh anybody can start many nodes, so their agreement proves nothing: name \
             the workers with --nodes, or use a closed mesh"
                .into()
        })?;
        let running = match broker.with_reserved_names().queue(&leases::queue(QUEUE)).await {
            Err(aether_queue::Error::NotFound(..)) => 0,
            queue => queue.map(|queue| queue.ready + queue.delayed + queue.leased)?,
        };
        if running >= MAX_RUNNING {
            return Err(Error::Conflict(format!(
                "{MAX_RUNNING} jobs are running, which is the limit: wait, or cancel one"
            )));
        }
        self.check_releases(job).await?;
        for _ in 1..ROLL_CALLS {
            if let Ok(staff) = Staff::choose(job, key, &self.nodes().await?) {
                return Ok(staff);
            }
            sleep(RETRY).await;
        }
        Staff::choose(job, key, &self.nodes().await?)
    }
}

impl Answer<Prepare> for Member {
    async fn answer(&self, caller: NodeId, Prepare(job, key): Prepare) -> Result<Draft, Error> {
        self.admit(caller, &job, key).await?;
        Ok(Draft::new(JobId::random(), self.coordinator.members()?))
    }
}

impl Answer<SignedJob> for Member {
    async fn answer(&self, asker: NodeId, signed: SignedJob) -> Result<JobStatus, Error> {
        let Coordinator { broker, lease, .. } = &self.coordinator;
        let terms = signed.open()?;
        let id = terms.draft.id;
        match self.status(id).await {
            Err(Error::NotFound(_)) => {}
            Ok(other) if other.key != signed.key() => {
                return Err(Error::Conflict(format!("job {id} exists: prepare a new one")));
            }
            known => return known,
        }
        let time = Clock::wall_millis();
        require(time < terms.expires, || {
            "the job's signature has expired: check the clocks, and run it again".into()
        })?;
        let Staff { mut nodes, sharers } = self.admit(asker, &terms.job, signed.key()).await?;
        if terms.job.staged().next().is_some() {
            nodes.entry(asker).or_insert(Presence::Refuses("it only holds the input".into()));
        }
        // The task comes first and carries the record, so no journal is ever without a coordinator.
        let first = Record::Submitted(Box::new(Submission { signed, time, asker, sharers, nodes }));
        let task = leases::task(QUEUE, encode(&first), *lease).with_id(id.to_string());
        broker.with_reserved_names().tasks().push(task).await?;
        History::new(broker, id).begin(&first).await?;
        self.status(id).await
    }
}
