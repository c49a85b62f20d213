//! The registry: a map from names to JSON values, replicated by a
//! [`Group`](aether_consensus::Group) whose members may lie.
//!
//! `aether group create` founds groups that run this state machine, so your program can be a member
//! beside `aether` nodes.
//!
//! ```
//! use aether_consensus::{Charter, Memberships, Options};
//! use aether_mesh::{Node, Preset};
//! use aether_registry::{Command, Registry, RegistryInit, query};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! // This is what `aether group create sales --validators 1` does.
//! let node = Node::spawn(Preset::Local).await?;
//! let mut charter = Charter::new("sales", 1);
//! charter.application = RegistryInit::default().encode();
//! let ticket = Memberships::open(&node).await?.found(&charter).await?.ticket(&node).await?;
//!
//! // Every member, the founder too, needs only the ticket.
//! let sales = Registry::join(&node, &ticket, Options::default()).await?;
//! sales.submit(&Command::Add { name: "sold".into(), add: 3 }).await?.reply?;
//! let sold = sales.query(|_, view| query::entry(view, "sold")).await?;
//! assert_eq!(sold.unwrap().value, "3");
//! # Ok(())
//! # }
//! ```
//!
//! In reading order:
//!
//! - [`Registry::join`], [`Registry::follow`] and [`Registry::open`]: becoming a member.
//! - [`Command`], [`Change`] and [`Refused`]: writing.
//! - [`query`] and [`Entry`]: reading. [`Registry::watch`] reports changes.
//! - [`Archive`] and [`RegistryInit`]: starting a new group from the state of another.

mod archive;
mod error;
mod init;
mod joining;
mod machine;
pub mod query;
mod watch;

pub use self::{
    archive::{Archive, ArchiveError, MAX_ARCHIVE},
    error::Refused,
    init::{RegistryInit, RegistryInitError},
    joining::JoinError,
    machine::{Change, Command, Entry, Expected, MAX_BYTES, MAX_NAME, MAX_VALUE, Registry},
    watch::{Event, Missed, Watch},
};
