//! Client methods for topics.

use std::{
    error::Error,
    io,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use futures::{TryStream, TryStreamExt as _};

use super::{Published, TopicArrivals, TopicEvent, TopicStatus, Topics};
use crate::client::{Client, ClientError, Events, TIMEOUT};

impl Client {
    /// Lists the topics that the node has joined.
    pub async fn topics(&self) -> Result<Topics, ClientError> {
        self.json(self.get("/v1/topics").timeout(TIMEOUT)).await
    }

    /// Returns the neighbours and message counts of each joined topic.
    pub async fn topic_statuses(&self) -> Result<Vec<TopicStatus>, ClientError> {
        self.json(self.get("/v1/topics/status").timeout(TIMEOUT)).await
    }

    /// Returns how a topic's recent envelopes reached the node. The first call starts the
    /// recording, which ends a minute after the last call.
    pub async fn topic_arrivals(&self, topic: &str) -> Result<TopicArrivals, ClientError> {
        let url = self.path(["v1", "topics", topic, "arrivals"])?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Publishes a stream of messages, after waiting up to `timeout` for `wait_neighbours`
    /// connected nodes to subscribe to the topic.
    pub async fn publish<S>(
        &self,
        topic: &str,
        messages: S,
        wait_neighbours: usize,
        timeout: Duration,
    ) -> Result<Published, ClientError>
    where
        S: TryStream<Ok = String> + Send + 'static,
        S::Error: Into<Box<dyn Error + Send + Sync>>,
    {
        // The HTTP client would only report a broken connection, so store the cause separately.
        let broken = Arc::new(Mutex::new(None::<Box<dyn Error + Send + Sync>>));
        let slot = broken.clone();
        let lines = messages.map_ok(|message| {
            let mut line = serde_json::to_vec(&message).expect("a string is JSON");
            line.push(b'\n');
            Bytes::from(line)
        });
        let lines = lines.map_err(move |error| {
            *slot.lock().unwrap_or_else(PoisonError::into_inner) = Some(error.into());
            io::Error::other("failed to read the messages")
        });
        let mut url = self.messages_url(topic)?;
        url.query_pairs_mut()
            .append_pair("wait_neighbours", &wait_neighbours.to_string())
            .append_pair("timeout_seconds", &timeout.as_secs_f64().to_string());
        if let Some(id) = &self.client_id {
            url.query_pairs_mut().append_pair("client_id", id);
        }
        let request = self.http.post(url).header("content-type", "application/x-ndjson");
        let result = self.json(request.body(reqwest::Body::wrap_stream(lines))).await;
        let cause = broken.lock().unwrap_or_else(PoisonError::into_inner).take();
        match cause {
            Some(error) => Err(ClientError::Messages(error)),
            None => result,
        }
    }

    /// Subscribes to future messages, including this node's. Once this returns, no message is lost
    /// without notice.
    pub async fn subscribe(&self, topic: &str) -> Result<Events<TopicEvent>, ClientError> {
        let mut url = self.messages_url(topic)?;
        if let Some(id) = &self.client_id {
            url.query_pairs_mut().append_pair("client_id", id);
        }
        self.events(self.http.get(url)).await
    }

    /// Returns the URL of a topic's messages. The name is always a single path segment.
    fn messages_url(&self, topic: &str) -> Result<reqwest::Url, ClientError> {
        self.path(["v1", "topics", topic, "messages"])
    }
}
