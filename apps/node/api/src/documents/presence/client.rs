//! Client methods for presence in a space.

use reqwest::Url;
use serde_json::Value;

use super::{PresenceEvent, Present};
use crate::client::{Client, ClientError, Events, TIMEOUT};

impl Client {
    /// Lists other nodes' presence values under a name. The first request subscribes to the name.
    pub async fn presence(&self, space: &str, name: &str) -> Result<Vec<Present>, ClientError> {
        let url = self.presence_url(space, name, None)?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Sets the node's presence value under a name, for 45 seconds.
    pub async fn say_presence(
        &self,
        space: &str,
        name: &str,
        value: &Value,
    ) -> Result<(), ClientError> {
        let url = self.presence_url(space, name, None)?;
        self.send(self.http.put(url).json(value).timeout(TIMEOUT)).await.map(drop)
    }

    /// Clears the node's presence value under a name.
    pub async fn clear_presence(&self, space: &str, name: &str) -> Result<(), ClientError> {
        let url = self.presence_url(space, name, None)?;
        self.send(self.http.delete(url).timeout(TIMEOUT)).await.map(drop)
    }

    /// Streams other nodes' current presence values under a name, followed by changes.
    pub async fn watch_presence(
        &self,
        space: &str,
        name: &str,
    ) -> Result<Events<PresenceEvent>, ClientError> {
        self.events(self.http.get(self.presence_url(space, name, Some("events"))?)).await
    }

    fn presence_url(
        &self,
        space: &str,
        name: &str,
        suffix: Option<&str>,
    ) -> Result<Url, ClientError> {
        self.path(["v1", "spaces", space, "presence", name].into_iter().chain(suffix))
    }
}
