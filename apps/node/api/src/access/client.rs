//! Client methods for private and closed meshes.

use super::{JoinLine, PrivateMesh, Roll, Token};
use crate::client::{Client, ClientError, TIMEOUT};

impl Client {
    /// Returns the state of the node's private mesh. Fails with 409 in an open or closed mesh.
    pub async fn private_mesh(&self) -> Result<PrivateMesh, ClientError> {
        self.json(self.get("/v1/mesh").timeout(TIMEOUT)).await
    }

    /// Makes a line by which one machine joins the node's private mesh.
    pub async fn join_line(&self) -> Result<JoinLine, ClientError> {
        self.json(self.http.post(format!("{}/v1/mesh/lines", self.base)).timeout(TIMEOUT)).await
    }

    /// Has the node admit only peers that know its current secret.
    pub async fn close_mesh(&self) -> Result<(), ClientError> {
        let request = self.http.post(format!("{}/v1/mesh/close", self.base));
        self.send(request.timeout(TIMEOUT)).await.map(drop)
    }

    /// Replaces the secret of the node's private mesh.
    pub async fn rekey(&self) -> Result<(), ClientError> {
        let request = self.http.post(format!("{}/v1/mesh/rekey", self.base));
        self.send(request.timeout(TIMEOUT)).await.map(drop)
    }

    /// Lists the known members and revocations of the node's closed mesh.
    pub async fn roll(&self) -> Result<Roll, ClientError> {
        self.json(self.get("/v1/access").timeout(TIMEOUT)).await
    }

    /// Applies a revocation, given as text.
    pub async fn revoke(&self, revocation: &str) -> Result<(), ClientError> {
        self.post_token("/v1/access/revocations", revocation).await
    }

    /// Renews the node's access with a membership, given as text.
    pub async fn accept(&self, membership: &str) -> Result<(), ClientError> {
        self.post_token("/v1/access/membership", membership).await
    }

    async fn post_token(&self, path: &str, token: &str) -> Result<(), ClientError> {
        let token = Token { token: token.to_owned() };
        let request = self.http.post(format!("{}{path}", self.base)).json(&token);
        self.send(request.timeout(TIMEOUT)).await.map(drop)
    }
}
