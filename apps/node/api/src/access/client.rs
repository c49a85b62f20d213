//! Client methods for closed meshes.

use super::{Roll, Token};
use crate::client::{Client, ClientError, TIMEOUT};

impl Client {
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
