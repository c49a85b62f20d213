//! The handle's side of [read barriers](crate::proto::barriers).
//!
//! A barrier trusts no clock, and needs no answer from a faulty validator. It writes nothing,
//! unless it is still open after two seconds and asks for a block.

use super::{handle::Group, task::requests::Request};
use crate::{barriers::proto::Freshness, error::SubmitError, execution::machine::StateMachine};

/// The result of [`Group::barrier`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Barrier {
    /// The height that this member has applied.
    pub height: u64,
    /// Whether the group had anything later before the call.
    pub freshness: Freshness,
}

impl<S: StateMachine> Group<S> {
    /// Waits until this member has applied everything that any member has shown before the call,
    /// for six seconds at most. Once it is [cut off](Freshness::CutOff), calls don't wait.
    ///
    /// **Consistency.** After [`Freshness::Current`], [`query_local`](Self::query_local) and
    /// [`reader`](Self::reader) are linearizable. A follower that can't link to a quorum relies for
    /// that on the honesty of the members that it is linked to.
    ///
    /// **Cost.** One round trip to a quorum, which concurrent calls share; none for an only
    /// validator. It takes a block, like [`query`](Self::query), after two seconds.
    ///
    /// # Errors
    /// The member stopped, or its state differs from that of the validators.
    pub async fn barrier(&self) -> Result<Barrier, SubmitError> {
        match self.member.lone_height.get() {
            Some(height) => Ok(Barrier { height, freshness: Freshness::Current }),
            None => self.member.request(Request::Barrier).await?,
        }
    }
}
