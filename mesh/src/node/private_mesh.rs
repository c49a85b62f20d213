//! The private-mesh methods of the node, and the task that follows the secret's files.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use aether_core::wire::to_cbor;
use futures::{StreamExt as _, stream::FuturesUnordered};
use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use tokio::time::{MissedTickBehavior, timeout};

use super::Node;
use crate::{
    common::handle::{Closed, request},
    contacts::Share,
    discovery::split_peer,
    driver::Command,
    net::Query,
    overlay::proto::Subject,
    private_mesh::{Choice, Line, Lines, PrivateStatus, SecretError, Welcome},
    streams::{Incoming, Stream},
};

/// The interval at which a node reads its secret again. `aether join` and other nodes change it.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);
/// The time that a newcomer has to show its code, and how many may do so at once.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_JOINING: usize = 64;
/// Maximum addresses of further members that a newcomer gets.
const MAX_INTRODUCED: usize = 16;
pub(super) const MAX_JOIN_FRAME: usize = 16 * 1024;

/// The state of a node in a private mesh, apart from its gate.
pub(super) struct PrivateMesh {
    /// The lock is held from a change of the files until the gate has the result.
    choice: Arc<tokio::sync::Mutex<Choice>>,
    lines: Mutex<Lines>,
}

impl PrivateMesh {
    pub(super) fn new(choice: Choice) -> Self {
        Self { choice: Arc::new(tokio::sync::Mutex::new(choice)), lines: Mutex::default() }
    }

    fn lines(&self) -> MutexGuard<'_, Lines> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Node {
    /// Whether the node's mesh is [private](crate::private_mesh), and so neither open nor closed.
    pub fn is_private(&self) -> bool {
        self.inner.private.is_some()
    }

    /// Whether a peer is outside this node's private mesh. That is exact for a connected peer, and
    /// any other one is an outsider unless the roster lists it. Other meshes have no outsiders.
    pub fn is_outsider(&self, peer: &PeerId) -> bool {
        self.inner.gate.is_outsider(peer)
    }

    /// Returns the handle by which a layer above the mesh shares a subject with outsiders.
    #[doc(hidden)]
    pub fn share(&self, subject: Subject) -> Share {
        self.inner.contacts.share(subject, self.inner.network.clone())
    }

    /// Lists the protocols of the streams that this node accepts, and whether each is for outsiders
    /// too.
    #[doc(hidden)]
    pub async fn stream_protocols(&self) -> Result<BTreeMap<String, bool>, Closed> {
        request(&self.inner.status, Query::Streams).await
    }

    /// Returns whom a private mesh admits without its current secret, or `None` in another mesh.
    pub fn private_status(&self) -> Option<PrivateStatus> {
        let gate = &self.inner.gate;
        let terms = gate.terms().filter(|_| self.is_private())?;
        let mut lacking_secret = [gate.unproved(), gate.behind()].concat();
        lacking_secret.sort_unstable();
        lacking_secret.dedup();
        let kept = terms.kept.into_iter().filter(|peer| *peer != self.id()).collect();
        Some(PrivateStatus { kept, accepts_previous: terms.previous.is_some(), lacking_secret })
    }

    /// Returns a line by which one machine [joins](crate::Builder::join) this private mesh. The
    /// line works once, within an hour, while this node runs and can be reached from that machine.
    pub async fn invite(&self) -> Result<String, SecretError> {
        let private = self.private_mesh()?;
        let advertised = self.ticket_addresses().await?.into_iter().map(|own| split_peer(own).0);
        let mut addresses: Vec<Multiaddr> = advertised.collect();
        // A machine that is nearby reaches addresses that the preset doesn't advertise.
        let mut local = request(&self.inner.status, Query::Listeners).await?;
        local.retain(|address| !addresses.contains(address));
        addresses.extend(local);
        if addresses.is_empty() {
            return Err(SecretError::NoAddress);
        }
        let line = Line::new(self.config().genesis.name(), self.id(), &addresses);
        private.lines().add(&line, self.inner.clock.now());
        Ok(line.to_text())
    }

    /// Admits only the nodes that know the current secret from now on, which is durable when this
    /// returns. [`private_status`](Self::private_status) tells whom that cuts off.
    pub async fn close_mesh(&self) -> Result<(), SecretError> {
        self.change_files(|choice| choice.close()).await
    }

    /// Replaces the secret by a new one, which is durable when this returns, and ends the unused
    /// lines. Nodes that read the same file follow within seconds. Every other machine is an
    /// outsider until it joins again, and admits the old secret until then.
    pub async fn rekey(&self) -> Result<(), SecretError> {
        self.change_files(Choice::rekey).await
    }

    fn private_mesh(&self) -> Result<&PrivateMesh, SecretError> {
        let name = || self.config().genesis.name().to_owned();
        self.inner.private.as_ref().ok_or_else(|| SecretError::NotPrivate { name: name() })
    }

    /// Applies a change to the files, and then gives the gate what they say.
    async fn change_files(
        &self,
        change: fn(&mut Choice) -> Result<(), SecretError>,
    ) -> Result<(), SecretError> {
        let private = self.private_mesh()?;
        let mut choice = private.choice.clone().lock_owned().await;
        let read = aether_task::spawn_blocking(move || {
            let chosen = change(&mut choice).and_then(|()| choice.reload());
            (choice, chosen)
        });
        let (_choice, chosen) = read.await.map_err(|_| Closed)?;
        // Another mesh takes a restart.
        let chosen = chosen?.filter(|chosen| chosen.name == self.config().genesis.name());
        let Some(chosen) = chosen else { return Ok(()) };
        let Some(terms) = chosen.terms.filter(|terms| !terms.is_open) else { return Ok(()) };
        if self.inner.gate.terms().is_some_and(|old| old.secret != terms.secret) {
            tracing::info!("the mesh's secret has changed");
            *private.lines() = Lines::default();
        }
        if self.inner.gate.set_terms(terms) {
            let command = Command::Terms { members: chosen.members };
            self.inner.network.send(command).await.map_err(|_| Closed)?;
        }
        Ok(())
    }

    /// Follows the files and welcomes newcomers, until the node stops.
    pub(super) async fn tend_private_mesh(self, mut newcomers: Incoming) {
        let mut ticks = tokio::time::interval(RELOAD_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut joining = FuturesUnordered::new();
        let mut has_failed = false;
        loop {
            tokio::select! {
                () = self.stopping() => return,
                Some(stream) = newcomers.next() => {
                    if joining.len() < MAX_JOINING {
                        joining.push(timeout(JOIN_TIMEOUT, self.welcome(stream)));
                    }
                }
                Some(_) = joining.next() => {}
                _ = ticks.tick() => {
                    let result = self.reload().await;
                    if let Some(error) = result.as_ref().err().filter(|_| !has_failed) {
                        tracing::warn!(%error, "going on with the mesh's last secret");
                    }
                    has_failed = result.is_err();
                }
            }
        }
    }

    /// Reads the files again. A cluster stops keeping peers once all founders have its secret.
    async fn reload(&self) -> Result<(), SecretError> {
        let founders = &self.config().founders;
        let status = self.private_status().unwrap_or_default();
        let is_awaited = |peer| founders.contains(peer);
        if founders.is_empty()
            || status.kept.is_empty()
            || self.inner.gate.unproved().iter().any(is_awaited)
        {
            return self.change_files(|_| Ok(())).await;
        }
        tracing::info!("all members of the cluster have proved its secret: closing the mesh");
        self.change_files(|choice| choice.forget_kept()).await
    }

    async fn welcome(&self, stream: Stream) -> Option<()> {
        let private = self.inner.private.as_ref()?;
        let (mut writer, mut reader) = stream.into_frames(MAX_JOIN_FRAME);
        let code = reader.next().await.ok()??;
        // The secret is read first, so that no line from before a change gets the new one.
        let secret = self.inner.gate.terms()?.secret.text().to_owned();
        let is_valid = private.lines().take(&code, self.inner.clock.now());
        let mut welcome = None;
        if is_valid {
            tracing::info!("a machine has joined the private mesh");
            welcome = Some(Welcome { secret, members: self.members_to_introduce().await });
        }
        writer.send(to_cbor(&welcome).into()).await.ok()?;
        // The newcomer closes the stream once it has read the answer.
        reader.next().await.ok().map(drop)
    }

    async fn members_to_introduce(&self) -> Vec<String> {
        let members = self.members().await.unwrap_or_default().into_iter();
        let addresses = members.flat_map(|member| {
            let first = member.addresses.into_iter().take(4);
            first.map(move |address| address.with(Protocol::P2p(member.peer)).to_string())
        });
        addresses.take(MAX_INTRODUCED).collect()
    }
}
