//! User operations: puts and reads, which collect responses in the same way as the real handles.

use std::{collections::BTreeSet, time::Duration};

use aether_core::{Hash, Protocol as _, PublicKey, Time};
use aether_crdt::proto::{
    id::EntryId,
    partitions::{
        Answer, Gather, Level, MapRequest, MapResponse, Placement,
        gather::{Config, Input, Output},
        join,
    },
};
use minicbor::bytes::{ByteArray, ByteVec};

use super::{
    Event,
    node::{self, Node, Requester, Waiting},
    space_index::SpaceIndex,
};

const DEADLINE: Duration = Duration::from_secs(10);

/// The recipient of a write's acknowledgement.
#[derive(Clone, Copy, Debug)]
pub(super) enum ReplyTo {
    Peer(PublicKey, u64),
    Own(u64),
}

/// A write that this node coordinates.
#[derive(Clone, Debug)]
pub(super) struct Coordinated {
    pub(super) partition: u16,
    pub(super) level: Level,
    pub(super) entry: Option<EntryId>,
    /// The nodes that have acknowledged the write.
    pub(super) held: BTreeSet<PublicKey>,
    pub(super) to: ReplyTo,
}

#[derive(Debug)]
pub(super) struct Operation {
    key: u32,
    level: Level,
    partition: u16,
    ask: MapRequest,
    view: Hash,
    deadline: Time,
    what: OperationKind,
}

#[derive(Debug)]
enum OperationKind {
    Put(Gather<()>),
    /// A hinted write that waits for the local replica of its partition to open.
    Hint,
    Get(Gather<Answer>),
}

impl Operation {
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        match &self.what {
            OperationKind::Put(gather) => gather.poll_timeout(),
            OperationKind::Hint => None,
            OperationKind::Get(gather) => gather.poll_timeout(),
        }
    }
}

fn bytes(key: u32) -> Vec<u8> {
    key.to_be_bytes().to_vec()
}

impl Node {
    pub(super) fn put(&mut self, now: Time, key: u32, level: Level) {
        let Some((placement, partition, owners)) = self.owners(key) else { return };
        let deadline = now + DEADLINE;
        let config = Config {
            need: 1,
            patience: DEADLINE / 3,
            pause: Duration::from_millis(200),
            rounds: (level == Level::One).then_some(1),
            deadline,
        };
        let ask = MapRequest::Write {
            partition,
            key: ByteVec::from(bytes(key)),
            value: Some(ByteVec::from(bytes(key))),
            level: level.to_byte(),
        };
        let (view, what) = (placement.view(), OperationKind::Put(Gather::new(config, owners)));
        self.begin_operation(now, Operation { key, level, partition, ask, view, deadline, what });
    }

    pub(super) fn read(&mut self, now: Time, key: u32, level: Level) {
        let Some((placement, partition, owners)) = self.owners(key) else { return };
        let deadline = now + DEADLINE;
        let config = Config {
            need: placement.need(partition, level),
            patience: Duration::from_millis(500),
            pause: Duration::from_millis(200),
            rounds: None,
            deadline,
        };
        let ask = MapRequest::Get { partition, key: ByteVec::from(bytes(key)) };
        let (view, what) = (placement.view(), OperationKind::Get(Gather::new(config, owners)));
        let operation = Operation { key, level, partition, ask, view, deadline, what };
        self.begin_operation(now, operation);
    }

    fn owners(&self, key: u32) -> Option<(Placement, u16, Vec<PublicKey>)> {
        let placement = self.rebalancer.placement()?.clone();
        let partition = placement.partition_of(&bytes(key));
        let mut owners = placement.owners(partition).to_vec();
        owners.sort_by_key(|owner| *owner != self.me);
        Some((placement, partition, owners))
    }

    fn begin_operation(&mut self, now: Time, operation: Operation) {
        let id = self.new_operation(operation);
        self.turn(now, id, None);
    }

    /// Handles a node's response or refusal.
    pub(super) fn on_operation_response(
        &mut self,
        now: Time,
        id: u64,
        from: PublicKey,
        response: Option<MapResponse>,
    ) {
        self.turn(now, id, Some((from, response)));
    }

    pub(super) fn tick_operations(&mut self, now: Time) {
        let due = self
            .operations
            .iter()
            .filter(|(_, operation)| operation.poll_timeout().is_some_and(|at| at <= now));
        for id in due.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.turn(now, id, None);
        }
    }

    fn turn(&mut self, now: Time, id: u64, mut received: Option<(PublicKey, Option<MapResponse>)>) {
        loop {
            let Some(mut operation) = self.operations.remove(&id) else { return };
            let ask = match &mut operation.what {
                OperationKind::Hint => None,
                OperationKind::Put(gather) => {
                    let input =
                        received.take().map_or(Input::Timeout, |(from, response)| match response {
                            Some(MapResponse::Written { .. }) => Input::Said(from, ()),
                            _ => Input::Declined(from),
                        });
                    gather.handle(now, input);
                    match gather.poll_output() {
                        Some(Output::Ask(peer)) => Some(peer),
                        Some(Output::Done(_)) => {
                            return self.observe(Event::Put(operation.key, operation.level));
                        }
                        Some(Output::Short(_)) if operation.level == Level::One => {
                            operation.what = OperationKind::Hint;
                            let place = SpaceIndex::of(operation.partition);
                            self.operations.insert(id, operation);
                            return self.hint(now, place);
                        }
                        Some(Output::Short(_)) => return,
                        None => None,
                    }
                }
                OperationKind::Get(gather) => {
                    let view = operation.view;
                    let input = received.take().map_or(Input::Timeout, |(from, response)| {
                        match response.as_ref().and_then(MapResponse::answer) {
                            Some((theirs, true, answer)) if theirs == view => {
                                Input::Said(from, answer)
                            }
                            _ => Input::Declined(from),
                        }
                    });
                    gather.handle(now, input);
                    match gather.poll_output() {
                        Some(Output::Ask(peer)) => Some(peer),
                        Some(Output::Done(answers)) => {
                            return self.got(now, id, &operation, &answers);
                        }
                        Some(Output::Short(_)) => {
                            return self.sometimes("read at quorum refused");
                        }
                        None => None,
                    }
                }
            };
            let (question, until) = (operation.ask.clone(), operation.deadline);
            self.operations.insert(id, operation);
            let Some(peer) = ask else { return };
            if peer != self.me {
                self.ask(until, peer, question, id);
                // More requests may be due.
                continue;
            }
            if let Some(response) =
                self.on_request(now, Requester(self.me), question, ReplyTo::Own(id))
            {
                received = Some((self.me, Some(response)));
            }
        }
    }

    fn got(&mut self, now: Time, id: u64, operation: &Operation, answers: &[(PublicKey, Answer)]) {
        let joined =
            join(answers.iter().map(|(_, answer)| (&answer.context, &answer.elements[..])));
        for place in &joined.stale {
            self.sometimes("read repaired");
            for (with, _) in answers.iter().filter(|(with, _)| *with != answers[*place].0) {
                let peer = ByteArray::from(*with.as_bytes());
                let ask = MapRequest::Hasten { partition: operation.partition, peer };
                if answers[*place].0 == self.me {
                    self.on_request(now, Requester(self.me), ask, ReplyTo::Own(0));
                } else {
                    // The response is ignored.
                    self.ask(now, answers[*place].0, ask, 0);
                }
            }
        }
        self.observe(Event::ReadFinished(id, operation.key, !joined.elements.is_empty()));
    }

    /// Stores a write as a hint for unreachable owners.
    fn hint(&mut self, now: Time, place: SpaceIndex) {
        let partition = place.partition().expect("keys are of partitions");
        match self.hosts.contains_key(&place) {
            true => self.take_hints(now, partition),
            false => self.open(place),
        }
    }

    /// Writes the hints that were waiting for the partition's local replica to open.
    pub(super) fn take_hints(&mut self, now: Time, partition: u16) {
        let waits = |operation: &Operation| {
            operation.partition == partition && matches!(operation.what, OperationKind::Hint)
        };
        let ids = self.operations.iter().filter(|(_, operation)| waits(operation));
        for id in ids.map(|(id, _)| *id).collect::<Vec<_>>() {
            let Some(operation) = self.operations.remove(&id) else { continue };
            // A frozen replica accepts no writes, so the user's write fails.
            if self.is_frozen(SpaceIndex::of(partition)) {
                continue;
            }
            let (key, value) = (bytes(operation.key), Some(bytes(operation.key)));
            self.edit(now, partition, key, value, Waiting::Hint(operation.key));
        }
    }
}

/// Helpers for operations.
impl Node {
    fn observe(&mut self, event: Event) {
        self.push(node::Output::Observed(event));
    }

    fn sometimes(&mut self, name: &'static str) {
        self.push(node::Output::Sometimes(name));
    }

    fn open(&mut self, place: SpaceIndex) {
        self.push(node::Output::Open(place));
    }

    fn new_operation(&mut self, operation: Operation) -> u64 {
        let (id, key) = (self.number(), operation.key);
        if matches!(operation.what, OperationKind::Get(_)) {
            self.observe(Event::ReadStarted(id, key));
        }
        self.operations.insert(id, operation);
        id
    }
}
