//! A shop with four services on three servers. It stays available if any one server fails.
//!
//! ```text
//! cargo run --bin shop                    # prints --join for the other two
//! curl -X PUT http://127.0.0.1:PORT/accounts/ada/orders/1    # at any of them; safe to repeat
//! ```
//!
//! The **gateway** calls **orders**, which queues a task. The task's worker calls **stock** and
//! **accounts**, which keep their state in a store. Any step may be retried, so each call carries
//! the order id.

use std::time::Duration;

use aether_kv::{
    Store, Ticket,
    rpc::{Compare, RequestOp, TxnRequest},
};
use aether_mesh::{Call, Failure, Node, Preset, Service};
use aether_queue::{
    Broker,
    tasks::{self, QueueConfig, Task, TaskSpec, Tasks, Worker},
};
use axum::{
    Router,
    extract::{Path, State},
    http::StatusCode,
    routing::put,
};
use clap::Parser;

/// The initial stock of tea, and the number of orders that an account can pay for.
const STOCK: u64 = 100;
const CREDIT: u64 = 5;

/// Run one server of the shop.
#[derive(Parser)]
struct Args {
    /// The two tickets that the first server printed.
    #[arg(long, value_name = "TICKET", num_args = 2)]
    join: Vec<Ticket>,
    /// Connect only to nodes on this machine.
    #[arg(long)]
    local: bool,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let Args { join, local } = Args::parse();
    let node =
        Node::builder(if local { Preset::Local } else { Preset::Lan }).mesh("shop").spawn().await?;
    let (store, broker) = match &join[..] {
        [store, broker] => (
            Store::join(&node, store, Default::default()).await?,
            Broker::join(&node, broker, Default::default()).await?,
        ),
        _ => (
            Store::create(&node, "shop", 3, Default::default()).await?,
            Broker::create(&node, "shop", 3, Default::default()).await?,
        ),
    };
    println!("others: --join {} {}", store.ticket(&node).await?, broker.ticket(&node).await?);
    store.wait_for(|status| status.membership.voters.len() == 3).await?;
    broker.wait_for(|status| status.membership.voters.len() == 3).await?;
    let (tasks, mut config) = (broker.tasks(), QueueConfig::default());
    config.lease = Duration::from_secs(3);
    broker.configure("orders", config).await?;

    let orders = Service::new().endpoint("place", move |call| place(broker.tasks(), call));
    let _services = (
        node.serve("stock", counter(store.clone(), "stock", STOCK)).await?,
        node.serve("accounts", counter(store, "accounts", CREDIT)).await?,
        node.serve("orders", orders).await?,
    );
    let gateway = Router::new().route("/accounts/{account}/orders/{order}", put(order));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    println!("serving http://{}", listener.local_addr()?);
    let serving = axum::serve(listener, gateway.with_state(node.clone()));
    let worker = Worker::new(&tasks, ["orders"]).concurrency(8);
    Ok(worker.run(move |task| fulfil(node.clone(), task), async { drop(serving.await) }).await?)
}

/// The gateway.
async fn order(
    State(node): State<Node>,
    Path(names): Path<(String, u64)>,
) -> Result<String, (StatusCode, String)> {
    let call = node.client("orders").call::<String>("place", &names).idempotent();
    call.await.map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, format!("{error}: try again\n")))
}

/// The service `orders`.
async fn place(tasks: Tasks, call: Call<(String, u64)>) -> Result<String, Failure> {
    let (account, number) = call.value;
    let id = format!("{account}/{number}");
    let pushed = tasks.push(TaskSpec::new("orders", account).with_id(id)).await?;
    let task = tasks.finished(pushed.id).await?;
    Ok(String::from_utf8(task.result.ok_or_else(|| Failure::new(1, "the order has failed"))?)?)
}

async fn fulfil(node: Node, task: Task) -> Result<Vec<u8>, tasks::Failure> {
    let (account, order) = (str::from_utf8(task.payload())?, &task.spec.id);
    let ask =
        |service, verb, what| node.client(service).call::<bool>(verb, &(what, order)).idempotent();
    if !ask("accounts", "take", account).await? {
        return Ok("no credit\n".into());
    } else if !ask("stock", "take", "tea").await? {
        ask("accounts", "refund", account).await?;
        return Ok("sold out\n".into());
    }
    Ok("on its way\n".into())
}

/// The services `stock` and `accounts`: counters that each order decrements at most once.
fn counter(store: Store, name: &'static str, start: u64) -> Service {
    let endpoint = |is_taking: bool| {
        let store = store.clone();
        move |call: Call<(String, String)>| {
            let (store, (what, order)) = (store.clone(), call.value);
            let (count, taken) = (format!("{name}/count/{what}"), format!("{name}/order/{order}"));
            async move {
                loop {
                    // Read the count first. Both keys are written together, so checking the count's
                    // revision detects a change to either.
                    let (old, has_taken) =
                        (store.get(&count).await?, store.get(&taken).await?.is_some());
                    let left = old
                        .as_ref()
                        .map_or(Ok(start), |it| String::from_utf8_lossy(&it.value).parse())?;
                    let change = match (is_taking, has_taken, left) {
                        (true, false, 1..) => (left - 1, RequestOp::put(&taken, "")),
                        (false, true, _) => (left + 1, RequestOp::delete(&taken)),
                        _ => return Ok(has_taken),
                    };
                    let unchanged =
                        Compare::modified_at(&count, old.map_or(0, |it| it.mod_revision));
                    let ops = [RequestOp::put(&count, change.0.to_string()), change.1];
                    if store.txn(TxnRequest::new([unchanged], ops)).await?.succeeded {
                        return Ok(is_taking);
                    }
                }
            }
        }
    };
    Service::new().endpoint("take", endpoint(true)).endpoint("refund", endpoint(false))
}
