//! What a worker is told about an attempt.

use minicbor::{Decode, Encode};

use super::{
    entry::AttemptId,
    state::{Reads, State},
};
use crate::{
    ids::{Blob, NodeId},
    status::Phase,
};

/// The maximum number of holders named for a blob. A search finds any others.
const MAX_HOLDERS: usize = 4;

#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Order {
    #[n(0)] pub(crate) work: Work,
    /// The holders of each of the job's files, in the order of their names.
    #[n(1)] pub(crate) file_holders: Vec<Vec<NodeId>>,
}

#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) enum Work {
    #[n(0)] Copy(#[n(0)] Source),
    #[n(1)] Split,
    #[n(2)] MapStaged(#[n(0)] Source),
    #[n(3)] MapShared { #[n(0)] list: Blob, #[n(1)] index: u32 },
    #[n(4)] Reduce { #[n(0)] partition: u32, #[n(1)] maps: Vec<Source> },
    #[n(5)] Commit(#[n(0)] Vec<Source>),
}

/// A blob, and the nodes to ask for it.
#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Source {
    #[n(0)] pub(crate) blob: Blob,
    #[n(1)] pub(crate) holders: Vec<NodeId>,
}

impl State {
    /// Returns the attempts that workers should have.
    pub(crate) fn attempts(&self) -> impl Iterator<Item = (AttemptId, NodeId)> {
        self.attempts.iter().map(|(id, attempt)| (*id, attempt.node))
    }

    /// Describes one of the [attempts](Self::attempts).
    pub(crate) fn order(&self, attempt: AttemptId) -> Order {
        let id = self.attempts[&attempt].task;
        let holders = |blob: &Blob| self.live_holders(blob).take(MAX_HOLDERS).collect();
        let source = |blob| Source { blob, holders: holders(&blob) };
        let outputs = |phase| self.outputs(phase).into_iter().map(source).collect();
        let work = match (id.phase, self.tasks[&id].reads) {
            (Phase::Copy, Reads::Staged(blob)) => Work::Copy(source(blob)),
            (_, Reads::Staged(blob)) => Work::MapStaged(source(blob)),
            (_, Reads::Folder(_)) => Work::Split,
            (_, Reads::Split { list, index, .. }) => Work::MapShared { list, index },
            (Phase::Commit, Reads::Outputs) => Work::Commit(outputs(self.last_phase())),
            (_, Reads::Outputs) => Work::Reduce { partition: id.index, maps: outputs(Phase::Map) },
        };
        Order { work, file_holders: self.job().files.values().map(holders).collect() }
    }
}
