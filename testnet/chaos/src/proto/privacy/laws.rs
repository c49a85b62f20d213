//! The ways in which a private mesh can break its laws.

use crate::proto::laws::{Law, Rule};

pub(crate) const OPENED: Rule = Rule(Law::Private, "an outsider opens what is for members");
pub(crate) const LEAKED: Rule = Rule(Law::Private, "an outsider gets what no ticket names");
pub(crate) const CHANGED: Rule = Rule(Law::Private, "an outsider changes what no ticket lets it");
pub(crate) const LISTED: Rule = Rule(Law::Private, "a node without the secret is a member");
pub(crate) const SERVED: Rule = Rule(Law::Private, "another account is served");
pub(crate) const UNTRIED: Rule = Rule(Law::Private, "a node has a listener that no seed tries");
pub(crate) const APART: Rule = Rule(Law::Met, "nodes with one secret don't meet");
pub(crate) const UNSHARED: Rule = Rule(Law::Shared, "a participant lacks what is shared");
pub(crate) const USED_LINE: Rule = Rule(Law::Ended, "a used line admits");
pub(crate) const OLD_SECRET: Rule = Rule(Law::Ended, "a former secret admits");
pub(crate) const OLD_TICKET: Rule = Rule(Law::Ended, "a ticket admits after a removal");
pub(crate) const READS_ON: Rule = Rule(Law::Ended, "an expelled friend goes on");
pub(crate) const NO_QUORUM: Rule = Rule(Law::Kept, "writes stop while one node restarts");
pub(crate) const STRAYED: Rule = Rule(Law::Own, "a command reaches another folder's node");
