//! The results of execution, to be delivered to local callers.

use std::any::Any;

use tokio::sync::oneshot;

use super::{
    erased::AnyReply,
    machine::{Applied, LocalRows, View},
    subscriber::Delivery,
};
use crate::error::SubmitError;

/// A query callback, run once the state may be read. It gets the state machine too.
pub(crate) type QueryFn = Box<dyn FnOnce(Result<(&dyn Any, &View<'_>), SubmitError>) + Send>;

/// The reply channel of a command.
pub(crate) type Reply = oneshot::Sender<Result<Applied<AnyReply>, SubmitError>>;

/// The receiving end of a [`Reply`].
pub(crate) type Answer = oneshot::Receiver<Result<Applied<AnyReply>, SubmitError>>;

/// A completed local request: a command with its result, the queries that waited for a barrier, a
/// subscriber's event, or the height up to which row changes may be published.
pub(crate) enum Completion {
    Command(Reply, Result<Applied<AnyReply>, SubmitError>),
    Queries(Vec<QueryFn>),
    Event(Delivery),
    Changes(u64),
}

/// A query that may change the local rows. Unless it has failed, it returns how to answer.
pub(crate) type LocalFn =
    Box<dyn FnOnce(Result<LocalAccess<'_, '_, '_>, SubmitError>) -> Option<LocalDone> + Send>;

/// The state machine, the agreed rows and the local rows.
pub(crate) type LocalAccess<'q, 's, 'a> = (&'q dyn Any, &'q View<'a>, &'q mut LocalRows<'s, 'a>);

/// Answers a [`LocalFn`], once its changes are written or have failed.
pub(crate) type LocalDone = Box<dyn FnOnce(Result<(), SubmitError>)>;
