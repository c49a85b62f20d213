//! Keeps ordinary handles away from the streams and queues whose names start with `$AETHER`.
//!
//! The state machine knows nothing of this, so members of different releases stay in step.

use std::{collections::BTreeMap, ops::Range};

use aether_consensus::{KeyValues, ReadRows, SubmitError, raft::RaftGroup};

use crate::{
    error::Error,
    machine::{
        Machine,
        op::{Op, StreamOp, TaskOp},
        rows::{Row as _, Rows, decode},
        tasks::TaskRow,
    },
    model::queue::WorkerStatus,
};

const PREFIX: &str = "$AETHER";

/// The names that a handle may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Names {
    Ordinary,
    All,
}

fn check_name(name: &String) -> Result<(), Error> {
    if !name.starts_with(PREFIX) {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "invalid name {name:?}: names that start with {PREFIX} are reserved for jobs and \
         pipelines, choose another"
    )))
}

impl Names {
    /// Checks the names in an operation. If it refers to a task by id, returns the id, which must
    /// then pass [`hidden_tasks`].
    pub(super) fn check(self, op: &Op) -> Result<Option<u64>, Error> {
        match op {
            _ if self == Self::All => {}
            Op::Tick(_) | Op::SetQuota(_) | Op::Plan { .. } | Op::Leap => {}
            Op::Stream(name, StreamOp::Put(config, _)) => {
                [name].into_iter().chain(&config.subjects).try_for_each(check_name)?;
            }
            Op::Stream(name, _) => check_name(name)?,
            Op::Task(op) => match op {
                TaskOp::Report(id, ..) | TaskOp::Act(id, ..) => return Ok(Some(*id)),
                TaskOp::Push(spec) => check_name(&spec.queue)?,
                TaskOp::Lease(demand) => demand.queues.iter().try_for_each(check_name)?,
                TaskOp::Beat { queues, .. } => queues.iter().try_for_each(check_name)?,
                TaskOp::Configure(queue, _) | TaskOp::Pause(queue, _) => check_name(queue)?,
                TaskOp::Schedule(_, Some(schedule)) => check_name(&schedule.task.queue)?,
                TaskOp::Schedule(_, None) | TaskOp::Signal(..) => {}
            },
        }
        Ok(None)
    }

    /// Calls `ask` with the rows that the handle may see.
    pub(super) fn show<T>(self, rows: &impl Rows, ask: impl FnOnce(&dyn Rows) -> T) -> T {
        match self {
            Self::Ordinary => ask(&Visible(rows)),
            Self::All => ask(rows),
        }
    }
}

/// Returns those of some tasks that an ordinary handle can't see.
pub(super) async fn hidden_tasks(
    group: &RaftGroup<Machine>,
    mut ids: Vec<u64>,
) -> Result<Vec<u64>, SubmitError> {
    let is_hidden = |rows: &dyn Rows, id: &u64| rows.get(&TaskRow::key(id)).is_none();
    if !ids.is_empty()
        && let Ok(local) = group.local_snapshot()
    {
        local.read(|view| ids.retain(|id| is_hidden(&Visible(view), id)))?;
    }
    // A task never changes its queue, so only one that seems to be missing needs the leader.
    if !ids.is_empty() {
        group.snapshot().await?.read(|view| ids.retain(|id| is_hidden(&Visible(view), id)))?;
    }
    Ok(ids)
}

/// Whether a row is a reserved stream, subject or queue, or a task or worker of such a queue. Their
/// other rows are found only through these.
fn is_reserved(key: &[u8], value: &[u8]) -> bool {
    match key {
        [b's' | b'j' | b'q', name @ ..] => name.starts_with(PREFIX.as_bytes()),
        // The search saves decoding most tasks twice.
        [b't', ..] if value.contains(&b'$') => {
            decode::<TaskRow>(value).task.spec.queue.starts_with(PREFIX)
        }
        [b'w', ..] => {
            decode::<WorkerStatus>(value).queues.iter().any(|queue| queue.starts_with(PREFIX))
        }
        _ => false,
    }
}

struct Visible<'a, R>(&'a R);

impl<R: ReadRows> ReadRows for Visible<'_, R> {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.0.get(key).filter(|value| !is_reserved(key, value))
    }

    fn range(&self, range: Range<&[u8]>) -> KeyValues<'_> {
        Box::new(self.0.range(range).filter(|(key, value)| !is_reserved(key, value)))
    }

    fn scan(&self, prefix: &[u8]) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let mut rows = self.0.scan(prefix);
        rows.retain(|key, value| !is_reserved(key, value));
        rows
    }
}
