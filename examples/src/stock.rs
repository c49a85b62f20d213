//! A web shop on three servers, whose stock never goes below zero.
//!
//! ```text
//! cargo run --bin stock
//! ```
//!
//! Sixty customers order concurrently from a stock of 25. Each sends the order to two servers, as
//! an impatient customer behind a load balancer would. The leader is stopped midway.

use aether_kv::{
    Error, Options, Store,
    rpc::{Compare, RangeRequest, RequestOp, TxnRequest},
};
use aether_mesh::{Node, Preset};
use tokio::task::JoinSet;

const STOCK: &str = "stock/tea";

/// Reserves one item for an order, and returns whether the order got an item. Idempotent.
async fn order(store: &Store, customer: u32) -> Result<bool, Error> {
    let order = format!("orders/{customer}");
    loop {
        let stock = store.get(STOCK).await?.unwrap_or_default();
        let left: u32 = String::from_utf8_lossy(&stock.value).parse().unwrap_or(0);
        if store.get(&order).await?.is_some() {
            return Ok(true);
        }
        let Some(left) = left.checked_sub(1) else { return Ok(false) };
        // Every order changes the stock, so this fails after any concurrent order, even a
        // duplicate.
        let unchanged = [Compare::modified_at(STOCK, stock.mod_revision)];
        let take = [RequestOp::put(STOCK, left.to_string()), RequestOp::put(&order, "tea")];
        if store.txn(TxnRequest::new(unchanged, take)).await?.succeeded {
            return Ok(true);
        }
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let first = Node::spawn(Preset::Local).await?;
    let mut servers = vec![Store::create(&first, "shop", 3, Options::default()).await?];
    let ticket = servers[0].ticket(&first).await?;
    for _ in 0..2 {
        let node = Node::spawn(Preset::Local).await?;
        servers.push(Store::join(&node, &ticket, Options::default()).await?);
    }
    servers[0].wait_for(|status| status.membership.voters.len() == 3).await?;
    servers[0].put(STOCK, "25").await?;

    let mut orders = JoinSet::new();
    for (customer, server) in (0..120).map(|click| (click / 2, click as usize % 3)) {
        let (store, other) = (servers[server].clone(), servers[1].clone());
        orders.spawn(async move {
            let mut result = order(&store, customer).await;
            while result.is_err() {
                result = order(&other, customer).await;
            }
        });
    }
    orders.join_next().await;
    println!("stopping the leader");
    first.shutdown().await;
    orders.join_all().await;

    let sold = servers[2].range(RangeRequest::prefix("orders/")).await?.count;
    let left = servers[2].setting::<u32>(STOCK).get().await?.unwrap_or(0);
    println!("{sold} sold, {left} left");
    Ok(())
}
