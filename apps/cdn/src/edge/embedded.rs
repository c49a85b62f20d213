//! Opening, creating or joining an embedded edge with one call.

use std::{
    fmt,
    future::IntoFuture,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use aether_crdt::{Mode, OpenError, Space, Spaces, Ticket};
use aether_mesh::Node;
use futures::future::BoxFuture;
use tokio::time::timeout;

use super::{Edge, EdgeError};
use crate::cache::{EdgeCache, Options};

/// How long an edge that starts waits for the others to say what it has missed.
pub(crate) const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// An edge that is about to start: see [`Edge::embed`]. Await it.
#[must_use = "the edge starts when this is awaited"]
pub struct Embed {
    node: Node,
    name: String,
    ticket: Option<String>,
    spaces: Option<Spaces>,
    cache: Option<EdgeCache>,
    options: Options,
}

impl fmt::Debug for Embed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A ticket is a secret.
        f.debug_struct("Embed").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Embed {
    /// Joins the site of another edge's [ticket](Edge::ticket), if one is given.
    pub fn ticket(self, ticket: Option<impl Into<String>>) -> Self {
        Self { ticket: ticket.map(Into::into), ..self }
    }

    /// Sets the limits of the edge's cache.
    pub fn options(self, options: Options) -> Self {
        Self { options, ..self }
    }

    /// Uses a cache that exists, such as that of the node's first site. A node's data folder has
    /// room for only one.
    pub fn cache(self, cache: EdgeCache) -> Self {
        Self { cache: Some(cache), ..self }
    }

    /// Uses the node's spaces, which a program must pass if it has opened them itself, or has
    /// several sites.
    pub fn spaces(self, spaces: &Spaces) -> Self {
        Self { spaces: Some(spaces.clone()), ..self }
    }

    async fn space(&self, spaces: &Spaces) -> Result<Space, OpenError> {
        if let Some(ticket) = &self.ticket {
            return spaces.join(ticket).await;
        }
        match spaces.find(&self.name).await {
            Ok(found) => spaces.open_again(found).await,
            Err(OpenError::NotFound { .. }) => spaces.create_as(&self.name, Mode::Open).await,
            Err(error) => Err(error),
        }
    }

    async fn start(self) -> Result<Edge, EdgeError> {
        let spaces = match self.spaces.clone() {
            Some(spaces) => spaces,
            None => Spaces::open(&self.node).await?,
        };
        if let Some(ticket) = &self.ticket {
            check_ticket(&self.node, &spaces, ticket).await?;
        }
        let space = self.space(&spaces).await?;
        let cache = self.cache.map_or_else(|| EdgeCache::on(&self.node, self.options), Ok)?;
        let (edge, guard) = Edge::open(&self.node, &space, cache).await?;
        let catching_up = async {
            if self.ticket.is_some() {
                edge.wait_for(|state| (state.edges.len() > 1).then_some(())).await;
            }
            edge.wait_for_edges(CATCH_UP_TIMEOUT).await;
        };
        // The others may be down.
        let _ = timeout(CATCH_UP_TIMEOUT, catching_up).await;
        Ok(Edge { tasks: Some(Arc::new(Mutex::new(Some(guard)))), ..edge })
    }
}

/// Refuses a site's ticket of another private mesh, from which only the site's space would arrive.
/// A node that has the site starts whoever answers.
pub(crate) async fn check_ticket(
    node: &Node,
    spaces: &Spaces,
    text: &str,
) -> Result<(), EdgeError> {
    // Joining reports a damaged ticket.
    let Ok(ticket) = Ticket::decode(text) else { return Ok(()) };
    if spaces.find(&ticket.genesis().space_id().to_string()).await.is_err() {
        node.check_ticket_seeds(ticket.seeds()).await?;
    }
    Ok(())
}

impl IntoFuture for Embed {
    type Output = Result<Edge, EdgeError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.start())
    }
}

impl Edge {
    /// Starts an edge inside a program. It opens the node's site of this name, creates it if there
    /// is none, or joins the site of a [ticket](Embed::ticket). Responses are kept in the node's
    /// data folder, and an edge that restarts first asks the others what it has missed.
    ///
    /// The edge runs until its last clone and [layer](Self::layer) are dropped, or until
    /// [`shutdown`](Self::shutdown).
    ///
    /// ```no_run
    /// # async fn example(node: aether_mesh::Node, routes: axum::Router)
    /// # -> Result<(), aether_cdn::EdgeError> {
    /// let ticket = std::env::args().nth(1);
    /// let edge = aether_cdn::Edge::embed(&node, "shop").ticket(ticket).await?;
    /// println!("another server joins with {}", edge.ticket().await?);
    /// let routes = routes.layer(edge.layer());
    /// # Ok(())
    /// # }
    /// ```
    pub fn embed(node: &Node, name: &str) -> Embed {
        let (node, name) = (node.clone(), name.to_owned());
        Embed { node, name, ticket: None, spaces: None, cache: None, options: Options::default() }
    }

    /// Returns a ticket that lets another node become an edge with the same rights as this one. It
    /// names other edges too, so it still works when this one is gone.
    ///
    /// # Errors
    /// Fails if the node has stopped.
    pub async fn ticket(&self) -> Result<String, EdgeError> {
        Ok(self.own_ticket().await?)
    }

    pub(crate) async fn own_ticket(&self) -> Result<String, OpenError> {
        if let Some(ticket) = self.partner_ticket() {
            return Ok(ticket.to_string());
        }
        let ticket = self.space().ticket().await?;
        Ok(ticket.with_seeds(self.seeds_of_others().await).to_string())
    }

    /// Stops an [embedded](Self::embed) edge as [`EdgeGuard::stop`](super::EdgeGuard::stop) does.
    /// An edge that has a guard is stopped by that instead.
    pub async fn shutdown(&self) {
        let tasks = self.tasks.as_ref();
        let guard =
            tasks.and_then(|tasks| tasks.lock().unwrap_or_else(PoisonError::into_inner).take());
        if let Some(guard) = guard {
            guard.stop().await;
        }
    }
}
