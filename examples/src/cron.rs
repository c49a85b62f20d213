//! A job that runs once per interval on exactly one of the available servers.
//!
//! ```text
//! cargo run --bin cron -- --name ada
//! cargo run --bin cron -- --name bo --join TICKET
//! cargo run --bin cron -- --name cy --join TICKET
//! ```
//!
//! If you kill the server that runs the job, another takes over. If you pause it instead, it learns
//! on resuming that it was replaced, so no run happens twice.

use std::{path::PathBuf, time::Duration};

use aether_kv::{Error, Lock, Options, Store, Ticket, rpc::RequestOp};
use aether_mesh::{Node, Preset};
use clap::Parser;

/// Run a job on one of several servers.
#[derive(Parser)]
struct Args {
    /// This server's name.
    #[arg(long)]
    name: String,
    /// The ticket that the first server printed.
    #[arg(long, value_name = "TICKET")]
    join: Option<Ticket>,
    /// A data folder, so that the server can be restarted.
    #[arg(long)]
    data: Option<PathBuf>,
    /// Milliseconds between runs.
    #[arg(long, default_value_t = 1000)]
    every: u64,
    /// Connect only to nodes on this machine.
    #[arg(long)]
    local: bool,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let builder = Node::builder(if args.local { Preset::Local } else { Preset::Lan });
    let builder = builder.mesh("aether cron").configure(|config| config.data = args.data.clone());
    let node = builder.spawn().await?;
    let store = match &args.join {
        Some(ticket) => Store::join(&node, ticket, Options::default()).await?,
        None => Store::create(&node, "cron", 3, Options::default()).await?,
    };
    println!("others join with: --join {}", store.ticket(&node).await?);
    store.wait_for(|status| status.membership.voters.len() == 3).await?;
    println!("three servers have joined");
    loop {
        let Err(error) = match store.campaign("cron", &args.name, Duration::from_secs(3)).await {
            Ok(lock) => run_jobs(&store, &lock, Duration::from_millis(args.every)).await,
            Err(error) => Err(error),
        };
        println!("standing by: {error}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Runs the job until the leadership is lost.
async fn run_jobs(
    store: &Store,
    lock: &Lock,
    every: Duration,
) -> Result<std::convert::Infallible, Error> {
    let mut number = store.setting::<u64>("runs").get().await?.unwrap_or(0);
    loop {
        // Claim the run first, with a write that only the current leader can make. A crash after
        // the claim skips the run.
        number += 1;
        store.fenced(lock.fence(), [RequestOp::put("runs", number.to_string())]).await?;
        println!("run {number}");
        tokio::select! {
            () = tokio::time::sleep(every) => {}
            () = lock.lost() => return Err(Error::Stale),
        }
    }
}
