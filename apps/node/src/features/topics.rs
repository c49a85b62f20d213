//! Publish and subscribe.

pub(crate) mod cli;
mod client;
pub(crate) mod commands;
pub(crate) mod routes;
pub(crate) mod types;

use self::routes::cache::TopicCache;
use crate::{
    feature::Feature,
    server::{self, Routes},
};

type Api = server::Api<TopicsFeature>;

#[derive(Default)]
pub(crate) struct TopicsFeature {
    topics: TopicCache,
}

impl Feature for TopicsFeature {
    fn routes(&self) -> Routes<Self> {
        routes::table()
    }
}
