//! Packets between nodes: space offers, replication messages, requests and responses.

use aether_core::wire::{Reader, Writer};
use aether_crdt::proto::partitions::{MapRequest, MapResponse};

use super::space_index::SpaceIndex;
use crate::feeds::host;

#[derive(Clone, Debug)]
pub(super) enum Packet {
    /// The sender has a space and starts a session in it.
    Offer(SpaceIndex),
    /// The sender withdraws its offer.
    Withdraw(SpaceIndex),
    Space(SpaceIndex, host::Packet),
    Ask(u64, MapRequest),
    Said(u64, MapResponse),
}

impl Packet {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        match self {
            Self::Offer(place) => writer.u8(0).u16(place.0),
            Self::Withdraw(place) => writer.u8(1).u16(place.0),
            Self::Space(place, packet) => writer.u8(2).u16(place.0).slice(&packet.encode()),
            Self::Ask(id, ask) => writer.u8(3).u64(*id).slice(&ask.encode()),
            Self::Said(id, response) => writer.u8(4).u64(*id).slice(&response.encode()),
        };
        writer.finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let kind = reader.u8().ok()?;
        if kind < 3 {
            let place = SpaceIndex(reader.u16().ok()?);
            return Some(match kind {
                0 => Self::Offer(place),
                1 => Self::Withdraw(place),
                _ => Self::Space(place, host::Packet::decode(reader.rest())?),
            });
        }
        let id = reader.u64().ok()?;
        Some(match kind {
            3 => Self::Ask(id, MapRequest::decode(reader.rest()).ok()?),
            _ => Self::Said(id, MapResponse::decode(reader.rest()).ok()?),
        })
    }

    pub(super) fn describe(&self) -> String {
        match self {
            Self::Offer(place) => format!("offer {place:?}"),
            Self::Withdraw(place) => format!("withdraw {place:?}"),
            Self::Space(place, packet) => format!("{place:?} {}", packet.encode().len()),
            Self::Ask(id, ask) => format!("{id} {ask:?}"),
            Self::Said(id, response) => format!("{id} {response:?}"),
        }
    }
}
