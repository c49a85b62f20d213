//! The backup of a whole node, as `aether backup` and a ledger's `Member` write and read it.
//!
//! It serves those two, and may change with any release. The format keeps its promises. [`save`]
//! writes a backup, [`verify`] checks one, and [`restore`] makes a data folder of it.
//!
//! ```no_run
//! let summary = aether_backup::verify(std::fs::File::open("node.backup")?)?;
//! println!("{summary:?}");
//! # anyhow::Ok(())
//! ```
//!
//! # Source layout
//!
//! A module may import only the modules listed above it in the table.
//!
//! | module | job |
//! |---|---|
//! | `attachments` | checking attachments against their names |
//! | `format` | the archive, and its checks |
//! | `save` | what goes into it |
//! | `restore` | how it becomes a data folder |

mod attachments;
mod format;
mod restore;
mod save;

pub use self::{
    format::{Manifest, Summary, verify},
    restore::{UNFINISHED, restore},
    save::{KEY, STORE, save},
};
