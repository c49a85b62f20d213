//! Collaborative text documents, and presence information about who is online and where.

pub(crate) mod cache;
pub mod cli;
pub(crate) mod commands;
pub(crate) mod presence;
mod routes;

use aether_crdt::Spaces;
use aether_node_frame::{
    feature::Feature,
    server::{self, Routes},
};

use self::{
    cache::DocumentCache,
    presence::{rooms::Rooms, routes::PresenceCache},
};
use crate::spaces::routes::refusals;

type Api = server::Api<DocumentsFeature>;

pub(crate) struct DocumentsFeature {
    spaces: Spaces,
    documents: DocumentCache,
    presence: PresenceCache,
    rooms: Rooms,
}

impl DocumentsFeature {
    pub(crate) fn new(spaces: &Spaces) -> Self {
        Self {
            spaces: spaces.clone(),
            documents: DocumentCache::default(),
            presence: PresenceCache::default(),
            rooms: Rooms::default(),
        }
    }
}

impl Feature for DocumentsFeature {
    fn routes(&self) -> Routes {
        refusals::explained(presence::routes::add_to(routes::table()), &self.spaces)
    }
}
