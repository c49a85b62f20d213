//! What simulated members send each other.

use aether_consensus::proto::{comparison::Report, message::Message};
use aether_light::{GroupId, Header};

/// A message between two nodes.
#[derive(Clone, Debug)]
pub(crate) enum Packet {
    Simplex(Message),
    Commands(Vec<u64>),
    AskReport,
    Report(Report),
    /// A final block that differs from the one in a report.
    Signed(Header),
}

impl Packet {
    pub(crate) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Simplex(message) => [&[0], &message.encode()[..]].concat(),
            Self::AskReport => vec![2],
            Self::Report(report) => [&[3], &report.encode()[..]].concat(),
            Self::Signed(header) => [&[4], &header.encode()[..]].concat(),
            Self::Commands(commands) => {
                let bytes = commands.iter().flat_map(|command| command.to_be_bytes());
                [1].into_iter().chain(bytes).collect()
            }
        }
    }

    pub(crate) fn decode(group: &GroupId, bytes: &[u8]) -> Option<Self> {
        match bytes.split_first()? {
            (0, message) => Some(Self::Simplex(Message::decode(group, message).ok()?)),
            (1, commands) => Some(Self::Commands(
                commands.as_chunks().0.iter().map(|bytes| u64::from_be_bytes(*bytes)).collect(),
            )),
            (2, _) => Some(Self::AskReport),
            (3, report) => Report::decode(report).ok().map(Self::Report),
            (4, header) => Header::decode(header).ok().map(Self::Signed),
            _ => None,
        }
    }
}
