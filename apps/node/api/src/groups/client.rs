//! Client methods for groups, whose members agree on the order of changes.

use std::time::Duration;

use bytes::Bytes;
use reqwest::{RequestBuilder, Url};
use serde_json::Value;

use super::{
    Group, GroupChange, GroupEntry, GroupEvent, GroupMembers, GroupMotion, GroupPage, GroupStatus,
    GroupSum, GroupSwap, GroupTicket, Groups, NewGroup,
};
use crate::client::{Client, ClientError, Events, TIMEOUT};

/// Options for a request to a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupCall {
    /// Time allowed for reaching consensus.
    pub deadline: Duration,
    /// Whether to read the node's own state without consulting other members.
    pub local: bool,
}

/// Linearizable reads, with a deadline of ten seconds.
impl Default for GroupCall {
    fn default() -> Self {
        Self { deadline: Duration::from_secs(10), local: false }
    }
}

impl GroupCall {
    pub(crate) fn add_read_query(self, url: &mut Url) {
        url.query_pairs_mut().append_pair("local", &self.local.to_string());
        self.add_deadline(url);
    }

    pub(crate) fn add_deadline(self, url: &mut Url) {
        let seconds = self.deadline.as_secs_f64().to_string();
        url.query_pairs_mut().append_pair("deadline_seconds", &seconds);
    }
}

impl Client {
    /// Lists the node's groups.
    pub async fn groups(&self) -> Result<Groups, ClientError> {
        self.json(self.get("/v1/groups").timeout(TIMEOUT)).await
    }

    /// Founds a group.
    pub async fn create_group(&self, new: &NewGroup) -> Result<Group, ClientError> {
        let request = self.http.post(self.path(["v1", "groups"])?).json(new);
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Founds a group from the output of [`group_snapshot`](Self::group_snapshot).
    pub async fn restore_group(
        &self,
        new: &NewGroup,
        snapshot: impl Into<Bytes>,
    ) -> Result<Group, ClientError> {
        let allow = new.allow.iter().map(ToString::to_string);
        let mut url = self.path(["v1", "groups", "restore"])?;
        url.query_pairs_mut()
            .append_pair("name", &new.name)
            .append_pair("validators", &new.validators.to_string())
            .append_pair("allow", &Vec::from_iter(allow).join(","));
        let request = self.http.post(url).header("content-type", "application/octet-stream");
        self.json(request.body(snapshot.into()).timeout(TIMEOUT)).await
    }

    /// Joins a group by ticket, as a validator unless `follow` is set or no slot is free.
    pub async fn join_group(&self, ticket: &str, follow: bool) -> Result<Group, ClientError> {
        let body = GroupTicket { ticket: ticket.to_owned(), follow };
        let request = self.http.post(self.path(["v1", "groups", "join"])?).json(&body);
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Returns a group's status on the node. `group` is an id or a name.
    pub async fn group_status(&self, group: &str) -> Result<GroupStatus, ClientError> {
        self.json(self.http.get(self.path(["v1", "groups", group])?).timeout(TIMEOUT)).await
    }

    /// Returns a ticket for joining a group.
    pub async fn group_ticket(&self, group: &str) -> Result<GroupTicket, ClientError> {
        let url = self.path(["v1", "groups", group, "ticket"])?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Lists a group's validators or applicants, and the proposed changes to the validator set.
    pub async fn group_members(&self, group: &str) -> Result<GroupMembers, ClientError> {
        let url = self.path(["v1", "groups", group, "members"])?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Votes for a change to a group's validator set. Returns the members after the vote.
    pub async fn vote_group(
        &self,
        group: &str,
        motion: &GroupMotion,
        call: GroupCall,
    ) -> Result<GroupMembers, ClientError> {
        let mut url = self.path(["v1", "groups", group, "vote"])?;
        call.add_deadline(&mut url);
        self.json(with_timeout(self.http.post(url).json(motion), call)).await
    }

    /// Leaves a group. With `force`, leaves even if the other members depend on this node's vote.
    pub async fn leave_group(&self, group: &str, force: bool) -> Result<(), ClientError> {
        let mut url = self.path(["v1", "groups", group])?;
        url.query_pairs_mut().append_pair("force", &force.to_string());
        self.send(self.http.delete(url).timeout(TIMEOUT)).await.map(drop)
    }

    /// Returns the entry at a name. Here and in the methods below, the name is a URL path segment,
    /// so it can't be empty, `.` or `..`.
    pub async fn group_value(
        &self,
        group: &str,
        name: &str,
        call: GroupCall,
    ) -> Result<GroupEntry, ClientError> {
        let mut url = self.entry_url(group, name, None)?;
        call.add_read_query(&mut url);
        self.json(with_timeout(self.http.get(url), call)).await
    }

    /// Lists up to `limit` entries with a name prefix. `after` is the previous page's `next`.
    pub async fn group_page(
        &self,
        group: &str,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
        call: GroupCall,
    ) -> Result<GroupPage, ClientError> {
        let mut url = self.path(["v1", "groups", group, "items"])?;
        url.query_pairs_mut()
            .append_pair("prefix", prefix)
            .append_pair("limit", &limit.to_string());
        if let Some(after) = after {
            url.query_pairs_mut().append_pair("after", after);
        }
        call.add_read_query(&mut url);
        self.json(with_timeout(self.http.get(url), call)).await
    }

    /// Sets a name to a value.
    pub async fn put_group(
        &self,
        group: &str,
        name: &str,
        value: &Value,
        call: GroupCall,
    ) -> Result<GroupChange, ClientError> {
        let mut url = self.entry_url(group, name, None)?;
        call.add_deadline(&mut url);
        self.json(with_timeout(self.http.put(url).json(value), call)).await
    }

    /// Removes a name.
    pub async fn remove_group(
        &self,
        group: &str,
        name: &str,
        call: GroupCall,
    ) -> Result<GroupChange, ClientError> {
        let mut url = self.entry_url(group, name, None)?;
        call.add_deadline(&mut url);
        self.json(with_timeout(self.http.delete(url), call)).await
    }

    /// Sets or removes a name if its entry is as expected (compare-and-swap).
    pub async fn swap_group(
        &self,
        group: &str,
        name: &str,
        swap: &GroupSwap,
        call: GroupCall,
    ) -> Result<GroupChange, ClientError> {
        let mut url = self.entry_url(group, name, Some("swap"))?;
        call.add_deadline(&mut url);
        self.json(with_timeout(self.http.post(url).json(swap), call)).await
    }

    /// Adds to the integer at a name.
    pub async fn add_group(
        &self,
        group: &str,
        name: &str,
        add: i64,
        call: GroupCall,
    ) -> Result<GroupChange, ClientError> {
        let mut url = self.entry_url(group, name, Some("add"))?;
        call.add_deadline(&mut url);
        self.json(with_timeout(self.http.post(url).json(&GroupSum { add }), call)).await
    }

    /// Subscribes to future changes of the names with a prefix.
    pub async fn watch_group(
        &self,
        group: &str,
        prefix: &str,
    ) -> Result<Events<GroupEvent>, ClientError> {
        let mut url = self.path(["v1", "groups", group, "events"])?;
        url.query_pairs_mut().append_pair("prefix", prefix);
        self.events(self.http.get(url)).await
    }

    /// Returns a proof that an item of a block is final, verifiable with the group's ticket.
    pub async fn group_proof(
        &self,
        group: &str,
        height: u64,
        index: u32,
    ) -> Result<Bytes, ClientError> {
        let mut url = self.path(["v1", "groups", group, "proof"])?;
        url.query_pairs_mut()
            .append_pair("height", &height.to_string())
            .append_pair("index", &index.to_string());
        self.bytes(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Returns the encoded headers of the next few blocks above a height that the node has.
    pub async fn group_headers(&self, group: &str, after: u64) -> Result<Bytes, ClientError> {
        let mut url = self.path(["v1", "groups", group, "headers"])?;
        url.query_pairs_mut().append_pair("after", &after.to_string());
        self.bytes(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Exports the agreed state, at most 17 MiB, from which a new group can start.
    pub async fn group_snapshot(&self, group: &str, call: GroupCall) -> Result<Bytes, ClientError> {
        let mut url = self.path(["v1", "groups", group, "snapshot"])?;
        call.add_read_query(&mut url);
        self.bytes(with_timeout(self.http.get(url), call)).await
    }

    fn entry_url(&self, group: &str, name: &str, suffix: Option<&str>) -> Result<Url, ClientError> {
        self.path(["v1", "groups", group, "items", name].into_iter().chain(suffix))
    }
}

/// Sets a request timeout that detects a dead node. A live node responds by the call's deadline.
pub(crate) fn with_timeout(request: RequestBuilder, call: GroupCall) -> RequestBuilder {
    request.timeout(call.deadline + TIMEOUT)
}
