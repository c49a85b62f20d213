//! Thumbnail generation by workers that can join and leave at any time.
//!
//! ```text
//! cargo run --bin thumbnails -- make --into small photos/*.jpg
//! cargo run --bin thumbnails -- work   # on any machines of the LAN
//! ```
//!
//! Pictures are transferred as blobs, and tasks carry only the blob ids. A worker stopped with
//! Ctrl-C finishes its current tasks. If a worker is killed, its tasks are reassigned when their
//! leases expire.

use std::{io::Cursor, path::PathBuf, time::Duration};

use aether_mesh::{BlobId, Multiaddr, Node, Preset};
use aether_queue::{
    Broker, Options,
    tasks::{Failure, QueueConfig, Task, TaskSpec, Tasks, Worker},
};
use anyhow::Context as _;
use clap::Parser;

const NAME: &str = "thumbnails";

/// Make thumbnails with the help of other machines.
#[derive(Parser)]
enum Args {
    /// Send pictures to the workers, and save the thumbnails.
    Make {
        /// Pictures in JPEG or PNG.
        #[arg(required = true)]
        pictures: Vec<PathBuf>,
        /// The folder for the thumbnails.
        #[arg(long)]
        into: PathBuf,
        /// Connect only to nodes on this machine.
        #[arg(long)]
        local: bool,
    },
    /// Make thumbnails until Ctrl-C.
    Work {
        /// The address that `make --local` printed.
        #[arg(long)]
        seed: Option<Multiaddr>,
    },
}

async fn start(is_local: bool) -> anyhow::Result<Node> {
    Ok(Node::builder(if is_local { Preset::Local } else { Preset::Lan }).mesh(NAME).spawn().await?)
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    match Args::parse() {
        Args::Make { pictures, into, local } => make(&start(local).await?, pictures, into).await,
        Args::Work { seed } => {
            let node = start(seed.is_some()).await?;
            if let Some(seed) = seed {
                node.dial(seed).await?;
            }
            // A worker keeps no copy of the queue, so it can disappear at any time.
            let worker = Worker::new(&Tasks::connect(&node, NAME), [NAME]).concurrency(2);
            let stop = async { drop(tokio::signal::ctrl_c().await) };
            Ok(worker.run(move |task| shrink(node.clone(), task), stop).await?)
        }
    }
}

async fn make(node: &Node, pictures: Vec<PathBuf>, into: PathBuf) -> anyhow::Result<()> {
    let (broker, mut config) =
        (Broker::create(node, NAME, 1, Options::default()).await?, QueueConfig::default());
    config.lease = Duration::from_secs(3);
    broker.configure(NAME, config).await?;
    let (_gateway, tasks, mut pushed) =
        (broker.serve_gateway(node).await?, broker.tasks(), Vec::new());
    for picture in pictures {
        let blob = node.blobs().add_path(&picture, |_| {}).await?;
        let task = tasks.push(TaskSpec::new(NAME, blob.id().to_string())).await?;
        pushed.push((task.id, picture, blob));
    }
    println!("waiting for workers: --seed {}", node.addresses().await?[0]);
    std::fs::create_dir_all(&into)?;
    for (id, picture, _blob) in pushed {
        let (task, name) =
            (tasks.finished(id).await?, picture.file_name().context("the path has no file name")?);
        match task.result {
            Some(png) => {
                std::fs::write(into.join(format!("{id}-{}.png", name.display())), png)?;
                println!("{}: by {}", picture.display(), task.worker.unwrap_or_default());
            }
            None => println!("{}: {}", picture.display(), task.error.unwrap_or_default()),
        }
    }
    Ok(())
}

async fn shrink(node: Node, task: Task) -> Result<Vec<u8>, Failure> {
    println!("task {}, attempt {}", task.id, task.attempts);
    let blob: BlobId = str::from_utf8(task.payload())?.parse()?;
    let bytes = node.blobs().read(blob, 0..64 << 20).await?;
    // Retrying can't fix an invalid picture, so the failure is permanent.
    let picture = image::load_from_memory(&bytes).map_err(Failure::permanent)?;
    let mut png = Cursor::new(Vec::new());
    picture.thumbnail(128, 128).write_to(&mut png, image::ImageFormat::Png)?;
    Ok(png.into_inner())
}
