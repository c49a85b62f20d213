//! Client methods for the broker's streams.

use reqwest::Method;

use super::Answer;
use crate::{
    client::{Client, TIMEOUT},
    queues::{
        MessageStream,
        streams::{StreamDetails, StreamLimits, StreamMessage, StreamPurged},
    },
};

impl Client {
    /// Lists the streams with their consumers.
    pub async fn streams(&self) -> Answer<Vec<MessageStream>> {
        self.of_broker(&["streams"]).await
    }

    /// Returns a stream with its settings.
    pub async fn stream(&self, stream: &str) -> Answer<StreamDetails> {
        self.of_broker(&["streams", stream]).await
    }

    /// Lists the messages whose subjects match a pattern, starting at sequence number `from`: up to
    /// `limit` messages or about 4 MiB.
    pub async fn stream_messages(
        &self,
        stream: &str,
        pattern: &str,
        from: u64,
        limit: u32,
    ) -> Answer<Vec<StreamMessage>> {
        let query =
            [("subject", pattern.into()), ("from", from.to_string()), ("limit", limit.to_string())];
        let request = self.to_broker(Method::GET, &["streams", stream, "messages"], &query)?;
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Replaces a stream's limits.
    pub async fn set_stream_limits(&self, stream: &str, limits: &StreamLimits) -> Answer {
        self.tell_broker(Method::PUT, &["streams", stream, "limits"], limits).await
    }

    /// Removes the messages whose subjects match a pattern, except the newest `keep` of them. The
    /// request has no timeout.
    pub async fn purge_stream(
        &self,
        stream: &str,
        pattern: &str,
        keep: u64,
    ) -> Answer<StreamPurged> {
        let query = [("subject", pattern.into()), ("keep", keep.to_string())];
        self.json(self.to_broker(Method::DELETE, &["streams", stream, "messages"], &query)?).await
    }

    /// Deletes a stream, with its messages and consumers.
    pub async fn delete_stream(&self, stream: &str) -> Answer {
        self.done(self.to_broker(Method::DELETE, &["streams", stream], &[])?).await
    }

    /// Deletes a consumer of a stream.
    pub async fn delete_stream_consumer(&self, stream: &str, consumer: &str) -> Answer {
        let path = ["streams", stream, "consumers", consumer];
        self.done(self.to_broker(Method::DELETE, &path, &[])?).await
    }
}
