//! Order processing that charges each card exactly once, even if the program is killed repeatedly.
//!
//! ```text
//! cargo run --bin orders -- --data shop --bank bank   # kill it; start it again
//! ```
//!
//! This needs two ids. The order id deduplicates repeated pushes of a task. An idempotency key lets
//! the bank deduplicate charges, since a worker can die after charging but before reporting the
//! result.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    time::Duration,
};

use aether_mesh::{Node, Preset};
use aether_queue::{
    Broker, Options,
    tasks::{Failure, QueueConfig, Task, TaskSpec, Worker},
};
use clap::Parser;

/// Charge for some orders.
#[derive(Parser)]
struct Args {
    /// The shop's data folder.
    #[arg(long)]
    data: PathBuf,
    /// A folder that simulates the bank, with one file per charge.
    #[arg(long)]
    bank: PathBuf,
    /// The number of orders.
    #[arg(long, default_value_t = 50)]
    orders: u32,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let Args { data, bank, orders } = Args::parse();
    let node = Node::builder(Preset::Local).data(data).spawn().await?;
    let (broker, mut config) =
        (Broker::create(&node, "shop", 1, Options::default()).await?, QueueConfig::default());
    // An order id prevents duplicates for as long as its task is retained.
    (config.lease, config.retention) =
        (Duration::from_secs(2), Duration::from_secs(30 * 24 * 3600));
    broker.configure("charges", config).await?;
    let (tasks, mut pushed) = (broker.tasks(), Vec::new());
    for order in 1..=orders {
        let spec =
            TaskSpec::new("charges", format!("{order} EUR")).with_id(format!("order-{order}"));
        pushed.push(tasks.push(spec).await?.id);
    }
    let mut paid = 0;
    let all_done = async {
        for id in pushed {
            paid += u32::from(tasks.finished(id).await.is_ok_and(|task| task.result.is_some()));
        }
    };
    let worker = Worker::new(&tasks, ["charges"]).concurrency(2);
    worker.run(move |task| pay(bank.clone(), task), all_done).await?;
    println!("{paid} orders are paid");
    Ok(())
}

async fn pay(bank: PathBuf, task: Task) -> Result<Vec<u8>, Failure> {
    let order = task.spec.id.clone().ok_or_else(|| Failure::permanent("missing order id"))?;
    let is_new = charge(&bank, &order, task.payload())?;
    println!("{order}: {}", if is_new { "charged" } else { "already charged" });
    // The bank's response is in flight: the worst moment for a crash.
    tokio::time::sleep(Duration::from_millis(200)).await;
    Ok(b"paid".to_vec())
}

/// Simulates the bank: makes a charge unless the key was already used. Returns whether it charged.
fn charge(bank: &Path, idempotency_key: &str, amount: &[u8]) -> io::Result<bool> {
    let draft = bank.with_extension(idempotency_key);
    fs::create_dir_all(bank)?;
    // A leftover draft may be a hard link to the charge file, so unlink it instead of overwriting
    // it.
    let _ = fs::remove_file(&draft);
    File::create(&draft)?.write_all(amount)?;
    let made = fs::hard_link(&draft, bank.join(idempotency_key));
    fs::remove_file(draft)?;
    match made {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        made => made.map(|()| true),
    }
}
