//! Client methods for the health of replicas.

use reqwest::Method;

use super::{
    Replication,
    kind::{Cluster, Selector},
};
use crate::client::{Client, ClientError, Query, TIMEOUT};

impl Client {
    /// Returns the health of everything that the node replicates by consensus.
    pub async fn replication(&self) -> Result<Vec<Replication>, ClientError> {
        self.json(self.request(Method::GET, &["replication"], &[])?.timeout(TIMEOUT)).await
    }

    /// Returns the health of one cluster, or `None` if the node isn't in it.
    pub async fn replication_of(
        &self,
        Cluster { kind, name }: Cluster<'_>,
    ) -> Result<Option<Replication>, ClientError> {
        let query: Query<'_> = &[("kind", &kind.id.as_str()), ("name", &name)];
        let query = if kind.selector == Selector::Single { &query[..1] } else { query };
        let request = self.request(Method::GET, &["replication"], query)?;
        Ok(self.json::<Vec<Replication>>(request.timeout(TIMEOUT)).await?.pop())
    }
}
