//! A hosted edge with a name server, on a node of its own.

use std::{io, time::Duration};

use aether_cdn::{
    Edge, EdgeStatus, Obstacle,
    hosting::{DnsOptions, HostError, HostOptions, Port, Site, SiteHost, Sites},
};
use aether_crdt::Spaces;
use aether_mesh::{Builder, Node, Preset};
use hickory_proto::{op::Message, rr::RecordType};

use crate::{dns::ask, until};

pub(crate) const NAME: &str = "shop.example";

pub(crate) struct Hosted {
    pub(crate) host: SiteHost,
    pub(crate) spaces: Spaces,
    pub(crate) node: Node,
}

pub(crate) fn node(mesh: &str) -> Builder {
    Node::builder(Preset::Local).mesh(mesh)
}

/// Returns the settings of an edge that DNS names as `192.0.2.NUMBER`.
pub(crate) fn settings(site: Site, number: u8) -> (Sites, HostOptions) {
    let mut sites = Sites::new(site);
    sites.dns_names.push(NAME.to_owned());
    sites.location.addresses.push([192, 0, 2, number].into());
    let any_port = "127.0.0.1:0".parse().unwrap();
    let mut options = HostOptions::new(any_port);
    options.dns = Some(DnsOptions::new(any_port));
    options.linger = Some(Duration::ZERO);
    (sites, options)
}

impl Hosted {
    pub(crate) async fn start(node: Builder, (sites, options): (Sites, HostOptions)) -> Self {
        let node = node.spawn().await.unwrap();
        let spaces = Spaces::open(&node).await.unwrap();
        loop {
            match SiteHost::start(&node, &spaces, &sites, options.clone()).await {
                // The port that was free for UDP may be taken for TCP.
                Err(HostError::Bind { source, .. })
                    if source.kind() == io::ErrorKind::AddrInUse => {}
                started => return Self { host: started.unwrap(), spaces, node },
            }
        }
    }

    /// Returns the site that another edge joins this one's with.
    pub(crate) async fn site(&self) -> Site {
        Site::existing(self.host.first().ticket().await.unwrap())
    }

    /// Starts another edge of this one's site, and waits until the two know each other.
    pub(crate) async fn join(&self, node: Builder, number: u8) -> Self {
        let other = Box::pin(Self::start(node, settings(self.site().await, number))).await;
        self.meet(&other).await;
        other
    }

    pub(crate) async fn meet(&self, other: &Self) {
        let knows = |one: &Self, other: &Self| {
            one.view_of(other).is_some_and(|seen| !seen.location.addresses.is_empty())
        };
        until("the edges to meet", async || knows(self, other) && knows(other, self)).await;
    }

    pub(crate) fn edge(&self) -> Edge {
        self.host.first().edge().clone()
    }

    pub(crate) fn view_of(&self, other: &Self) -> Option<EdgeStatus> {
        self.edge().roster().into_iter().find(|edge| edge.peer == other.node.id())
    }

    pub(crate) fn obstacles(&self) -> Vec<Obstacle> {
        self.edge().roster().remove(0).obstacles
    }

    pub(crate) async fn ask(&self, name: &str, kind: RecordType) -> Message {
        ask(self.host.address(Port::Dns).unwrap(), name, kind, "10.0.0.0/24").await
    }

    /// Returns the numbers of the edges that this one's name server names.
    pub(crate) async fn named(&self, name: &str) -> Vec<u8> {
        let answers = self.ask(name, RecordType::A).await.answers;
        let number = |address: String| address.rsplit('.').next().unwrap().parse().unwrap();
        let mut named: Vec<u8> = answers.iter().map(|one| number(one.data.to_string())).collect();
        named.sort_unstable();
        named
    }

    pub(crate) async fn get(&self, path: &str) -> (u16, String) {
        let client = reqwest::Client::builder().no_proxy().build().unwrap();
        let response = client.get(format!("{}{path}", self.host.url())).send().await.unwrap();
        (response.status().as_u16(), response.text().await.unwrap())
    }

    /// Stops the edge without a word to the others.
    pub(crate) async fn kill(self) {
        let ending = self.node.store().ending();
        self.node.shutdown().await;
        drop(self);
        let ended = tokio::task::spawn_blocking(move || ending.wait(Duration::from_secs(30)));
        assert!(ended.await.unwrap(), "somebody still has the store");
    }
}
