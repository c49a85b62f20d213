//! Publish and subscribe.

pub mod cli;
pub(crate) mod commands;
pub(crate) mod routes;

use aether_node_frame::{
    feature::Feature,
    server::{self, Routes},
};

use self::routes::cache::TopicCache;

type Api = server::Api<TopicsFeature>;

#[derive(Default)]
pub(crate) struct TopicsFeature {
    topics: TopicCache,
}

impl Feature for TopicsFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }
}
