//! The row of a finalized block.
//!
//! | version | value |
//! |---|---|
//! | 1 | view (8), [root](StateRoot), length of the certificate or 0 (2), certificate, block |
//! | 2 | 255, segment (8), offset (8), length (4), then as in version 1, without the payload |
//!
//! Version 2 refers to the block's [record](Record) in a [segment](super::log_file) of the vote
//! log. Both versions are in use. They can't be confused, since no view number is large enough for
//! its first byte to be 255.

use std::sync::Arc;

use aether_core::wire::{Reader, Writer};
use aether_light::{Certificate, GroupId, Header, StateRoot};
use aether_store::{Position, Segments, Slice};

use super::chain::StoredBlock;
use crate::{
    error::OpenError,
    simplex::proto::{block::Block, record::Record},
};

const VERSION_2: u8 = 0xff;

/// A finalized block without its payload.
#[derive(Clone, Debug)]
pub(crate) struct FinalHeader {
    pub(crate) view: u64,
    pub(crate) finalization: Option<Certificate>,
    pub(crate) header: Header,
}

impl From<&StoredBlock> for FinalHeader {
    fn from(StoredBlock { view, finalization, block }: &StoredBlock) -> Self {
        Self { view: *view, finalization: finalization.clone(), header: *block.header() }
    }
}

/// A finalized block and the state root after it. Its payload is read only on demand.
pub(crate) struct BlockRow {
    pub(crate) head: FinalHeader,
    pub(crate) root: StateRoot,
    body: Body,
}

enum Body {
    InMemory(Arc<Block>),
    /// The row's value, and the block's offset in it.
    Inline(Slice, usize),
    Logged(Position),
}

impl BlockRow {
    pub(crate) fn new(stored: &StoredBlock, root: StateRoot) -> Self {
        Self { head: stored.into(), root, body: Body::InMemory(Arc::clone(&stored.block)) }
    }

    pub(crate) fn encode(stored: &StoredBlock, root: &StateRoot, at: Option<Position>) -> Vec<u8> {
        let mut writer = Writer::default();
        if let Some(Position { segment, offset, len }) = at {
            writer.u8(VERSION_2).u64(segment).u64(offset).u32(len);
        }
        root.write(writer.u64(stored.view));
        writer.bytes16(&stored.finalization.as_ref().map(Certificate::encode).unwrap_or_default());
        match at {
            Some(_) => stored.block.header().write(&mut writer),
            None => stored.block.write(&mut writer),
        }
        writer.finish()
    }

    pub(crate) fn decode(value: Slice) -> Result<Self, OpenError> {
        Self::read(value).ok_or(OpenError::Row { row: "block" })
    }

    fn read(value: Slice) -> Option<Self> {
        let (mut reader, mut position) = (Reader::new(&value), None);
        if value.first() == Some(&VERSION_2) {
            reader.u8().ok()?;
            let (segment, offset) = (reader.u64().ok()?, reader.u64().ok()?);
            position = Some(Position { segment, offset, len: reader.u32().ok()? });
        }
        let (view, root) = (reader.u64().ok()?, StateRoot::read(&mut reader).ok()?);
        let finalization = match reader.bytes16(usize::from(u16::MAX)).ok()? {
            [] => None,
            bytes => Some(Certificate::decode(bytes).ok()?),
        };
        let start = value.len() - reader.clone().rest().len();
        let header = Header::read(&mut reader).ok()?;
        let body = position.map_or(Body::Inline(value, start), Body::Logged);
        Some(Self { head: FinalHeader { view, finalization, header }, root, body })
    }

    pub(crate) const fn height(&self) -> u64 {
        self.head.header.height
    }

    /// Returns the position of the payload, unless the payload is in the row.
    pub(crate) const fn position(&self) -> Option<Position> {
        match self.body {
            Body::Logged(position) => Some(position),
            Body::InMemory(_) | Body::Inline(..) => None,
        }
    }

    /// Reads the block, and verifies its payload.
    pub(crate) fn block(&self, group: &GroupId, log: &Segments) -> Result<Arc<Block>, OpenError> {
        let logged = |record: &[u8]| match Record::decode(group, record) {
            Ok(Record::Block(block)) if *block.header() == self.head.header => Some(block),
            _ => None,
        };
        match &self.body {
            Body::InMemory(block) => Ok(Arc::clone(block)),
            Body::Inline(value, start) => Block::decode(group, &value[*start..])
                .map(Arc::new)
                .map_err(|_| OpenError::Row { row: "block" }),
            Body::Logged(position) => log
                .read(*position, logged)
                .map_err(|source| OpenError::Block { height: self.height(), source }),
        }
    }
}
