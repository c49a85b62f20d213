//! Devices in one process, for testing how your application's data merges.
//!
//! ```
//! use aether_crdt::testing::Devices;
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let mut devices = Devices::start(2).await?;
//! devices.part().await?;
//! for (device, age) in [(0, 36), (1, 37)] {
//!     devices.space(device).register::<u32>("age").set(&age).await?;
//! }
//! devices.restart(1).await?;
//! devices.meet().await?;
//! assert_eq!(devices.space(0).register::<u32>("age").all()?.len(), 2);
//! # Ok(())
//! # }
//! ```

use std::{error::Error, time::Duration};

use aether_mesh::{Node, PeerId, Preset};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::{log::proto::space::Mode, replication::Space, spaces::Spaces};

/// The longest wait for a step. It is generous, since tests run on busy machines.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A step of [`Devices`] has failed.
#[derive(Debug, thiserror::Error)]
#[error("the devices failed to {step}")]
pub struct DevicesError {
    step: &'static str,
    source: Cause,
}

type Cause = Box<dyn Error + Send + Sync>;

async fn attempt<T>(
    step: &'static str,
    work: impl Future<Output = Result<T, Cause>>,
) -> Result<T, DevicesError> {
    let result = timeout(TIMEOUT, Box::pin(work)).await.unwrap_or_else(|late| Err(late.into()));
    result.map_err(|source| DevicesError { step, source })
}

#[derive(Debug)]
struct Device {
    space: Space,
    spaces: Spaces,
    node: Node,
}

/// Nodes on loopback that share one space, in a mesh of their own. Each has a temporary data
/// folder. They are numbered from 0, and the first owns the space.
#[derive(Debug)]
pub struct Devices {
    all: Vec<Device>,
    are_apart: bool,
    folder: TempDir,
}

impl Devices {
    /// Starts devices that are connected, and may all write.
    ///
    /// # Errors
    /// A node can't be started.
    pub async fn start(count: usize) -> Result<Self, DevicesError> {
        let mut devices = attempt("start", async {
            let folder = tempfile::tempdir()?;
            let mut devices = Self { all: Vec::new(), are_apart: false, folder };
            for number in 0..count {
                let node = devices.spawn(number).await?;
                let spaces = Spaces::open(&node).await?;
                let space = match devices.all.first() {
                    Some(owner) => spaces.join(&owner.space.ticket().await?.to_string()).await?,
                    None => spaces.create_as("test", Mode::Open).await?,
                };
                devices.all.push(Device { space, spaces, node });
            }
            Ok(devices)
        })
        .await?;
        devices.meet().await?;
        Ok(devices)
    }

    async fn spawn(&self, number: usize) -> Result<Node, Cause> {
        let mesh = format!("test {}", self.folder.path().display());
        let data = self.folder.path().join(number.to_string());
        Ok(Node::builder(Preset::Local).mesh(&mesh).data(data).spawn().await?)
    }

    /// Returns a device's replica of the space.
    ///
    /// # Panics
    /// If there is no such device.
    pub fn space(&self, device: usize) -> &Space {
        &self.all[device].space
    }

    /// Returns a device's node.
    ///
    /// # Panics
    /// If there is no such device.
    pub fn node(&self, device: usize) -> &Node {
        &self.all[device].node
    }

    fn others(&self, node: &Node) -> Vec<PeerId> {
        self.all.iter().map(|other| other.node.id()).filter(|id| *id != node.id()).collect()
    }

    async fn isolate(&self, node: &Node) -> Result<(), Cause> {
        for other in self.others(node) {
            node.block(other).await?;
        }
        while !node.status().await?.connections.is_empty() {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Disconnects all devices from each other, until they [meet](Self::meet).
    ///
    /// # Errors
    /// A node has stopped.
    pub async fn part(&mut self) -> Result<(), DevicesError> {
        self.are_apart = true;
        attempt("part", async {
            for device in &self.all {
                self.isolate(&device.node).await?;
            }
            Ok(())
        })
        .await
    }

    /// Connects all devices, and waits until each shows what all have written so far.
    ///
    /// # Errors
    /// That takes over a minute, or a write is refused.
    pub async fn meet(&mut self) -> Result<(), DevicesError> {
        self.are_apart = false;
        attempt("meet", async {
            for (number, Device { node, .. }) in self.all.iter().enumerate() {
                for other in self.others(node) {
                    node.unblock(other).await?;
                }
                for earlier in &self.all[..number] {
                    node.dial_all(earlier.node.addresses().await?).await?;
                }
            }
            for device in &self.all {
                device.space.synced_to(self.all.len() - 1).await?;
            }
            for device in &self.all {
                device.space.show_stored_changes().await;
            }
            Ok(())
        })
        .await
    }

    /// Stops a device and starts it again on its data folder. Drop your handles of its space first,
    /// such as documents and maps, since they keep the folder in use.
    ///
    /// # Errors
    /// A handle is left, or the node can't be started. The device is then gone.
    ///
    /// # Panics
    /// If there is no such device.
    pub async fn restart(&mut self, device: usize) -> Result<(), DevicesError> {
        attempt("restart; drop all documents and maps of the device first", async {
            let Device { space, spaces, node } = self.all.remove(device);
            let id = space.id().to_string();
            let closing = node.store().ending();
            node.shutdown().await;
            drop((space, spaces, node));
            while !closing.wait(Duration::ZERO) {
                sleep(POLL_INTERVAL).await;
            }
            let node = self.spawn(device).await?;
            if self.are_apart {
                self.isolate(&node).await?;
            }
            let spaces = Spaces::open(&node).await?;
            let space = spaces.get(&id).await?;
            self.all.insert(device, Device { space, spaces, node });
            Ok(())
        })
        .await?;
        if self.are_apart { Ok(()) } else { self.meet().await }
    }
}
