//! The node's broker, and its doors for clients of NATS, Faktory and beanstalkd.

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use aether_mesh::Node;
use aether_queue::{
    Broker, BrokerSlot, OpenError, Options, beanstalkd, faktory, nats, tasks::Gateway,
};
use anyhow::Context as _;
use tokio::net::TcpListener;

use crate::{
    config::Settings, listeners::Listeners, output::error_chain, stores::Entry, tls::Source,
};

/// The name of the broker that `aether queue create` makes.
pub(crate) const DEFAULT_BROKER: &str = "default";

/// The one broker that the node may be in, which is open for as long as the node runs.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    node: Node,
    slot: BrokerSlot,
    has_gateway: bool,
    held: Arc<Mutex<Held>>,
    /// The protocol and the URL of each door.
    pub(crate) doors: Vec<(&'static str, String)>,
}

#[derive(Debug, Default)]
struct Held {
    /// The broker's name, and why it couldn't be opened.
    failure: Option<(String, String)>,
    _gateway: Option<Gateway>,
}

impl Member {
    /// Opens the broker and the configured doors. A damaged broker doesn't stop the node.
    pub(crate) async fn open(
        node: &Node,
        settings: &Settings,
        listeners: &mut Listeners,
    ) -> anyhow::Result<Self> {
        let (node, slot, has_gateway) =
            (node.clone(), BrokerSlot::default(), settings.queue.gateway);
        let mut member = Self { node, slot, has_gateway, held: Arc::default(), doors: Vec::new() };
        if let Some(name) = Broker::list(&member.node).await?.first() {
            member.set(name, Broker::open(&member.node, name, Options::default()).await).await;
        }
        member.open_doors(settings, listeners).await?;
        Ok(member)
    }

    async fn bind(
        &mut self,
        (door, scheme): (&'static str, &str),
        address: SocketAddr,
    ) -> anyhow::Result<TcpListener> {
        let listener = TcpListener::bind(address).await.with_context(|| {
            format!("can't serve {door} on {address}; choose another address with --{door}")
        })?;
        self.doors.push((door, format!("{scheme}://{}", listener.local_addr()?)));
        Ok(listener)
    }

    async fn open_doors(
        &mut self,
        Settings { nats, queue, .. }: &Settings,
        listeners: &mut Listeners,
    ) -> anyhow::Result<()> {
        if let Some(address) = nats.listen {
            let mut options = nats::Options::default();
            (options.credentials, options.broker) = (nats.credentials(), self.slot.clone());
            options.advertise.clone_from(&nats.advertise);
            let tls = Source::files(nats.certificate.as_deref(), nats.key.as_deref())
                .map(|source| listeners.certificates.add("nats", source, None, |_| ()))
                .transpose()?;
            let scheme = if tls.is_some() { "tls" } else { "nats" };
            let listener = self.bind(("nats", scheme), address).await?;
            let door = nats::Door::open(&self.node, options).await?;
            let door = tls.into_iter().fold(door, nats::Door::reloading_tls);
            listeners.spawn(door.run_until(listener, listeners.stop()));
        }
        if let Some(address) = queue.faktory {
            let door = faktory::Door::new(self.slot.clone());
            let door = queue.faktory_password.iter().fold(door, faktory::Door::password);
            let listener = self.bind(("faktory", "tcp"), address).await?;
            listeners.spawn(door.run_until(listener, listeners.stop()));
        }
        if let Some(address) = queue.beanstalkd {
            let door = beanstalkd::Door::new(self.slot.clone());
            let listener = self.bind(("beanstalkd", "tcp"), address).await?;
            listeners.spawn(door.run_until(listener, listeners.stop()));
        }
        Ok(())
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) async fn set(&self, name: &str, opened: Result<Broker, OpenError>) {
        self.clear();
        let broker = match opened {
            Ok(broker) => broker,
            Err(error) => {
                tracing::error!(name, error = error_chain(&error), "the broker can't be opened");
                self.held().failure = Some((name.to_owned(), error_chain(&error)));
                return;
            }
        };
        self.slot.set(Some(broker.clone()));
        if self.has_gateway {
            match broker.serve_gateway(&self.node).await {
                Ok(gateway) => self.held()._gateway = Some(gateway),
                Err(error) => tracing::error!(%error, "the broker's gateway can't be served"),
            }
        }
    }

    pub(crate) fn clear(&self) {
        self.slot.set(None);
        *self.held() = Held::default();
    }

    /// Returns the broker with its name, unless the node is in none.
    pub(crate) fn get(&self) -> Option<(String, Entry<Broker>)> {
        let open = self.slot.get().map(|broker| (broker.name().to_owned(), Ok(broker)));
        open.or_else(|| self.held().failure.clone().map(|(name, error)| (name, Err(error))))
    }

    pub(crate) fn has_stopped(&self) -> bool {
        self.get().is_some_and(|(_, it)| !it.is_ok_and(|it| it.status().is_ok()))
    }
}
