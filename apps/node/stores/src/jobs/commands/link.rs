//! A connection to the node that outlasts the node's restart and a change of the broker's leader.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    time::Duration,
};

use aether_node_api::{
    client::{Client, ClientError},
    problem::Problem,
};
use aether_node_frame::terminal::{Common, Connected, Remote, output};
use tokio::time::{sleep, timeout};

use super::progress::{Progress, now};

const PAUSE: Duration = Duration::from_millis(200);
/// How long a call may take before the command says that it waits.
const SLOW: Duration = Duration::from_secs(10);
/// How long a command's first call is repeated: enough for an election.
const FIRST_TIMEOUT: Duration = Duration::from_secs(4);
/// How long later calls are repeated: enough for a restart.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A command's connection, which is made at the first call, and its progress display.
pub(super) struct Link<'a> {
    pub(super) common: &'a Common,
    pub(super) progress: Progress,
    remote: &'a Remote,
    node: RefCell<Option<Rc<Connected>>>,
    has_answered: Cell<bool>,
}

impl<'a> Link<'a> {
    pub(super) fn new(common: &'a Common, remote: &'a Remote) -> Self {
        let progress = Progress::default();
        Self { common, progress, remote, node: RefCell::default(), has_answered: Cell::default() }
    }

    fn connect(&self) -> anyhow::Result<Rc<Connected>> {
        let node = Rc::new(Connected::new(self.common, self.remote)?);
        self.node.replace(Some(Rc::clone(&node)));
        Ok(node)
    }

    /// Makes a call that may safely be repeated.
    pub(super) async fn call<T>(
        &self,
        call: impl AsyncFn(&Client) -> Result<T, ClientError>,
    ) -> anyhow::Result<T> {
        let known = self.node.borrow().clone();
        let mut node = known.map_or_else(|| self.connect(), Ok)?;
        let limit = if self.has_answered.get() { TIMEOUT } else { FIRST_TIMEOUT };
        // A later call may be a long upload, whose outage begins only when it breaks.
        let mut outage = (!self.has_answered.get()).then(now);
        loop {
            let error = match self.watch(&node.client, Box::pin(call(&node.client))).await {
                Ok(answer) => {
                    self.has_answered.set(true);
                    return Ok(answer);
                }
                Err(error) => sanitized(error),
            };
            let lasted = outage.get_or_insert_with(now).elapsed();
            match self.transient_cause(&error) {
                Some(cause) if lasted < limit => self.progress.stalled(&cause),
                _ => return node.explain(Err(error)),
            }
            sleep(PAUSE).await;
            // After a restart the node may have another port and token.
            node = self.connect().unwrap_or(node);
        }
    }

    /// Awaits an answer, and says so if that takes long.
    async fn watch<T>(&self, node: &Client, mut answer: impl Future<Output = T> + Unpin) -> T {
        if let Ok(answer) = timeout(SLOW, &mut answer).await {
            return answer;
        }
        self.progress.stalled(&format!("waiting for the node at {}, or its broker", node.url()));
        answer.await
    }

    fn transient_cause(&self, error: &ClientError) -> Option<String> {
        match error {
            ClientError::Refused(Problem { status: 503 | 504, detail, .. }) => {
                Some(format!("trying again: {detail}"))
            }
            ClientError::Unreachable { url, .. } | ClientError::Broken { url, .. } => {
                self.has_answered.get().then(|| format!("waiting for the node at {url} to answer"))
            }
            _ => None,
        }
    }
}

/// A refusal may quote other nodes.
fn sanitized(mut error: ClientError) -> ClientError {
    if let ClientError::Refused(problem) = &mut error {
        problem.detail = output::sanitize(&problem.detail);
    }
    error
}

/// Returns the HTTP status with which the node refused a call.
pub(super) fn refusal(error: &anyhow::Error) -> Option<u16> {
    match error.downcast_ref()? {
        ClientError::Refused(problem) => Some(problem.status),
        _ => None,
    }
}
