//! A worker's connection to its node, which may restart at another address or with a new token.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
};

use aether_node_api::client::{Client, ClientError};
use aether_node_frame::terminal::{Common, Connected, NoNode, Remote, output};

use crate::queues::commands;

pub(super) struct Link<'a> {
    common: &'a Common,
    remote: &'a Remote,
    /// The connection to the node. `None` before the first connection, and after the node was
    /// unreachable.
    node: RefCell<Option<Rc<Connected>>>,
    is_down: Cell<bool>,
}

fn status(error: &anyhow::Error) -> Option<u16> {
    commands::status(error.downcast_ref()?)
}

pub(super) fn is_missing(error: &anyhow::Error) -> bool {
    status(error) == Some(404)
}

/// Whether the node has refused a request, and would refuse it again.
pub(super) fn is_refusal(error: &anyhow::Error) -> bool {
    status(error).is_some_and(|status| status < 500)
}

/// Whether the node or its broker is down, as opposed to a wrong flag, setting or certificate.
pub(super) fn is_outage(error: &anyhow::Error) -> bool {
    match error.downcast_ref() {
        Some(ClientError::Refused(problem)) => problem.status >= 500,
        Some(ClientError::Broken { .. }) => true,
        _ => error.is::<NoNode>(),
    }
}

impl<'a> Link<'a> {
    pub(super) const fn new(common: &'a Common, remote: &'a Remote) -> Self {
        Self { common, remote, node: RefCell::new(None), is_down: Cell::new(false) }
    }

    /// Makes a request. If the token is rejected, retries once with the node's current token.
    pub(super) async fn call<T>(
        &self,
        request: impl AsyncFn(&Client) -> Result<T, ClientError>,
    ) -> anyhow::Result<T> {
        match self.call_once(&request).await {
            Err(error) if status(&error) == Some(401) => self.call_once(&request).await,
            result => result,
        }
    }

    async fn call_once<T>(
        &self,
        request: &impl AsyncFn(&Client) -> Result<T, ClientError>,
    ) -> anyhow::Result<T> {
        let node = self.node()?;
        let result = node.explain(request(&node.client).await);
        match &result {
            Ok(_) if self.is_down.replace(false) => output::note("the broker is available"),
            Err(error) if matches!(status(error), None | Some(401)) => drop(self.node.take()),
            _ => {}
        }
        result
    }

    fn node(&self) -> anyhow::Result<Rc<Connected>> {
        let node = match self.node.take() {
            Some(node) => node,
            None => Rc::new(Connected::new(self.common, self.remote)?),
        };
        self.node.replace(Some(Rc::clone(&node)));
        Ok(node)
    }

    /// Logs that the worker is waiting for the broker, once per outage.
    pub(super) fn note_outage(&self, error: &anyhow::Error) {
        if !self.is_down.replace(true) {
            output::note(&format!("waiting for the broker: {error}"));
        }
    }
}
