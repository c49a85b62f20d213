//! Contacts: the nodes of other private meshes with which this node shares something.
//!
//! The roster lists members only. So the participants in a shared subject, such as a space or a
//! ledger, tell each other where they are:
//!
//! 1. The layer that owns the subject *accepts* a peer that has proved its right to it.
//! 2. Two peers that have accepted each other exchange signed cards: their own, and those of the
//!    participants that they have ever accepted. They do so again whenever one of those changes.
//! 3. The cards are stored, and the node stays connected to some participants of each open subject.
//!
//! So sharing goes on without the inviter, and after a move. A subject that only members take part
//! in has no contacts, and costs no traffic. Only their ids are stored, so that one that leaves the
//! mesh becomes a contact.

mod card;
mod handle;
mod participants;
mod task;

pub use self::handle::Share;
pub(crate) use self::{handle::Contacts, task::ContactsDriver};
