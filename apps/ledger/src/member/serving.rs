//! A member's gateway, whose socket stays open while the ledger is closed for a recovery.

use std::{fmt, io, net::SocketAddr};

use aether_consensus::Group;
use aether_task::JoinHandle;
use futures::FutureExt as _;
use tokio::{
    net::{TcpListener, ToSocketAddrs},
    sync::oneshot,
};

use super::error::MemberError;
use crate::{
    gateway::Gateway,
    ledger::{Application, Ledger},
    mempool::Mempool,
};

type Configure<A> = Box<dyn Fn(Gateway<A>, &Group<Ledger<A>>) -> Gateway<A> + Send + Sync>;

pub(super) struct Serving<A: Application> {
    pub(super) address: SocketAddr,
    socket: std::net::TcpListener,
    configure: Configure<A>,
    /// The task stops when the sender is dropped.
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

fn failed(address: impl fmt::Debug, source: io::Error) -> MemberError {
    MemberError::Listen { address: format!("{address:?}"), source }
}

impl<A: Application> Serving<A> {
    pub(super) async fn bind(
        address: impl ToSocketAddrs + fmt::Debug,
        configure: Configure<A>,
    ) -> Result<Self, MemberError> {
        let name = format!("{address:?}");
        let bound = TcpListener::bind(address).await;
        let bound = bound.and_then(|socket| Ok((socket.local_addr()?, socket.into_std()?)));
        let (address, socket) =
            bound.map_err(|source| MemberError::Listen { address: name, source })?;
        Ok(Self { address, socket, configure, running: None })
    }

    pub(super) fn start(&mut self, mempool: &Mempool<A>) -> Result<(), MemberError> {
        let socket = self.socket().map_err(|source| failed(self.address, source))?;
        let gateway = (self.configure)(Gateway::new(mempool.clone()), mempool.group());
        let (stop, stopped) = oneshot::channel();
        let mut serving = gateway.run_until(socket, stopped).boxed();
        // The first poll merges the routes. If they clash, the caller panics, and not the task.
        if (&mut serving).now_or_never().is_none() {
            #[expect(clippy::disallowed_methods, reason = "`stop` joins it, and a drop ends it")]
            let task = aether_task::spawn(serving);
            self.running = Some((stop, task));
        }
        Ok(())
    }

    fn socket(&self) -> io::Result<TcpListener> {
        let socket = self.socket.try_clone()?;
        socket.set_nonblocking(true)?;
        TcpListener::from_std(socket)
    }

    pub(super) async fn stop(&mut self) {
        let Some((stop, task)) = self.running.take() else { return };
        drop(stop);
        if let Err(error) = task.await {
            tracing::warn!(address = %self.address, %error, "the gateway has failed");
        }
    }
}
