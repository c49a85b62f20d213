//! Maps that are partitioned among the members of a space.

pub mod cli;
pub(crate) mod commands;
mod routes;

use aether_crdt::{Space, Spaces};
use aether_node_api::replication::OnlyCopy;
use aether_node_frame::{
    feature::{Departure, Feature},
    server::{self, Routes},
};
use futures::future::{BoxFuture, FutureExt as _, join_all};

type Api = server::Api<PmapsFeature>;

pub(crate) struct PmapsFeature {
    spaces: Spaces,
}

impl PmapsFeature {
    pub(crate) fn new(spaces: &Spaces) -> Self {
        Self { spaces: spaces.clone() }
    }

    async fn only_copy(&self, control: &Space, departure: Departure) -> Option<OnlyCopy> {
        let id = control.id().to_string();
        let map = self.spaces.partitioned::<(), ()>(&id).await.ok()?;
        let map = map.deadline(departure.patience());
        // A node without the map's settings stores nothing of it.
        let mut status = map.status().await.ok()?;
        let mut is_last = status.owned > 0 && status.members.min(status.replicas.into()) < 2;
        if departure == Departure::Retirement && status.is_member {
            is_last = map.leave_members().await.is_err();
            status = map.status().await.unwrap_or(status);
        }
        let what = format!("partitions of the partitioned map {}", control.name());
        let advice = format!(
            "wait while they move; if no other node serves the map, run `aether pmap serve {id}` \
             on one"
        );
        (is_last || status.parting > 0).then(|| OnlyCopy::new(what, advice))
    }
}

impl Feature for PmapsFeature {
    fn routes(&self) -> Routes {
        routes::table()
    }

    fn only_copies(&self, departure: Departure) -> BoxFuture<'_, Vec<OnlyCopy>> {
        async move {
            let spaces = self.spaces.list().await.unwrap_or_default();
            let maps = spaces.iter().filter(|space| space.is_partitioned());
            let found = join_all(maps.map(|control| self.only_copy(control, departure))).await;
            found.into_iter().flatten().collect()
        }
        .boxed()
    }
}
