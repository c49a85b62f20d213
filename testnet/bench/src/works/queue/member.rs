//! A member of the broker in a child process, controlled by lines of JSON.

use std::{convert::Infallible, path::PathBuf, time::Duration};

use aether_mesh::{Node, Preset};
use aether_queue::{
    Broker, Options, beanstalkd, nats,
    tasks::{TaskSpec, TaskState, Tasks, Worker},
};
use anyhow::{Context as _, ensure};
use peer_sample::{now, print};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    net::TcpListener,
    task::JoinSet,
};

use super::{backlog, trial::Payloads};

/// A request to a member.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Ask {
    /// Create a broker with this many voters, or open it. The response is its ticket.
    Create(u8),
    /// Join a broker. The response is its ticket.
    Join(String),
    /// Start the listeners. The response is the NATS port and the beanstalkd port.
    Doors,
    /// Push and process tasks. The response is completed tasks per second.
    Tasks { at_a_time: usize, time: Duration, seed: u64 },
    /// Add this many messages and tasks, a tenth of them delayed.
    Fill(u64),
    /// Dequeue this many messages and tasks. The response is [`backlog::Probe`].
    Probe(u32),
}

/// Runs a member until its input closes.
pub async fn run(data: PathBuf) -> anyhow::Result<()> {
    let node = Node::builder(Preset::Local).mesh("bench").data(data).spawn().await?;
    let (mut lines, mut servers) = (BufReader::new(tokio::io::stdin()).lines(), JoinSet::new());
    let broker = match serde_json::from_str(&lines.next_line().await?.context("no request")?)? {
        Ask::Create(voters) => Broker::create(&node, "bench", voters, Options::default()).await?,
        Ask::Join(ticket) => Broker::join(&node, &ticket.parse()?, Options::default()).await?,
        other => anyhow::bail!("{other:?} needs a broker"),
    };
    print(&broker.ticket(&node).await?.to_string())?;
    while let Some(line) = lines.next_line().await? {
        match serde_json::from_str(&line)? {
            Ask::Doors => print(&open(&node, &broker, &mut servers).await?)?,
            Ask::Tasks { at_a_time, time, seed } => {
                print(&work(broker.tasks(), at_a_time, (time, seed)).await?)?;
            }
            Ask::Fill(count) => print(&backlog::fill(&broker, count).await?)?,
            Ask::Probe(count) => print(&backlog::probe(&broker, count).await?)?,
            Ask::Create(_) | Ask::Join(_) => anyhow::bail!("the broker is already open"),
        }
    }
    Ok(())
}

async fn open(
    node: &Node,
    broker: &Broker,
    servers: &mut JoinSet<Infallible>,
) -> anyhow::Result<(u16, u16)> {
    broker.wait_for(|it| it.membership.voters.len() == super::trial::MEMBERS).await?;
    let (one, other) =
        (TcpListener::bind("127.0.0.1:0").await?, TcpListener::bind("127.0.0.1:0").await?);
    let (ports, mut options) =
        ((one.local_addr()?.port(), other.local_addr()?.port()), nats::Options::default());
    options.broker = broker.clone().into();
    servers.spawn(nats::Door::open(node, options).await?.run(one));
    servers.spawn(beanstalkd::Door::new(broker.clone()).run(other));
    Ok(ports)
}

async fn work(
    tasks: Tasks,
    at_a_time: usize,
    (time, seed): (Duration, u64),
) -> anyhow::Result<f64> {
    let (mut worker, mut producers, start) = (JoinSet::new(), JoinSet::new(), now());
    // The worker outlives the local producers, since producers on other members may still need it.
    let stop = tokio::time::sleep(time + Duration::from_secs(1));
    let handle = |task: aether_queue::tasks::Task| async move { Ok(task.payload()[..8].to_vec()) };
    worker.spawn(Worker::new(&tasks, ["bench"]).concurrency(at_a_time).run(handle, stop));
    for index in 0..at_a_time {
        let (tasks, mut payloads) = (tasks.clone(), Payloads::new(seed, index));
        producers.spawn(async move {
            let mut count = 0;
            while start.elapsed() < time {
                let payload = payloads.next();
                let pushed = tasks.push(TaskSpec::new("bench", payload)).await?;
                let task = tasks.wait(pushed.id, Duration::from_secs(10)).await?;
                ensure!(task.state == TaskState::Completed, "task not completed: {}", task.state);
                ensure!(task.result.as_deref() == Some(&payload[..8]), "wrong task result");
                count += 1;
            }
            Ok(count)
        });
    }
    let count: u64 = producers.join_all().await.into_iter().sum::<anyhow::Result<_>>()?;
    let rate = count as f64 / start.elapsed().as_secs_f64();
    worker.join_all().await.into_iter().collect::<Result<(), _>>()?;
    Ok(rate)
}
