//! Messaging without a broker: every node of a mesh serves the clients of core NATS.
//!
//! ```no_run
//! use aether_mesh::{Node, Preset};
//! use aether_queue::nats::{Door, Options};
//! use tokio::net::TcpListener;
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Node::spawn(Preset::Lan).await?;
//! let door = Door::open(&node, Options::default()).await?;
//! match door.run(TcpListener::bind("127.0.0.1:4222").await?).await {}
//! # }
//! ```

pub mod nats;
