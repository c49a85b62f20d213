//! The public handle to jobs.

mod background;
mod copies;
mod files;
mod output;

use std::{
    collections::BTreeMap,
    io::{self, Read},
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use aether_mesh::{Client, Hedge, Node, ServiceHandle, blobs::BlobStatus};
use aether_queue::BrokerSlot;
use aether_task::JoinSet;
use tokio::{
    sync::{Mutex, watch},
    time::sleep,
};

pub use self::output::JobOutput;
use crate::{
    config::Config,
    coordinator::Coordinator,
    error::Error,
    ids::{Blob, JobId, Key, NodeId, names},
    job::{Consent, Draft, Job, SignedJob},
    leases::RETRY,
    member::Member,
    rpc::{self, Answer, AskJobs, AskMembers, AskNodes, Prepare, Request, Stop},
    status::{JobState, JobStatus, NodeInfo},
    storage::{Storage, blocking},
    worker::Worker,
};

/// The deadline of a call to a member. It exceeds the time in which a broker gives up.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// After this time without a reply, a second member is asked.
const SECOND_MEMBER: Duration = Duration::from_millis(1500);
/// How long a node looks for members before it says that there are none.
const DISCOVERY: Duration = Duration::from_secs(4);

/// A node's part in jobs: it submits them, works on those of the keys that it allows, and, as a
/// member of the broker, coordinates them. Cloning is cheap. All that stops when the last handle
/// is dropped, and other nodes take over.
///
/// **Consistency.** Calls are linearizable, and need a majority of the broker. A submitted job is
/// synced to disk on that majority. Its result appears whole or not at all, after two workers have
/// synced it, if there are two, and a copy that is lost is replaced. A task may run more than once,
/// but counts once.
#[derive(Clone, Debug)]
pub struct Jobs {
    inner: Arc<Inner>,
    background: Arc<Mutex<JoinSet<()>>>,
}

#[derive(Debug)]
struct Inner {
    node: Node,
    config: Config,
    storage: Arc<Storage>,
    worker: Worker,
    worker_service: Mutex<Option<ServiceHandle>>,
    /// This node as a member of the broker, if it is one.
    member: watch::Sender<Option<Member>>,
    members: Client,
    workers: Client,
    /// Whether this node leaves for good.
    is_retiring: AtomicBool,
}

impl Jobs {
    /// Starts a node's part in jobs. The slot is empty on a node that isn't a member of the mesh's
    /// broker.
    ///
    /// # Errors
    /// A setting is invalid, or the node has a worker already.
    pub async fn start(node: &Node, broker: BrokerSlot, config: Config) -> Result<Self, Error> {
        config.check()?;
        let storage = Arc::new(Storage::open(&node.blobs()));
        let is_involved = !config.allowed.is_empty()
            || !config.shares.is_empty()
            || !storage.unsettled().is_empty();
        let inner = Arc::new(Inner {
            node: node.clone(),
            worker: Worker::new(node, config.clone(), Arc::clone(&storage)),
            config,
            storage,
            worker_service: Mutex::default(),
            member: watch::Sender::default(),
            members: node.client(rpc::MEMBER),
            workers: node.client(rpc::WORKER),
            is_retiring: AtomicBool::new(false),
        });
        if is_involved {
            inner.serve_worker().await?;
        }
        let background = Arc::new(Mutex::new(background::start(&inner, &broker)));
        Ok(Self { inner, background })
    }

    /// Stops this node's part for all handles, and waits until its commands have ended.
    pub async fn shutdown(&self) {
        self.background.lock().await.shutdown().await;
        self.inner.member.send_replace(None);
        self.inner.worker_service.lock().await.take();
        self.inner.worker.shutdown().await;
    }

    /// Returns the nodes that answer as workers, and the absent ones that have shared a folder.
    pub async fn nodes(&self) -> Result<BTreeMap<NodeId, NodeInfo>, Error> {
        self.inner.ask(AskNodes).await
    }

    /// Makes later jobs go without the files of an absent node. Call this on a member.
    pub async fn forget(&self, node: NodeId) -> Result<(), Error> {
        let refusal = "this node isn't a member of the broker: forget the node at one that is";
        self.inner.member().ok_or_else(|| Error::Forbidden(refusal.into()))?.forget(node).await
    }

    /// Checks that a key's job could run, and gives it an id. Its input needn't be staged yet.
    pub async fn prepare(&self, job: &Job, key: Key) -> Result<Draft, Error> {
        job.check()?;
        let draft = self.inner.ask(Prepare(job.clone(), key)).await?;
        let members = self.inner.members.instances().await.unwrap_or_default();
        if members.iter().any(|member| !draft.coordinators.contains(&member.peer.into())) {
            self.check_one_broker().await?;
        }
        Ok(draft)
    }

    /// Fails if members of two brokers answer. Workers would follow either, and drop the jobs that
    /// it doesn't know.
    pub async fn check_one_broker(&self) -> Result<(), Error> {
        let deadline = SECOND_MEMBER + rpc::transit(&self.inner.node).await;
        let call = rpc::call(&self.inner.members, &AskMembers).deadline(deadline);
        let replies = call.every().await.unwrap_or_default().into_iter();
        let brokers: Vec<_> =
            replies.filter_map(|reply| rpc::reply::<AskMembers>(reply.result).ok()).collect();
        let Some((one, others)) = brokers.split_first() else { return Ok(()) };
        let Some(other) = others.iter().find(|other| other.is_disjoint(one)) else { return Ok(()) };
        Err(Error::Conflict(format!(
            "jobs need one broker, but the mesh has two, on {} and on {}: run `aether queue \
             leave` on the members of one",
            names(one),
            names(other),
        )))
    }

    /// Stores a [packed](crate::engine::Split::pack) split or a file for a prepared job. If ten
    /// minutes pass without another one or the job's submission, they are removed.
    pub async fn stage(
        &self,
        job: JobId,
        mut content: impl Read + Send + 'static,
    ) -> Result<Blob, Error> {
        self.inner.serve_worker().await?;
        let hold = self.inner.storage.hold(job).await;
        let add = move || hold.add(|out| io::copy(&mut content, out)).flatten();
        Ok(blocking(add).await.flatten().map_err(unstaged)?.0)
    }

    /// Starts a job, on the node that has staged its input. Submitting it again has no effect. The
    /// job survives the loss of this node once its [copy phase](crate::Phase::Copy) is done.
    pub async fn submit(&self, signed: &SignedJob) -> Result<JobStatus, Error> {
        let terms = signed.open()?;
        let blobs = self.inner.node.blobs();
        let is_here = |blob: &Blob| matches!(blobs.status(&blob.id()), BlobStatus::Complete { .. });
        let Some(missing) = terms.job.staged().find(|blob| !is_here(blob)) else {
            return self.inner.ask(signed.clone()).await;
        };
        // The input of a job that has ended is gone.
        self.status(terms.draft.id).await.map_err(|error| match error {
            Error::NotFound(_) => Error::Conflict(format!(
                "input {} isn't staged on this node: run the job again",
                missing.id()
            )),
            error => error,
        })
    }

    /// Returns a job's progress or outcome.
    pub async fn status(&self, job: JobId) -> Result<JobStatus, Error> {
        self.inner.ask(job).await
    }

    /// Waits until a job has ended, without a timeout and through outages of the broker.
    pub async fn finished(&self, job: JobId) -> Result<JobStatus, Error> {
        let mut pause = Duration::from_millis(10);
        loop {
            match self.status(job).await {
                Ok(JobStatus { state: JobState::Running, .. }) | Err(Error::Unavailable(_)) => {}
                ended => return ended,
            }
            sleep(pause).await;
            pause = (pause + pause / 16).min(RETRY);
        }
    }

    /// Returns up to 500 jobs, the running and the newest first, without tasks, logs and sharers.
    pub async fn list(&self) -> Result<Vec<JobStatus>, Error> {
        self.inner.ask(AskJobs).await
    }

    /// Like [`list`](Self::list), but reads this node's copy of the broker, which needs no majority
    /// and may be arbitrarily old.
    ///
    /// # Errors
    /// [`Error::NotFound`] if this node isn't a member of the broker.
    pub async fn list_local(&self) -> Result<Vec<JobStatus>, Error> {
        let no_copy = "this node isn't a member of a broker, so it has no copy of the jobs: ask a \
                       member";
        let member = self.inner.member().ok_or_else(|| Error::NotFound(no_copy.into()))?;
        Box::pin(member.with_stale_reads().answer(self.inner.node.id().into(), AskJobs)).await
    }

    /// Cancels a job, unless it has ended. Its workers stop within about a second. A node that
    /// isn't a member of the broker needs the consent of the job's key. A job that was only
    /// staged isn't found, but its input is removed.
    pub async fn cancel(&self, job: JobId, consent: Option<Consent>) -> Result<JobStatus, Error> {
        self.inner.storage.abandon(job);
        self.inner.ask(Stop { job, consent, drops_result: false }).await
    }

    /// Drops the result of a job that has ended. Its status stays. Like [`cancel`](Self::cancel),
    /// this needs a member of the broker or the consent of the job's key.
    pub async fn delete(&self, job: JobId, consent: Option<Consent>) -> Result<JobStatus, Error> {
        self.inner.ask(Stop { job, consent, drops_result: true }).await
    }
}

fn unstaged(error: io::Error) -> Error {
    Error::Storage(format!("failed to store the job's input: {error}"))
}

impl Inner {
    fn member(&self) -> Option<Member> {
        self.member.borrow().clone().filter(|member| !member.coordinator.broker.is_removed())
    }

    fn set_broker(&self, broker: Option<aether_queue::Broker>) {
        let coordinator = broker.map(|broker| Coordinator {
            node: self.node.clone(),
            broker,
            workers: self.node.client(rpc::WORKER),
            storage: Arc::clone(&self.storage),
            lease: self.config.lease,
        });
        let allowed = self.config.allowed.clone();
        self.member.send_replace(coordinator.map(|own| Member::new(own, allowed)));
    }

    /// Answers coordinators. One that only holds input must do so too, to be seen as present.
    async fn serve_worker(self: &Arc<Self>) -> Result<(), Error> {
        let mut service = self.worker_service.lock().await;
        if service.is_none() {
            let endpoints = copies::route(self.worker.service(), self);
            let served = self.node.serve(rpc::WORKER, endpoints).await;
            let failed = |error| Error::Conflict(format!("failed to start the worker: {error}"));
            *service = Some(served.map_err(failed)?);
        }
        Ok(())
    }

    /// Asks this node if it is a member of the broker, and else any member.
    async fn ask<R: Request>(&self, request: R) -> Result<R::Reply, Error>
    where
        Member: Answer<R>,
    {
        if let Some(member) = self.member() {
            return Box::pin(member.answer(self.node.id().into(), request)).await;
        }
        let call = rpc::call(&self.members, &request).deadline(CALL_TIMEOUT);
        let nobody = async {
            sleep(DISCOVERY).await;
            self.members.instances().await.is_ok_and(|members| members.is_empty())
        };
        tokio::select! {
            called = call.hedge(Hedge::After(SECOND_MEMBER)).into_future() => match called {
                Err(error) => Err(Error::Unavailable(format!("the broker didn't answer: {error}"))),
                called => rpc::reply::<R>(called),
            },
            true = nobody => Err(Error::Unavailable(
                "jobs need a broker, and no member of one was found: start its nodes, or make one \
                 with `aether queue create`"
                    .into(),
            )),
        }
    }
}
