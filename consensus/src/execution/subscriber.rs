//! The bounded queue of applied commands for one subscriber.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::{
    erased::{AnyReply, clone_as},
    machine::Applied,
};

/// The bytes charged per queued command for its reply and position.
const OVERHEAD: usize = 256;

/// A gap in a [subscription](crate::Group::commands): the subscriber was too slow, or the member
/// caught up from a snapshot. The subscription continues with later commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the subscription missed commands: query the state to catch up")]
#[non_exhaustive]
pub struct Lagged;

/// An encoded command, its result and the permit for its queue space; or a gap.
pub(crate) type CommandEvent = Result<(Vec<u8>, Applied<AnyReply>, OwnedSemaphorePermit), Lagged>;

/// An event with its place in the queue reserved, to be sent once the vote log is synced.
pub(crate) type Delivery = Box<(mpsc::OwnedPermit<CommandEvent>, CommandEvent)>;

pub(crate) struct Subscriber {
    events: mpsc::Sender<CommandEvent>,
    capacity: Arc<Semaphore>,
    /// The reply's `clone` function, captured on subscribing, since only subscriptions require
    /// replies to be `Clone`.
    clone: fn(&Applied<AnyReply>) -> Applied<AnyReply>,
    /// Whether the latest event was a gap.
    is_lagging: bool,
}

impl Subscriber {
    /// Creates a subscriber to a state machine whose replies are `R`s.
    pub(crate) fn new<R: Clone + Send + 'static>(
        max_bytes: usize,
    ) -> (Self, mpsc::Receiver<CommandEvent>) {
        // Two gaps are never adjacent, so at this capacity the channel always has a slot for the
        // next event.
        let (events, receiver) = mpsc::channel(2 * (max_bytes / OVERHEAD) + 1);
        let capacity = Arc::new(Semaphore::new(max_bytes));
        (Self { events, capacity, clone: clone_as::<R>, is_lagging: false }, receiver)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.events.is_closed()
    }

    /// Returns the delivery of a command, or of a gap if the queue is full.
    pub(crate) fn on_applied(
        &mut self,
        command: &[u8],
        applied: &Applied<AnyReply>,
    ) -> Option<Delivery> {
        let len = u32::try_from(command.len() + OVERHEAD).expect("a command is under 4 GiB");
        match self.capacity.clone().try_acquire_many_owned(len) {
            Ok(permit) => self.reserve(Ok((command.to_vec(), (self.clone)(applied), permit))),
            Err(_) => self.on_gap(),
        }
    }

    /// Returns the delivery of a gap, unless the last queued event is already an unread gap.
    pub(crate) fn on_gap(&mut self) -> Option<Delivery> {
        let is_unread = self.events.capacity() < self.events.max_capacity();
        if self.is_lagging && is_unread { None } else { self.reserve(Err(Lagged)) }
    }

    fn reserve(&mut self, event: CommandEvent) -> Option<Delivery> {
        self.is_lagging = event.is_err();
        Some(Box::new((self.events.clone().try_reserve_owned().ok()?, event)))
    }
}

#[cfg(test)]
mod tests {
    use aether_core::Hash;

    use super::*;
    use crate::execution::erased::downcast;

    #[test]
    fn a_slow_subscriber_gets_one_gap_and_continues() {
        let (mut subscriber, mut events) = Subscriber::new::<u8>(2 * OVERHEAD);
        let mut apply = |reply: u8| {
            let block = Hash::from_bytes([0; 32]);
            let reply: AnyReply = Box::new(reply);
            let applied = Applied { height: 1, block, index: 0, place: 0, reply };
            if let Some(delivery) = subscriber.on_applied(&[], &applied) {
                delivery.0.send(delivery.1);
            }
        };
        let mut next =
            || events.try_recv().ok().map(|event| event.map(|it| downcast::<u8>(it.1).reply));
        (1..=9).for_each(&mut apply);
        assert_eq!([next(), next(), next()], [Ok(1), Ok(2), Err(Lagged)].map(Some));
        apply(10);
        assert_eq!([next(), next()], [Some(Ok(10)), None]);
    }
}
