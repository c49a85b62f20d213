//! The calls between nodes. Each request type names its endpoint and its reply.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aether_mesh::{Call, CallBuilder, CallFailed, Client, Node, Service};
use bytes::Bytes;
use minicbor::{Decode, Encode};

use crate::{
    error::Error,
    ids::{Blob, JobId, Key, NodeId, decode, encode},
    job::{Consent, Draft, Job, SignedJob},
    proto::{AttemptId, Order, Outcome},
    status::{JobStatus, NodeInfo},
};

/// The service of each member of the broker.
pub(crate) const MEMBER: &str = "aether.jobs";
/// The service of each node that allows a key, shares a folder or has staged input.
pub(crate) const WORKER: &str = "aether.jobs.worker";
/// The maximum number of jobs in one [`AskFates`] or [`AskKept`].
pub(crate) const MAX_FATES: usize = 256;

pub(crate) trait Message: Encode<()> + for<'a> Decode<'a, ()> + Send + 'static {}

impl<T: Encode<()> + for<'a> Decode<'a, ()> + Send + 'static> Message for T {}

/// A request. Each may be repeated.
pub(crate) trait Request: Message {
    const ENDPOINT: &str;
    type Reply: Message;
}

pub(crate) trait Answer<R: Request>: Clone + Send + Sync + 'static {
    fn answer(
        &self,
        caller: NodeId,
        request: R,
    ) -> impl Future<Output = Result<R::Reply, Error>> + Send;
}

/// Adds the endpoint for one type of request.
pub(crate) fn route<R: Request>(service: Service, server: &impl Answer<R>) -> Service {
    let server = server.clone();
    service.endpoint(R::ENDPOINT, move |call: Call<Bytes>| {
        let server = server.clone();
        async move {
            let reply = match decode::<R>("request", &call.value) {
                Ok(request) => server.answer(call.caller.into(), request).await,
                Err(error) => Err(error),
            };
            Ok(Bytes::from(encode(&reply)))
        }
    })
}

pub(crate) fn call<R: Request>(client: &Client, request: &R) -> CallBuilder<Bytes> {
    client.call(R::ENDPOINT, &Bytes::from(encode(request))).idempotent()
}

/// Returns the time that a call may spend on the node's longest link. It may have to dial, open a
/// stream, and repeat a lost packet.
pub(crate) async fn transit(node: &Node) -> Duration {
    const ROUND_TRIPS: u32 = 6;
    const MAX: Duration = Duration::from_secs(8);
    let members = node.members().await.unwrap_or_default();
    let longest = members.iter().filter_map(|member| member.latency).max();
    MAX.min(ROUND_TRIPS * longest.unwrap_or_default())
}

pub(crate) fn reply<R: Request>(called: Result<Bytes, CallFailed>) -> Result<R::Reply, Error> {
    decode("reply", &called.map_err(|error| Error::Unavailable(error.to_string()))?)?
}

macro_rules! requests {
    ($($endpoint:literal: $request:ty => $reply:ty;)*) => {$(
        impl Request for $request {
            const ENDPOINT: &str = $endpoint;
            type Reply = $reply;
        }
    )*};
}

requests! {
    // To a worker.
    "v1.describe": Describe => NodeInfo;
    "v1.assign": Assign => Option<Progress>;
    "v1.kept": AskKept => Option<BTreeSet<JobId>>;
    "v1.keep": Keep => ();
    // To a member.
    "v1.announce": Announce => ();
    "v1.nodes": AskNodes => BTreeMap<NodeId, NodeInfo>;
    "v1.members": AskMembers => BTreeSet<NodeId>;
    "v1.prepare": Prepare => Draft;
    "v1.submit": SignedJob => JobStatus;
    "v1.status": JobId => JobStatus;
    "v1.list": AskJobs => Vec<JobStatus>;
    "v1.stop": Stop => JobStatus;
    "v1.fates": AskFates => Vec<Fate>;
}

#[derive(Debug, Encode, Decode)]
pub(crate) struct Describe;

/// Tells a worker all the attempts of a job that it should have, and stops any others. The reply
/// is `None` if the worker needs the signed job.
#[derive(Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Assign {
    #[n(0)] pub(crate) job: JobId,
    #[n(1)] pub(crate) signed: Option<SignedJob>,
    /// The coordinator's token and the journal's position. A worker ignores older assignments.
    #[n(2)] pub(crate) version: (u64, u64),
    #[n(3)] pub(crate) attempts: BTreeSet<AttemptId>,
    /// Orders for attempts that the worker may not have yet.
    #[n(4)] pub(crate) orders: Vec<(AttemptId, Order)>,
    /// The attempts whose outcome the coordinator has. The worker keeps them for a successor.
    #[n(5)] pub(crate) received: BTreeSet<AttemptId>,
    /// The nodes for which no fetch should wait.
    #[n(6)] pub(crate) absent: BTreeSet<NodeId>,
    /// How long to wait for an outcome before replying.
    #[n(7)] pub(crate) wait: Duration,
}

#[derive(Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Progress {
    #[n(0)] pub(crate) slots: u32,
    #[n(1)] pub(crate) attempts: BTreeSet<AttemptId>,
    #[n(2)] pub(crate) outcomes: Vec<(AttemptId, Outcome)>,
    /// The attempts that wait for a slot.
    #[n(3)] pub(crate) queued: BTreeSet<AttemptId>,
}

/// Asks which of these results a worker keeps whole. One that leaves for good replies `None`.
#[derive(Debug, Encode, Decode)]
pub(crate) struct AskKept(#[n(0)] pub(crate) Vec<(JobId, Blob)>);

/// Has a worker fetch and keep a job's result. If the call is cut off, the next one resumes.
#[derive(Debug, Encode, Decode)]
pub(crate) struct Keep(#[n(0)] pub(crate) JobId);

/// The names of the caller's shared folders.
#[derive(Debug, Encode, Decode)]
pub(crate) struct Announce(#[n(0)] pub(crate) BTreeSet<String>);

#[derive(Debug, Encode, Decode)]
pub(crate) struct AskNodes;

/// Asks for the members of the broker that answers.
#[derive(Debug, Encode, Decode)]
pub(crate) struct AskMembers;

#[derive(Debug, Encode, Decode)]
pub(crate) struct Prepare(#[n(0)] pub(crate) Job, #[n(1)] pub(crate) Key);

#[derive(Debug, Encode, Decode)]
pub(crate) struct AskJobs;

/// Cancels a job, or drops the result of one that has ended.
#[derive(Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Stop {
    #[n(0)] pub(crate) job: JobId,
    #[n(1)] pub(crate) consent: Option<Consent>,
    #[n(2)] pub(crate) drops_result: bool,
}

#[derive(Debug, Encode, Decode)]
pub(crate) struct AskFates(#[n(0)] pub(crate) Vec<JobId>);

/// What a node must keep of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub(crate) enum Fate {
    /// The job isn't submitted yet, or ended long ago.
    #[n(0)] Unknown,
    #[n(1)] Running,
    /// Only this result is needed.
    #[n(2)] Ended(#[n(0)] Option<Blob>),
}
