//! Installing and publishing the versions of an app.

use std::net::IpAddr;

use aether_core::PublicKey;
use aether_mesh::{
    BlobId, Multiaddr, PeerId,
    access::wall_now,
    identity::{self, peer_id},
};
use aether_node_api::{apps::AppSource, problem::Problem};

use super::{
    AppHost, LOOKUP_TIMEOUT,
    grants::MAX_GRANTS,
    invalid,
    link::{Link, Series},
    peers::{AppKey, AppPeers},
    pins::{self, Pin},
    registry::Record,
    ticket::{Offer, Ticket},
};

/// The most addresses in a ticket, and in a link.
pub(super) const MAX_SEEDS: usize = 8;
const MAX_LINK_SEEDS: usize = 2;

impl Ticket {
    pub(super) fn addresses(&self) -> Vec<Multiaddr> {
        self.seeds.iter().take(MAX_SEEDS).filter_map(|seed| seed.parse().ok()).collect()
    }
}

impl AppHost {
    /// Fetches an app's files, and then serves them, unless `complete` fails.
    pub(super) async fn install(
        &self,
        name: &str,
        publisher: PeerId,
        source: AppSource,
        peers: Option<&AppPeers<'_>>,
        complete: impl FnOnce(&mut Record) -> Result<(), Problem>,
    ) -> Result<(), Problem> {
        self.registry.read(|apps| apps.check_free(name, publisher))?;
        let mut blobs = self.node.blobs().look_for(LOOKUP_TIMEOUT);
        let files = source.files().map(str::parse).transpose().map_err(invalid)?;
        if let Some(files) = files {
            let is_here = Pin::Served.list(&blobs, name).contains(&files);
            if let Some(peers) = peers.filter(|_| !is_here) {
                peers.greet_holders().await;
                blobs = blobs.among(&peers.share);
            }
            pins::fetch(&blobs, files, publisher).await?;
        }
        let _turn = self.turn.lock().await;
        if let Some(files) = files {
            Pin::Served.keep(&blobs, name, files).await?;
        }
        let changed = self.registry.change(|apps| {
            let accepted = apps.served.get(name).and_then(Record::accepted_release);
            let app = apps.serve(name, publisher, source)?;
            let withdrawn = app.withdrawn_before;
            complete(app)?;
            // Whoever opens a ticket, or serves a folder, has chosen those files.
            let is_followed = app.series.as_ref().is_some_and(|series| series.is_followed);
            app.accepted = accepted.filter(|_| is_followed && app.withdrawn_before == withdrawn);
            Ok(())
        });
        let changed = changed.await;
        self.unpin_unserved(name).await;
        changed
    }

    /// Deletes the files of the releases that pages can no longer load.
    async fn unpin_unserved(&self, name: &str) {
        let app = self.registry.get(name).ok();
        let served = app.iter().flat_map(|app| {
            let source = app.source.files().map(str::to_owned);
            app.served_releases().into_iter().chain(app.releases.clone()).chain(source)
        });
        let served: Vec<_> = served.filter_map(|files| files.parse().ok()).collect();
        Pin::Served.release(&self.node.blobs(), name, &served).await;
    }

    /// Installs the app of a ticket, and grants it nothing. Returns its name on this node.
    pub(super) async fn open_ticket(
        &self,
        ticket: &str,
        name: Option<String>,
        update: impl FnOnce(&mut Option<Series>) -> Result<(), Problem>,
    ) -> Result<String, Problem> {
        let ticket = Ticket::open(ticket).map_err(invalid)?;
        self.check_mesh(&ticket.mesh, ticket.mesh_name.as_deref())?;
        let publisher = peer_id(&PublicKey::from_bytes(ticket.publisher));
        let key = AppKey::new(publisher, ticket.series.as_deref().unwrap_or_default());
        let peers = self.peers_of(key, ticket.addresses()).await?;
        let offer = |(target, offer): (String, Offer)| Ok((target.parse()?, offer));
        let offers: Result<_, String> =
            ticket.offers.into_iter().take(MAX_GRANTS).map(offer).collect();
        let offers = offers.map_err(invalid)?;
        let name = name.unwrap_or(ticket.name);
        let source = AppSource::Files(BlobId::from_bytes(ticket.files).to_string());
        let complete = |record: &mut Record| {
            record.offers = offers;
            record.series_id = ticket.series;
            record.withdraw_before(ticket.withdrawn_before);
            update(&mut record.series)
        };
        self.install(&name, publisher, source, Some(&peers), complete).await?;
        Ok(name)
    }

    /// Checks that the id of this node's mesh starts with these bytes.
    pub(super) fn check_mesh(&self, start: &[u8], name: Option<&str>) -> Result<(), Problem> {
        if self.node.mesh().as_hash().as_bytes().starts_with(start) {
            return Ok(());
        }
        let theirs = name.map(|name| format!(", {name:?},")).unwrap_or_default();
        Err(invalid(format!(
            "the app was published in another mesh{theirs} than this node's, {:?}: start this \
             node with the publisher's --mesh",
            self.node.config().genesis.name()
        )))
    }

    /// Signs an app's current files and grants as its next release, and returns the ticket.
    pub(super) async fn publish(
        &self,
        name: &str,
        drops_previous: bool,
    ) -> Result<String, Problem> {
        let _turn = self.turn.lock().await;
        let node = &self.node;
        let app = self.registry.get(name)?;
        let files = app.source.files().and_then(|id| id.parse::<BlobId>().ok());
        let files = files.filter(|_| app.publisher == node.id()).ok_or_else(|| {
            Problem::conflict(format!(
                "{name} has no files of this node's: see `aether app publish`"
            ))
        })?;
        let random = identity::generate().map_err(Problem::busy)?.to_bytes();
        let secret = *random.first_chunk().expect("a key has 32 bytes");
        let mut series = app.series.unwrap_or(Series { secret, ..Series::default() });
        let offers = self.resources.offers(&app.grants, &mut series).await?;
        Pin::Published.keep(&node.blobs(), name, files).await?;
        Pin::Published.release(&node.blobs(), name, &[files]).await;
        // By the clock, so that a node that was restored from a backup still counts upwards.
        series.number = series.number.saturating_add(1).max(wall_now().as_secs() * 1000);
        // Later tickets repeat it, for the nodes that miss this one.
        let withdrawn_before = drops_previous.then_some(series.number).or(app.withdrawn_before);
        let seeds = node.ticket_addresses().await?;
        let ticket = Ticket {
            publisher: *node.secret_key().public().as_bytes(),
            name: name.to_owned(),
            files: *files.as_bytes(),
            mesh: *node.mesh().as_hash().as_bytes(),
            seeds: seeds.iter().take(MAX_SEEDS).map(ToString::to_string).collect(),
            offers,
            number: Some(series.number),
            series: Some(series.id()),
            mesh_name: Some(node.config().genesis.name().to_owned()),
            withdrawn_before,
        };
        series.ticket = ticket.sign(node.secret_key());
        let change = self.registry.change(|apps| {
            let app = apps.get_mut(name)?;
            app.release(files.to_string());
            app.withdraw_before(withdrawn_before);
            app.series_id = Some(series.id());
            Ok(app.series.insert(series).ticket.clone())
        });
        let ticket = change.await?;
        self.review_shares();
        self.unpin_unserved(name).await;
        Ok(ticket)
    }

    /// Returns the link of an app that this node has published, or has opened by its link.
    pub(super) fn link(&self, name: &str) -> Result<String, Problem> {
        let series = self.registry.get(name)?.series.ok_or_else(|| {
            Problem::conflict(format!("{name} has no link here: publish it, or ask its publisher"))
        })?;
        let ticket = Ticket::open(&series.ticket).map_err(invalid)?;
        let mut addresses = ticket.addresses();
        addresses.sort_by_cached_key(|address| (reach(address), address.to_vec()));
        addresses.truncate(MAX_LINK_SEEDS);
        addresses.iter_mut().for_each(|address| drop(address.pop()));
        let mesh = *ticket.mesh.first_chunk().expect("an id has 32 bytes");
        Ok(Link {
            publisher: PublicKey::from_bytes(ticket.publisher),
            secret: series.secret,
            mesh,
            addresses,
        }
        .encode())
    }
}

/// Ranks an address by how near a node must be to use it.
fn reach(address: &Multiaddr) -> u8 {
    let text = address.to_string();
    match text.split('/').nth(2).and_then(|host| host.parse::<IpAddr>().ok()) {
        _ if text.contains("/p2p-circuit") => 0,
        Some(ip) if ip.is_loopback() => 3,
        Some(IpAddr::V4(ip)) if ip.is_private() => 1,
        Some(IpAddr::V6(_)) => 2,
        _ => 0,
    }
}
