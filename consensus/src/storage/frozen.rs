//! Immutable copies of a group's rows, for readers on other threads.

use std::{collections::VecDeque, sync::Arc};

use aether_store::{Keyspace, ReadError, Snapshot};

use super::source::{Changes, RowIter, RowSource, Span};

/// The number of rows from which a layer is left as it is. Readers share it, so merging would copy
/// it, and few such layers come between two writes.
const LARGE_LAYER: usize = 512;

/// Changes that may not be in the store yet, in layers that readers can share.
#[derive(Clone, Debug, Default)]
pub(super) struct Layers {
    /// Oldest first, each with the height of the last block in it.
    layers: VecDeque<(u64, Arc<Changes>)>,
}

impl Layers {
    /// Adds a block's changes. Small layers of similar size are merged, so that there are few.
    /// Those up to `flushed` are left alone, so that they can be dropped once they are written.
    pub(super) fn push(&mut self, height: u64, mut changes: Changes, flushed: u64) {
        while let Some((last, below)) = self.layers.back()
            && *last > flushed
            && below.len() <= LARGE_LAYER.min(2 * changes.len())
        {
            let (_, below) = self.layers.pop_back().expect("there is a last layer");
            let mut merged = Arc::unwrap_or_clone(below);
            merged.append(&mut changes);
            changes = merged;
        }
        if !changes.is_empty() {
            self.layers.push_back((height, Arc::new(changes)));
        }
    }

    /// Drops the layers up to `height`, which can be read from the store.
    pub(super) fn on_written(&mut self, height: u64) {
        self.layers.retain(|(last, _)| *last > height);
    }
}

/// A snapshot of the store, overlaid with the changes that it may lack.
#[derive(Debug)]
pub(crate) struct FrozenRows {
    pub(super) stored: Snapshot,
    pub(super) keyspace: Keyspace,
    pub(super) prefix: Vec<u8>,
    pub(super) unwritten: Layers,
    /// The rows that show where these have none.
    pub(crate) local: Option<Box<Self>>,
}

impl RowSource for FrozenRows {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        match (self.own_row(key)?, &self.local) {
            (None, Some(local)) => local.own_row(key),
            (value, _) => Ok(value),
        }
    }

    fn iter(&self, span: Span<'_>) -> RowIter<'_> {
        match &self.local {
            Some(local) => span.merge(self.own_rows(span), local.own_rows(span)),
            None => self.own_rows(span),
        }
    }
}

impl FrozenRows {
    fn own_row(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        let mut layers = self.unwritten.layers.iter().rev();
        if let Some(value) = layers.find_map(|(_, layer)| layer.get(key)) {
            return Ok(value.clone());
        }
        let stored = self.stored.get(&self.keyspace, &[&self.prefix[..], key].concat())?;
        Ok(stored.map(|value| value.to_vec()))
    }

    fn own_rows(&self, span: Span<'_>) -> RowIter<'_> {
        let stored = self.stored.range(&self.keyspace, span.under(&self.prefix));
        let stored = span.of_scan(stored, self.prefix.len());
        self.unwritten.layers.iter().fold(stored, |below, (_, layer)| {
            span.overlay(below, layer.range::<[u8], _>(span.bounds()))
        })
    }
}
