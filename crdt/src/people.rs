//! People, their devices and keepers, and invites. `docs/reference/private-design.md` has the
//! design.
//!
//! | file | job |
//! |---|---|
//! | proto | cards, profiles and messages, and the changes of access that a card calls for |
//! | words.rs, code.rs | what people write down and send each other |
//! | folder.rs, service.rs | what a node remembers |
//! | calls.rs, serving.rs | requests between nodes |
//! | contacts.rs | finding a person's nodes, in whichever private mesh they are |
//! | catching_up.rs, expelling.rs | expelling a lost device without losing its writes |
//! | introductions.rs | the names of authors, in any kind of space |
//! | tickets.rs | the standing invite that a new space's tickets carry |
//! | tending.rs | the task that makes spaces follow the cards |
//! | handle.rs, linking.rs, recovery.rs, members.rs, invites.rs | the operations of users |

pub mod proto;

#[cfg(feature = "net")]
mod calls;
#[cfg(feature = "net")]
mod cards;
#[cfg(feature = "net")]
mod catching_up;
#[cfg(feature = "net")]
mod code;
#[cfg(feature = "net")]
mod contacts;
#[cfg(feature = "net")]
mod error;
#[cfg(feature = "net")]
mod expelling;
#[cfg(feature = "net")]
mod folder;
#[cfg(feature = "net")]
mod handle;
#[cfg(feature = "net")]
mod introductions;
#[cfg(feature = "net")]
mod invites;
#[cfg(feature = "net")]
mod linking;
#[cfg(feature = "net")]
mod members;
#[cfg(feature = "net")]
mod recovery;
#[cfg(feature = "net")]
mod service;
#[cfg(feature = "net")]
mod serving;
#[cfg(feature = "net")]
mod tending;
#[cfg(feature = "net")]
mod tickets;
#[cfg(feature = "net")]
mod words;

#[cfg(feature = "net")]
pub(crate) use self::members::cards_map;
#[cfg(feature = "net")]
pub use self::{
    error::PeopleError,
    handle::{People, Person, PersonNode, PersonSpace},
    invites::Invite,
    members::{Participant, PersonName},
    recovery::SpaceReport,
    words::{Words, WordsError},
};
