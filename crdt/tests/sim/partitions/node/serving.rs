//! How a simulated node serves reads, writes and comparisons.

use std::collections::{BTreeSet, VecDeque};

use aether_core::{Hash, PublicKey, Time};
use aether_crdt::proto::{
    id::EntryId,
    map::{Action, Edit, Element},
    partitions::{
        Context, Declined, Level, MapRequest, MapResponse, Placement, Role,
        message::{named, read_all_rows, write_context, write_elements},
        placement::items,
    },
    replica::Replica,
    sync::Row,
};
use minicbor::bytes::{ByteArray, ByteVec};

use super::{Node, Output, Requester, Waiting};
use crate::{
    feeds::host::{self, Rows},
    partitions::{
        Event,
        operation::{Coordinated, ReplyTo},
        packet::Packet,
        space_index::SpaceIndex,
    },
};

impl Node {
    /// Handles a request. Returns `None` if the response is deferred.
    pub(in crate::partitions) fn on_request(
        &mut self,
        now: Time,
        from: Requester,
        request: MapRequest,
        to: ReplyTo,
    ) -> Option<MapResponse> {
        match request {
            MapRequest::Write { partition, key, value, level } => {
                let role = self.rebalancer.role(partition);
                if role != (Role::Owner { is_whole: true }) {
                    return Some(Declined::NotOwner.into());
                }
                let level = Level::from_byte(level)?;
                let write =
                    Coordinated { partition, level, entry: None, held: BTreeSet::new(), to };
                let write = Waiting::Coordinate(write);
                self.edit(now, partition, key.into(), value.map(Into::into), write);
                None
            }
            MapRequest::Get { partition, key } => Some(self.get(partition, &key)),
            MapRequest::Compare { partition, view, rows } => {
                let rows = read_all_rows(&rows).expect("honest rows are in order");
                Some(self.compare(now, from, partition, Hash::from_bytes(view.into()), &rows))
            }
            MapRequest::Hasten { partition, peer } => {
                self.host(now, SpaceIndex::of(partition), host::Input::Compare(named(&peer)));
                Some(MapResponse::Hastened {})
            }
            MapRequest::Scan { .. } => Some(Declined::Failed.into()),
        }
    }

    /// Writes to the local replica of a space.
    pub(in crate::partitions) fn edit(
        &mut self,
        now: Time,
        partition: u16,
        key: Vec<u8>,
        value: Option<Vec<u8>>,
        write: Waiting,
    ) {
        let place = SpaceIndex::of(partition);
        self.writing.entry(place).or_default().push_back(write);
        let action = value.map_or(Action::Remove, Action::Put);
        let edit = Edit::new(items(), key, action).expect("within the limits");
        self.host(now, place, host::Input::Edit(vec![edit]));
    }

    pub(super) fn written(&mut self, place: SpaceIndex, entry: Option<EntryId>) {
        match self.writing.get_mut(&place).and_then(VecDeque::pop_front) {
            Some(Waiting::Coordinate(write)) => {
                self.coordinated.push(Coordinated { entry, ..write });
            }
            Some(Waiting::Hint(key)) => {
                self.push(Output::Sometimes("hint taken"));
                self.push(Output::Observed(Event::Put(key, Level::One)));
            }
            Some(Waiting::Nothing) | None => {}
        }
    }

    /// Acknowledges the writes that enough owners now hold.
    pub(super) fn ack_writes(&mut self, now: Time) {
        let Some(placement) = self.rebalancer.placement().cloned() else { return };
        let mut waiting = Vec::new();
        for mut write in std::mem::take(&mut self.coordinated) {
            let (partition, entry) = (write.partition, write.entry.expect("a put is an entry"));
            let owners = placement.owners(partition);
            if let Some(host) = self.hosts.get(&SpaceIndex::of(partition)) {
                let holds = |owner: &&PublicKey| host.replica.is_held_by(owner, &entry);
                write.held.extend(owners.iter().filter(holds).copied());
                write.held.insert(self.me);
            }
            let held = owners.iter().filter(|owner| write.held.contains(*owner)).count();
            if held < placement.need(partition, write.level) {
                waiting.push(write);
                continue;
            }
            if held > 1 {
                self.outputs.push_back(Output::Sometimes("write held by a quorum"));
            }
            self.outputs.push_back(Output::Observed(Event::Held(partition, entry, held)));
            let response = MapResponse::Written { held: u16::try_from(held).expect("few") };
            match write.to {
                ReplyTo::Peer(peer, id) => self.send(peer, Packet::Said(id, response)),
                ReplyTo::Own(id) => self.on_operation_response(now, id, self.me, Some(response)),
            }
        }
        self.coordinated.extend(waiting);
    }

    /// Reads a key from the synced state of a partition. Returns the causal context and the values.
    fn synced(&mut self, partition: u16, key: &[u8]) -> Option<(Context, Vec<Element>)> {
        let host = self.hosts.get_mut(&SpaceIndex::of(partition))?;
        let rows: Rows = host.replica.base_mut().clone();
        let context = host.replica.held().collect();
        let Ok(elements) =
            aether_crdt::proto::map::get(&items(), key, &rows, host.replica.store().catalog());
        Some((context, elements))
    }

    fn get(&mut self, partition: u16, key: &[u8]) -> MapResponse {
        let owns = match self.rebalancer.role(partition) {
            Role::Owner { is_whole: true } => true,
            Role::Former { was_whole: true } => false,
            _ => return Declined::NotWhole.into(),
        };
        let Some(view) = self.placement().map(Placement::view) else {
            return Declined::Failed.into();
        };
        let Some((context, elements)) = self.synced(partition, key) else {
            return Declined::Failed.into();
        };
        MapResponse::Answer {
            view: ByteArray::from(*view.as_bytes()),
            owns,
            context: ByteVec::from(write_context(&context)),
            elements: ByteVec::from(write_elements(&elements)),
        }
    }

    fn compare(
        &mut self,
        now: Time,
        from: Requester,
        partition: u16,
        view: Hash,
        rows: &[Row],
    ) -> MapResponse {
        let owns = matches!(self.rebalancer.role(partition), Role::Owner { .. });
        let same_view = self.placement().is_some_and(|placement| placement.view() == view);
        let place = SpaceIndex::of(partition);
        let Some(host) = self.hosts.get_mut(&place) else {
            let (has_copy, covers_yours, covers_mine) = (false, false, false);
            return MapResponse::Compared { same_view, owns, has_copy, covers_yours, covers_mine };
        };
        let Ok(covers_yours) = host.replica.covers(rows);
        let covers_mine = is_covered(&host.replica, rows);
        if !covers_yours {
            self.host(now, place, host::Input::Compare(from.0));
        }
        MapResponse::Compared { same_view, owns, has_copy: true, covers_yours, covers_mine }
    }
}

/// Whether `rows` describe everything that a replica holds.
fn is_covered(replica: &Replica<Rows>, rows: &[Row]) -> bool {
    let theirs = |row: &Row| rows.iter().find(|theirs| theirs.feed() == row.feed());
    replica
        .rows()
        .values()
        .all(|ours| theirs(ours).is_some_and(|theirs| theirs == ours || theirs.top() > ours.top()))
}
