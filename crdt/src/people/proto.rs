//! People: the cards that list their nodes, and the changes of access that follow from them.

mod card;
mod message;
mod plan;
mod profile;
#[cfg(test)]
mod tests;

pub use self::{
    card::{Card, CardNode, MAX_NAME, MAX_NODES, MAX_NODES_EVER, NodeKind, is_name},
    message::{MAX_MESSAGE, Reply, Request, Secret},
    plan::Planner,
    profile::{MAX_SPACES, Profile},
};
