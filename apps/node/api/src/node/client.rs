//! Client methods for the node itself and its peers.

use super::{Diagnosis, Dial, Health, MemberChange, Peer, Status};
use crate::client::{Client, ClientError, Events, TIMEOUT};

impl Client {
    /// Returns the node's current status.
    pub async fn status(&self) -> Result<Status, ClientError> {
        self.json(self.get("/v1/status").timeout(TIMEOUT)).await
    }

    /// Returns whether the node is ready, and the reasons if it isn't.
    pub async fn health(&self) -> Result<Health, ClientError> {
        self.probe("/health/ready").await
    }

    /// Returns the result of one of the health checks.
    #[doc(hidden)]
    pub async fn probe(&self, path: &str) -> Result<Health, ClientError> {
        let sent = self.get(path).timeout(TIMEOUT).send().await;
        let response = match sent {
            Ok(response) => response,
            Err(source) => return Err(self.send_error(source).await),
        };
        // The body has the same format for every status.
        response.json().await.map_err(|source| self.broken(source))
    }

    /// Lists mesh members and connected peers.
    pub async fn peers(&self) -> Result<Vec<Peer>, ClientError> {
        self.json(self.get("/v1/peers").timeout(TIMEOUT)).await
    }

    /// Returns a diagnosis of the node's connectivity, with advice.
    pub async fn doctor(&self) -> Result<Diagnosis, ClientError> {
        self.json(self.get("/v1/doctor").timeout(TIMEOUT)).await
    }

    /// Like [`doctor`](Self::doctor), with all that the node says of each finding.
    #[doc(hidden)]
    pub async fn diagnosis(&self) -> Result<crate::diagnosis::Diagnosis, ClientError> {
        self.json(self.get("/v1/doctor").timeout(TIMEOUT)).await
    }

    /// Adds an address to the node's seeds.
    pub async fn dial(&self, address: &str) -> Result<(), ClientError> {
        let dial = Dial { address: address.to_owned() };
        let request = self.http.post(format!("{}/v1/peers/dial", self.base)).json(&dial);
        self.send(request.timeout(TIMEOUT)).await.map(drop)
    }

    /// Subscribes to future membership changes.
    pub async fn member_events(&self) -> Result<Events<MemberChange>, ClientError> {
        self.events(self.get("/v1/members/events")).await
    }
}
