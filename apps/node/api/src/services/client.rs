//! Client methods for services.

use std::time::Duration;

use reqwest::RequestBuilder;

use super::{CalledService, Item, NodeReply, Services};
use crate::client::{Client, ClientError, Events, TIMEOUT};

/// A service call made through a node.
#[derive(Clone, Debug)]
pub struct ServiceCall {
    /// The service's name.
    pub service: String,
    /// The endpoint to call.
    pub endpoint: String,
    /// The call's arguments.
    pub arguments: serde_json::Value,
    /// Time allowed for the call.
    pub deadline: Duration,
    /// Whether making the call twice has the same effect as making it once.
    pub idempotent: bool,
    /// If set, the call goes to the instance that owns this key; otherwise to any instance.
    pub owner: Option<String>,
}

impl Client {
    /// Lists the service instances known to the node.
    pub async fn services(&self) -> Result<Services, ClientError> {
        self.json(self.get("/v1/services").timeout(TIMEOUT)).await
    }

    /// Lists the services that the node calls, with each instance's latency and circuit breaker.
    pub async fn called_services(&self) -> Result<Vec<CalledService>, ClientError> {
        self.json(self.get("/v1/services/calls").timeout(TIMEOUT)).await
    }

    /// Calls a service.
    pub async fn call(&self, call: &ServiceCall) -> Result<serde_json::Value, ClientError> {
        self.json(self.call_request(call, None)?).await
    }

    /// Calls every instance of a service.
    pub async fn call_every(&self, call: &ServiceCall) -> Result<Vec<NodeReply>, ClientError> {
        self.json(self.call_request(call, Some("every"))?).await
    }

    /// Calls a streaming endpoint.
    pub async fn call_items(&self, call: &ServiceCall) -> Result<Events<Item>, ClientError> {
        self.events(self.call_request(call, Some("items"))?).await
    }

    fn call_request(
        &self,
        call: &ServiceCall,
        suffix: Option<&str>,
    ) -> Result<RequestBuilder, ClientError> {
        let segments = ["v1", "services", &call.service, &call.endpoint];
        let mut url = self.path(segments.into_iter().chain(suffix))?;
        let mut query = url.query_pairs_mut();
        query.append_pair("deadline_seconds", &call.deadline.as_secs_f64().to_string());
        if call.idempotent {
            query.append_pair("idempotent", "true");
        }
        if let Some(owner) = &call.owner {
            query.append_pair("owner", owner);
        }
        drop(query);
        // The timeout only serves to detect a dead node: a live node responds by the call's
        // deadline.
        let request = self.http.post(url).json(&call.arguments);
        Ok(request.timeout(call.deadline + TIMEOUT))
    }
}
