//! Client methods for partitioned maps.

use std::time::Duration;

use aether_mesh::PeerId;
use reqwest::{RequestBuilder, Url};
use serde_json::Value;

use super::{Level, NewPmap, Pmap, PmapMembers, PmapPage, PmapStatus, Pmaps};
use crate::{
    client::{Client, ClientError, TIMEOUT},
    spaces::SpaceTicket,
};

/// Options for an operation on a partitioned map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PmapCall {
    /// The consistency level: how many of a key's owners must respond.
    pub level: Level,
    /// Time allowed for the operation.
    pub deadline: Duration,
}

/// Quorum level, with a deadline of ten seconds.
impl Default for PmapCall {
    fn default() -> Self {
        Self { level: Level::Quorum, deadline: Duration::from_secs(10) }
    }
}

impl PmapCall {
    fn add_query(self, url: &mut Url) {
        url.query_pairs_mut().append_pair("level", self.level.name());
        add_deadline(self.deadline, url);
    }
}

fn add_deadline(deadline: Duration, url: &mut Url) {
    url.query_pairs_mut().append_pair("deadline_seconds", &deadline.as_secs_f64().to_string());
}

impl Client {
    /// Lists the node's partitioned maps.
    pub async fn pmaps(&self) -> Result<Pmaps, ClientError> {
        self.json(self.get("/v1/pmaps").timeout(TIMEOUT)).await
    }

    /// Creates a partitioned map.
    pub async fn create_pmap(&self, new: &NewPmap) -> Result<Pmap, ClientError> {
        let request = self.http.post(self.path(["v1", "pmaps"])?).json(new);
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Joins a partitioned map by ticket.
    pub async fn join_pmap(&self, ticket: &str) -> Result<Pmap, ClientError> {
        let body = SpaceTicket { ticket: ticket.to_owned() };
        let request = self.http.post(self.path(["v1", "pmaps", "join"])?).json(&body);
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Returns a partitioned map's status on the node. `map` is an id or a name.
    pub async fn pmap_status(&self, map: &str) -> Result<PmapStatus, ClientError> {
        self.json(self.http.get(self.path(["v1", "pmaps", map])?).timeout(TIMEOUT)).await
    }

    /// Returns a ticket for joining a partitioned map.
    pub async fn pmap_ticket(&self, map: &str) -> Result<SpaceTicket, ClientError> {
        let url = self.path(["v1", "pmaps", map, "ticket"])?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Lists the members of a partitioned map.
    pub async fn pmap_members(&self, map: &str) -> Result<PmapMembers, ClientError> {
        let url = self.path(["v1", "pmaps", map, "members"])?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Makes the node a member of a partitioned map.
    pub async fn serve_pmap(&self, map: &str) -> Result<(), ClientError> {
        let request = self.http.post(self.path(["v1", "pmaps", map, "serve"])?);
        self.send(request.timeout(TIMEOUT)).await.map(drop)
    }

    /// Hands over the node's partitions, then removes it from the members.
    pub async fn retire_pmap(&self, map: &str, deadline: Duration) -> Result<(), ClientError> {
        let mut url = self.path(["v1", "pmaps", map, "retire"])?;
        add_deadline(deadline, &mut url);
        self.send(self.http.post(url).timeout(deadline + TIMEOUT)).await.map(drop)
    }

    /// Removes a member that is permanently gone.
    pub async fn expel_pmap(&self, map: &str, peer: &PeerId) -> Result<(), ClientError> {
        let url = self.path(["v1", "pmaps", map, "members", &peer.to_string()])?;
        self.send(self.http.delete(url).timeout(TIMEOUT)).await.map(drop)
    }

    /// Returns a key's value or, with `all`, an array of all concurrent values. Here and in the
    /// methods below, the key is a URL path segment, so it can't be empty, `.` or `..`.
    pub async fn pmap_value(
        &self,
        map: &str,
        key: &str,
        all: bool,
        call: PmapCall,
    ) -> Result<Value, ClientError> {
        let mut url = self.item_url(map, key)?;
        url.query_pairs_mut().append_pair("all", &all.to_string());
        self.json(self.pmap_request(url, call, |http, url| http.get(url))).await
    }

    /// Sets a key to a value.
    pub async fn put_pmap(
        &self,
        map: &str,
        key: &str,
        value: &Value,
        call: PmapCall,
    ) -> Result<(), ClientError> {
        let put = self.pmap_request(self.item_url(map, key)?, call, |http, url| http.put(url));
        self.send(put.json(value)).await.map(drop)
    }

    /// Removes a key.
    pub async fn remove_pmap(
        &self,
        map: &str,
        key: &str,
        call: PmapCall,
    ) -> Result<(), ClientError> {
        let delete =
            self.pmap_request(self.item_url(map, key)?, call, |http, url| http.delete(url));
        self.send(delete).await.map(drop)
    }

    /// Lists up to `limit` entries of one partition. `from` is the previous page's `next`.
    pub async fn pmap_page(
        &self,
        map: &str,
        from: Option<&str>,
        limit: usize,
        call: PmapCall,
    ) -> Result<PmapPage, ClientError> {
        let mut url = self.path(["v1", "pmaps", map, "items"])?;
        url.query_pairs_mut().append_pair("limit", &limit.to_string());
        if let Some(from) = from {
            url.query_pairs_mut().append_pair("from", from);
        }
        self.json(self.pmap_request(url, call, |http, url| http.get(url))).await
    }

    fn item_url(&self, map: &str, key: &str) -> Result<Url, ClientError> {
        self.path(["v1", "pmaps", map, "items", key])
    }

    /// Builds a request with a timeout that detects a dead node. A live node responds by the call's
    /// deadline.
    fn pmap_request(
        &self,
        mut url: Url,
        call: PmapCall,
        request: impl FnOnce(&reqwest::Client, Url) -> RequestBuilder,
    ) -> RequestBuilder {
        call.add_query(&mut url);
        request(&self.http, url).timeout(call.deadline + TIMEOUT)
    }
}
