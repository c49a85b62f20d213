//! Client methods for spaces and their maps.

use std::{io, time::Duration};

use aether_mesh::PeerId;
use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use reqwest::{Body, Url};
use serde_json::Value;

use super::{
    MapBatch, MapEvent, MapPage, NewSpace, NewSpaceInvite, Space, SpaceAccess, SpaceCompacted,
    SpaceContents, SpaceCopy, SpaceEvent, SpaceGrant, SpaceGuest, SpaceImported, SpaceInvite,
    SpaceMembers, SpaceMode, SpacePeople, SpaceRequest, SpaceRole, SpaceStanding, SpaceSync,
    SpaceTicket, Spaces,
};
use crate::{
    client::{Client, ClientError, Events, TIMEOUT},
    people::client::with_words,
};

impl Client {
    /// Lists the node's spaces.
    pub async fn spaces(&self) -> Result<Spaces, ClientError> {
        self.json(self.get("/v1/spaces").timeout(TIMEOUT)).await
    }

    /// Lists the maps and documents of a space.
    pub async fn space_contents(&self, space: &str) -> Result<SpaceContents, ClientError> {
        let url = self.path(["v1", "spaces", space, "contents"])?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Returns how far the node has each author's entries, and its sessions with peers.
    pub async fn space_sync(&self, space: &str) -> Result<SpaceSync, ClientError> {
        let url = self.path(["v1", "spaces", space, "sync"])?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Returns the node's role and problems in a space.
    pub async fn space_standing(&self, space: &str) -> Result<SpaceStanding, ClientError> {
        let url = self.path(["v1", "spaces", space, "standing"])?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Streams the node's standing in a space, and the names of the maps and documents that change.
    pub async fn watch_space(&self, space: &str) -> Result<Events<SpaceEvent>, ClientError> {
        self.events(self.http.get(self.path(["v1", "spaces", space, "events"])?)).await
    }

    /// Waits until `nodes` other nodes hold all that the node has written in a space. After
    /// `timeout`, which is at most a day, the node answers with the status 504.
    pub async fn wait_for_space(
        &self,
        space: &str,
        nodes: usize,
        timeout: Duration,
    ) -> Result<(), ClientError> {
        let mut url = self.path(["v1", "spaces", space, "wait"])?;
        url.query_pairs_mut()
            .append_pair("nodes", &nodes.to_string())
            .append_pair("timeout_seconds", &timeout.as_secs_f64().to_string());
        self.send(self.http.get(url).timeout(timeout.saturating_add(TIMEOUT))).await.map(drop)
    }

    /// Creates a space with roles, whose ticket makes its holders writers until the first removal.
    pub async fn create_space(&self, name: &str) -> Result<Space, ClientError> {
        self.request_space(SpaceRequest { name: name.to_owned(), access: None }).await
    }

    /// Creates a space with the given access mode.
    pub async fn create_space_as(
        &self,
        name: &str,
        access: SpaceAccess,
    ) -> Result<Space, ClientError> {
        let body = NewSpace { name: name.to_owned(), access };
        let request = self.http.post(self.path(["v1", "spaces"])?).json(&body);
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Creates a space with any access mode, including private.
    pub async fn create_space_in(
        &self,
        name: &str,
        access: SpaceMode,
    ) -> Result<Space, ClientError> {
        self.request_space(SpaceRequest { name: name.to_owned(), access: Some(access) }).await
    }

    async fn request_space(&self, body: SpaceRequest) -> Result<Space, ClientError> {
        self.json(self.http.post(self.path(["v1", "spaces"])?).json(&body).timeout(TIMEOUT)).await
    }

    /// Creates a space with the content of another, without its members and history.
    pub async fn copy_space(
        &self,
        space: &str,
        name: &str,
        access: SpaceMode,
    ) -> Result<Space, ClientError> {
        let body = SpaceCopy { name: name.to_owned(), access };
        self.json(self.http.post(self.path(["v1", "spaces", space, "copy"])?).json(&body)).await
    }

    /// Lists the people, nodes and keepers of a space.
    pub async fn space_people(&self, space: &str) -> Result<SpacePeople, ClientError> {
        let url = self.path(["v1", "spaces", space, "people"])?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Makes a link that grants a role to the first node that joins with it.
    pub async fn invite_to_space(
        &self,
        space: &str,
        role: SpaceRole,
        lifetime: Duration,
    ) -> Result<SpaceInvite, ClientError> {
        let body = NewSpaceInvite { role, expires_in_seconds: Some(lifetime.as_secs()) };
        let url = self.path(["v1", "spaces", space, "invites"])?;
        self.json(self.http.post(url).json(&body).timeout(TIMEOUT)).await
    }

    /// Lists the node's open invites to a space.
    pub async fn space_invites(&self, space: &str) -> Result<Vec<SpaceInvite>, ClientError> {
        let url = self.path(["v1", "spaces", space, "invites"])?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Lists the guests that the members' nodes have named.
    pub async fn space_guests(&self, space: &str) -> Result<Vec<SpaceGuest>, ClientError> {
        let url = self.path(["v1", "spaces", space, "guests"])?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Revokes an invite by its id.
    pub async fn revoke_space_invite(&self, space: &str, id: &str) -> Result<(), ClientError> {
        let url = self.path(["v1", "spaces", space, "invites", id])?;
        self.send(self.http.delete(url).timeout(TIMEOUT)).await.map(drop)
    }

    /// Grants a node or a person a role, or with `None` expels them. With recovery words, the node
    /// acts as the person who owns the space.
    pub async fn set_space_member(
        &self,
        space: &str,
        peer: &PeerId,
        grant: Option<SpaceGrant>,
        words: Option<&str>,
    ) -> Result<(), ClientError> {
        let url = self.path(["v1", "spaces", space, "members", &peer.to_string()])?;
        let request = match grant {
            Some(grant) => self.http.put(url).json(&grant),
            None => self.http.delete(url),
        };
        self.send(words.into_iter().fold(request, with_words).timeout(TIMEOUT)).await.map(drop)
    }

    /// Joins a space by ticket or invite.
    pub async fn join_space(&self, ticket: &str) -> Result<Space, ClientError> {
        let body = SpaceTicket { ticket: ticket.to_owned() };
        let request = self.http.post(self.path(["v1", "spaces", "join"])?).json(&body);
        self.json(request.timeout(2 * TIMEOUT)).await
    }

    /// Returns a space by id or name. `state` adds a state hash, which reads the whole space.
    pub async fn space(&self, space: &str, state: bool) -> Result<Space, ClientError> {
        let mut url = self.path(["v1", "spaces", space])?;
        url.query_pairs_mut().append_pair("state", &state.to_string());
        let request = self.http.get(url);
        self.json(if state { request } else { request.timeout(TIMEOUT) }).await
    }

    /// Returns a ticket for joining a space.
    pub async fn space_ticket(&self, space: &str) -> Result<SpaceTicket, ClientError> {
        let url = self.path(["v1", "spaces", space, "ticket"])?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Streams an archive of a space. The archive is complete only if it has its end record.
    pub async fn export_space(&self, space: &str) -> Result<Events<Bytes>, ClientError> {
        let url = self.path(["v1", "spaces", space, "archive"])?;
        let response = self.send(self.http.get(url)).await?;
        let client = self.clone();
        let bytes = response.bytes_stream();
        Ok(Box::pin(bytes.map(move |piece| piece.map_err(|source| client.broken(source)))))
    }

    /// Imports an archive, which is streamed to the node.
    pub async fn import_space<S>(&self, archive: S) -> Result<SpaceImported, ClientError>
    where
        S: Stream<Item = io::Result<Bytes>> + Send + 'static,
    {
        let request = self.http.post(self.path(["v1", "spaces", "import"])?);
        let request = request.header("content-type", "application/octet-stream");
        self.json(request.body(Body::wrap_stream(archive))).await
    }

    /// Compacts a space, with its owner's recovery words if those are needed.
    pub async fn compact_space_as(
        &self,
        space: &str,
        dry_run: bool,
        words: Option<&str>,
    ) -> Result<SpaceCompacted, ClientError> {
        let mut url = self.path(["v1", "spaces", space, "compact"])?;
        url.query_pairs_mut().append_pair("dry_run", &dry_run.to_string());
        self.json(words.into_iter().fold(self.http.post(url), with_words)).await
    }

    /// Makes a checkpoint of a space now, and lets its owners make later ones unasked. `words` are
    /// the recovery words of a person who owns the space.
    pub async fn checkpoint_space(
        &self,
        space: &str,
        words: Option<&str>,
    ) -> Result<(), ClientError> {
        let url = self.path(["v1", "spaces", space, "checkpoint"])?;
        // No timeout: the node reads the whole space.
        self.send(words.into_iter().fold(self.http.post(url), with_words)).await.map(drop)
    }

    /// Lists the members of a space.
    pub async fn space_members(&self, space: &str) -> Result<SpaceMembers, ClientError> {
        let url = self.path(["v1", "spaces", space, "members"])?;
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Grants a node a role in a space.
    pub async fn grant_space(
        &self,
        space: &str,
        peer: &PeerId,
        role: SpaceRole,
    ) -> Result<(), ClientError> {
        let url = self.path(["v1", "spaces", space, "members", &peer.to_string()])?;
        self.send(self.http.put(url).json(&role).timeout(TIMEOUT)).await.map(drop)
    }

    /// Closes a space, so that the node stops participating in it.
    pub async fn close_space(&self, space: &str) -> Result<(), ClientError> {
        let request = self.http.post(self.path(["v1", "spaces", space, "close"])?);
        self.send(request.timeout(TIMEOUT)).await.map(drop)
    }

    /// Reopens a closed space.
    pub async fn open_space(&self, space: &str) -> Result<Space, ClientError> {
        let request = self.http.post(self.path(["v1", "spaces", space, "open"])?);
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Deletes the node's copy of a space.
    pub async fn delete_space(&self, space: &str) -> Result<(), ClientError> {
        let request = self.http.delete(self.path(["v1", "spaces", space])?);
        self.send(request.timeout(TIMEOUT)).await.map(drop)
    }

    /// Returns a key's value or, with `all`, an array of all concurrent values. The key is a URL
    /// path segment, so it can't be empty, `.` or `..`.
    pub async fn map_value(
        &self,
        space: &str,
        map: &str,
        key: &str,
        all: bool,
    ) -> Result<Value, ClientError> {
        let mut url = self.path(["v1", "spaces", space, "maps", map, key])?;
        url.query_pairs_mut().append_pair("all", &all.to_string());
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Applies a batch of changes to a map, atomically and durably.
    pub async fn write_map(
        &self,
        space: &str,
        map: &str,
        batch: &MapBatch,
    ) -> Result<(), ClientError> {
        let request = self.http.post(self.map_url(space, map)?).json(batch);
        self.send(request.timeout(TIMEOUT)).await.map(drop)
    }

    /// Lists up to `limit` entries whose keys have `prefix` and follow `after`.
    pub async fn map_page(
        &self,
        space: &str,
        map: &str,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<MapPage, ClientError> {
        let mut url = self.map_url(space, map)?;
        let mut query = url.query_pairs_mut();
        query.append_pair("prefix", prefix).append_pair("limit", &limit.to_string());
        if let Some(after) = after {
            query.append_pair("after", after);
        }
        drop(query);
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Streams a map's changes, starting now or after the position of an earlier event.
    pub async fn watch_map(
        &self,
        space: &str,
        map: &str,
        after: Option<u64>,
    ) -> Result<Events<MapEvent>, ClientError> {
        let request = self.http.get(self.path(["v1", "spaces", space, "events", map])?);
        self.events(match after {
            Some(after) => request.header("last-event-id", after),
            None => request,
        })
        .await
    }

    fn map_url(&self, space: &str, map: &str) -> Result<Url, ClientError> {
        self.path(["v1", "spaces", space, "maps", map])
    }
}
