//! The service that lets non-member nodes push and work on tasks.

use std::time::Duration;

use aether_mesh::{Call, Client, Node, ServeError, Service};
use aether_task::JoinSet;
use bytes::Bytes;
use futures::future::BoxFuture;
use minicbor::{Decode, Encode};
use tokio::sync::watch;

use super::{Link, Tasks};
use crate::{
    broker::Broker,
    error::Error,
    machine::{
        op::{Action, Demand, Report, TaskOp, TaskReply},
        rows::encode,
    },
};

const ENDPOINT: &str = "v1";
/// The maximum number of concurrent calls on a member. Most of them are waiting for tasks.
const MAX_CALLS: u32 = 16_384;
/// A call's deadline is its requested wait plus this time.
const GRACE: Duration = Duration::from_secs(10);
/// The maximum wait of a call.
const MAX_WAIT: Duration = Duration::from_secs(3600);

#[derive(Debug, Encode, Decode)]
#[rustfmt::skip]
pub(super) enum Request {
    #[n(0)] Run(#[n(0)] TaskOp),
    #[n(1)] Lease(#[n(0)] Demand, #[n(1)] Duration),
    #[n(2)] Get(#[n(0)] u64, #[n(1)] Duration),
}

/// A member's service for nodes outside the broker. Dropping it stops the service.
#[derive(Debug)]
#[must_use]
pub struct Gateway {
    _task: JoinSet<()>,
    /// The number of gateways on this member, which its NATS listener watches.
    count: watch::Sender<usize>,
}

impl Drop for Gateway {
    fn drop(&mut self) {
        self.count.send_modify(|count| *count -= 1);
    }
}

fn service(broker: &str) -> String {
    format!("aether.queue.{broker}")
}

pub(super) fn undecodable() -> Error {
    Error::Invalid(
        "malformed gateway message: client and gateway run incompatible releases".to_owned(),
    )
}

impl Broker {
    /// Lets **every node of the mesh** push, read, cancel and work on this broker's tasks, through
    /// [`Tasks::connect`], until the gateway is dropped or this member stops. If this member has a
    /// [NATS listener](crate::nats), clients of all other nodes' NATS listeners can push tasks too.
    /// In a closed mesh, a node with the role reader can only read tasks.
    ///
    /// # Errors
    /// The node has stopped, or serves too many services.
    pub async fn serve_gateway(&self, node: &Node) -> Result<Gateway, ServeError> {
        self.serve_gateway_boxed(node).await
    }

    /// Boxed, so that the service is compiled in this crate.
    fn serve_gateway_boxed<'a>(
        &'a self,
        node: &'a Node,
    ) -> BoxFuture<'a, Result<Gateway, ServeError>> {
        Box::pin(async move {
            let broker = self.clone();
            let own_node = node.clone();
            let handle = move |call: Call<Bytes>| {
                let broker = broker.clone();
                let request = minicbor::decode(&call.value);
                let may_write = own_node.may_write(&call.caller);
                async move {
                    let Ok(request) = request else { return Ok(Err(undecodable())) };
                    if !may_write && !matches!(request, Request::Get(..)) {
                        let reason =
                            "changing tasks needs the role writer, but this node is a reader";
                        return Ok(Err(Error::Invalid(reason.to_owned())));
                    }
                    Ok(answer(&broker, request).await.map(|reply| Bytes::from(encode(&reply))))
                }
            };
            let gateway = Service::new().concurrency(MAX_CALLS).endpoint(ENDPOINT, handle);
            let served = node.serve(&service(self.name()), gateway).await?;
            let broker = self.clone();
            let mut _task = JoinSet::new();
            // Withdraw the service when the member stops. Otherwise it would reject calls
            // instantly, look like the fastest instance to the load balancer, and attract more.
            let withdraw = async move { drop((broker.wait_for(|_| false).await, served)) };
            _task.spawn_on(withdraw, node.runtime());
            self.0.gateways.send_modify(|count| *count += 1);
            Ok(Gateway { _task, count: self.0.gateways.clone() })
        })
    }
}

impl Tasks {
    /// Returns a handle that calls any member that [serves](Broker::serve_gateway) the broker's
    /// gateway. This node stores no copy of the broker, and may go offline at any time.
    pub fn connect(node: &Node, broker: &str) -> Self {
        Self(Link::Gateway(node.client(&service(broker))))
    }
}

pub(super) async fn answer(broker: &Broker, request: Request) -> Result<TaskReply, Error> {
    use TaskOp::{Act, Beat, Push, Report};
    match request {
        Request::Run(op @ (Push(_) | Report(..) | Beat { .. } | Act(_, _, Action::Cancel))) => {
            broker.run(op).await
        }
        Request::Run(_) => Err(Error::Invalid(
            "operation not allowed through a gateway: call it on a member of the broker".to_owned(),
        )),
        Request::Lease(demand, wait) => broker.lease(&demand, wait).await.map(TaskReply::Tasks),
        Request::Get(id, wait) => Ok(TaskReply::Tasks(vec![broker.task(id, wait).await?])),
    }
}

pub(super) fn call(
    client: &Client,
    request: &Request,
) -> impl Future<Output = Result<TaskReply, Error>> + use<> {
    // A call is retried only if running it twice has the same effect as running it once.
    let (wait, may_repeat) = match request {
        Request::Run(TaskOp::Push(spec)) => (Duration::ZERO, spec.id.is_some()),
        Request::Run(TaskOp::Report(.., Report::Fail(..) | Report::Release(_))) => {
            (Duration::ZERO, false)
        }
        Request::Run(_) => (Duration::ZERO, true),
        Request::Lease(_, wait) => (*wait, false),
        Request::Get(_, wait) => (*wait, true),
    };
    let call = client.call::<Result<Bytes, Error>>(ENDPOINT, &Bytes::from(encode(request)));
    let call = call.deadline(wait.min(MAX_WAIT) + GRACE);
    let call = if may_repeat { call.idempotent() } else { call };
    let is_read = matches!(request, Request::Get(..));
    async move {
        let reply = match call.await {
            Ok(reply) => reply?,
            Err(error @ aether_mesh::CallFailed::TooLarge { .. }) => {
                return Err(Error::Invalid(error.to_string()));
            }
            Err(error) if is_read => return Err(Error::Unavailable(error.to_string())),
            Err(error) => return Err(Error::Unavailable(error.to_string()).of_write()),
        };
        minicbor::decode(&reply).map_err(|_| undecodable())
    }
}
