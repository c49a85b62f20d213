//! The results of execution, to be delivered to local callers.

use tokio::sync::oneshot;

use super::{
    machine::{Applied, StateMachine, View},
    subscriber::Delivery,
};
use crate::error::SubmitError;

/// A query callback, run once the state may be read.
pub(crate) type QueryFn<S> = Box<dyn FnOnce(Result<(&S, &View<'_>), SubmitError>) + Send>;

/// The reply channel of a command.
pub(crate) type Reply<S> =
    oneshot::Sender<Result<Applied<<S as StateMachine>::Reply>, SubmitError>>;

/// The receiving end of a [`Reply`].
pub(crate) type Answer<R> = oneshot::Receiver<Result<Applied<R>, SubmitError>>;

/// A completed local request: a command with its result, the queries that waited for a barrier, a
/// subscriber's event, or the height up to which row changes may be published.
pub(crate) enum Completion<S: StateMachine> {
    Command(Reply<S>, Result<Applied<S::Reply>, SubmitError>),
    Queries(Vec<QueryFn<S>>),
    Event(Delivery<S::Reply>),
    Changes(u64),
}
