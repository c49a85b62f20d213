//! Collaborative text documents, and presence information about who is online and where.

pub(crate) mod cache;
pub(crate) mod cli;
mod client;
pub(crate) mod commands;
pub(crate) mod presence;
mod routes;
pub(crate) mod types;

use aether_crdt::Spaces;

use self::{
    cache::DocumentCache,
    presence::{rooms::Rooms, routes::PresenceCache},
};
use crate::{
    feature::Feature,
    server::{self, Routes},
};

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
    fn routes(&self) -> Routes<Self> {
        presence::routes::add_to(routes::table())
    }
}
