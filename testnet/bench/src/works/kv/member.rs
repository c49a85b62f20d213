//! A member of the store in a child process, controlled by lines of JSON.

use std::{path::PathBuf, time::Duration};

use aether_kv::{
    Door, Options, Store,
    rpc::{RangeRequest, TxnRequest},
};
use aether_mesh::{Node, Preset};
use peer_sample::{Latencies, cpu_time, now, print};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    net::TcpListener,
    task::JoinSet,
};

use super::client::{CLIENT_HOST, random_put, rate};

const WATCHES: u64 = 10_000;

/// A request to a member.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Ask {
    /// Create a store of this name. The response is its ticket.
    Create(String),
    /// Join a store.
    Join(String),
    /// Serve the first store over the etcd-compatible API. The response is its port.
    Door,
    /// Put keys through the library API. The response is puts per second.
    Put { clients: usize, seconds: u64, seed: u64 },
    /// Watch and put keys for this many seconds. The response is the 99th percentile of the event
    /// latency, in milliseconds.
    Watch(u64),
    /// Stay idle for this many seconds. The response is the CPU usage, in percent of one core.
    Idle(u64),
}

/// Runs a member until its input closes.
pub async fn run(data: PathBuf) -> anyhow::Result<()> {
    let node = Node::builder(Preset::Local).mesh("bench").data(data).spawn().await?;
    let (mut stores, mut servers) = (Vec::<Store>::new(), JoinSet::new());
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        match serde_json::from_str(&line)? {
            Ask::Create(name) => {
                let store = Store::create(&node, &name, 3, Options::default()).await?;
                print(&store.ticket(&node).await?.to_string())?;
                stores.push(store);
            }
            Ask::Join(ticket) => {
                let store = Store::join(&node, &ticket.parse()?, Options::default()).await?;
                stores.push(store);
                print(&())?;
            }
            Ask::Door => {
                formed(&stores).await?;
                let listener = TcpListener::bind((CLIENT_HOST, 0)).await?;
                print(&listener.local_addr()?.port())?;
                servers.spawn(Door::new(stores[0].clone()).run(listener));
            }
            Ask::Put { clients, seconds, seed } => {
                let put = |store: Store, draw: &mut _| {
                    let request = TxnRequest::new([], [random_put(draw).into()]);
                    async move { Ok(store.txn(request).await.map(drop)?) }
                };
                let clients = std::iter::repeat_n(stores[0].clone(), clients);
                print(&rate(clients, (seconds, seed), put).await?)?;
            }
            Ask::Watch(seconds) => print(&watch(&stores[0], seconds).await?)?,
            Ask::Idle(seconds) => {
                formed(&stores).await?;
                tokio::time::sleep(Duration::from_secs(3)).await;
                let before = cpu_time();
                tokio::time::sleep(Duration::from_secs(seconds)).await;
                print(&(100.0 * (cpu_time() - before).as_secs_f64() / seconds as f64))?;
            }
        }
    }
    Ok(())
}

async fn formed(stores: &[Store]) -> anyhow::Result<()> {
    for store in stores {
        store.wait_for(|status| status.membership.voters.len() == 3).await?;
    }
    Ok(())
}

async fn watch(store: &Store, seconds: u64) -> anyhow::Result<f64> {
    let key = |number: u64| format!("watched/{}", number % WATCHES);
    let (puts, begin) = (1000 * seconds, now() + Duration::from_millis(500));
    let due = move |number: u64| begin + Duration::from_millis(number);
    let (mut watches, mut writes) = (JoinSet::new(), JoinSet::new());
    let (events, mut latencies) = tokio::sync::mpsc::channel(usize::try_from(puts)?);
    for number in 0..WATCHES {
        let (mut watch, events) = (store.watch(RangeRequest::key(key(number)))?, events.clone());
        watches.spawn(async move {
            for number in (number..).step_by(WATCHES as usize) {
                watch.next().await?;
                events.send(now() - due(number)).await?;
            }
            anyhow::Ok(())
        });
    }
    for number in 0..puts {
        tokio::time::sleep_until(due(number).into()).await;
        let store = store.clone();
        writes.spawn(async move { store.put(key(number), [0; 256]).await });
    }
    writes.join_all().await.into_iter().try_for_each(|put| put.map(drop))?;
    let mut all = Latencies::new()?;
    while all.count() < puts
        && let Some(latency) = latencies.recv().await
    {
        all.record(latency)?;
    }
    Ok(all.millis(0.99))
}
