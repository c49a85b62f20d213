//! Client methods for the view of the whole mesh.

use reqwest::Method;

use super::{Gathered, Overview};
use crate::client::{Client, ClientError, TIMEOUT};

impl Client {
    /// Returns the mesh's problems, nodes, links and recent events.
    pub async fn overview(&self) -> Result<Overview, ClientError> {
        self.json(self.get("/v1/overview").timeout(TIMEOUT)).await
    }

    /// Returns each node's answer to a route, such as `/v1/queues`.
    pub async fn gather(&self, path: &str) -> Result<Vec<Gathered>, ClientError> {
        let request = self.request(Method::GET, &["overview", "gather"], &[("path", &path)])?;
        self.json(request.timeout(TIMEOUT)).await
    }
}
